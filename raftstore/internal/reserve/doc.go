// Package reserve makes the transactions on a busy key take turns.
//
// A reservation exists only in the memory of a leaseholder, and is only advice: commits validate their reads, so it can
// be lost at any time (rule T17). A request goes through these states:
//
//	waiting --its turn--> granted --earlier writes are applied--> read --commit, release, expiry--> ended
//
// An early request reads once those writes are proposed. Table.Confirm takes it back from read to granted.
//
// There is no deadlock detector, because a waits-for graph would span nodes. Instead, an older transaction that holds a
// reservation can take another from a transaction that is itself waiting. Plain wound-wait would also restart the
// holders of a key on which transactions merely queue.
//
// Table has the reservations of one range, and Contended tells on which keys to use them without being asked. The
// package has no clock, goroutine or I/O, and its behavior depends only on the order of calls. Start with Table.Advance.
package reserve
