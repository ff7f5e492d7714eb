// Package entry has the content of a range's Raft entries and its encoding (docs/internals/format.md, "Batch entries").
//
// It guarantees that a Batch, once encoded, decodes to the same again on every replica, that bytes in another format,
// too few bytes and bytes left over are refused, and that a damaged length never makes it allocate more than the input
// could fill. It never decides whether an entry is accepted, and never does I/O; it knows neither Raft nor the engine.
//
// Start with Batch, Append and Decode. The other records of the store are made of the same fields, which AppendBytes
// and encoding/binary write and a Decoder reads.
package entry
