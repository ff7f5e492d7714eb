// Package retention decides which old versions a store keeps, and finds the one that a read at a timestamp needs.
//
// The engine numbers its states by sequences; clients name them by timestamps. Holds says below which sequence the
// engine may drop what only reads there can see (docs/internals/invariants, rules C8 and C9). History finds the sequence at
// which a range has its state as of a timestamp, also across splits and recoveries (rule C6).
//
// It guarantees that the discard sequence never falls, and never passes an open reader, the last checkpoint, or a
// timestamp that is held. It never reads a clock and never writes to the engine: the store tells it the time, and tells
// the engine what it may drop. All types are safe for concurrent use, and their locks are leaf locks.
//
// Start reading at Holds.Advance and Holds.WindowStart, or at History.At.
package retention
