// Package feed answers requests for the changes of a span.
//
// The engine keeps every version for the retention window, so "all changes of this span above T" is an ordinary read. A
// request has a span and a timestamp from. The response is a page: all changes after from and up to a timestamp to, for
// an initial part of the span. A request that finds no changes is parked (a long poll).
//
//	request --> the range has reached from? --> read a page --> empty, and there is time left? --> answer
//	                 ^      (request.go)         (page.go)                |
//	                 +----- a change, the time, a lost lead ---- parked (wait.go)
//
// The client's position records how far it has read each piece of its span, and it repeats the request from there. No
// store remembers a watcher between two requests, so splits, moves and new leaders need no handover.
//
// Backups read key records by the same kind of request, which is never parked (records.go).
//
// # Rules
//
// A page ends at the applied timestamp (rule W1), is complete (rule W3), and gives deletes their timestamps (rule W4),
// also for a hot key (rule W7) and with a filter (rule W8); these rules are in page.go. A watch misses no write after its
// beginning (rule W2, request.go). A parked request misses no entry and meets no dead end (rules W5 and W6, wait.go).
// For a reader of expiries, a record exists until it is removed (rule W12, expiry.go).
//
// The tests need whole stores, and are in package raftstore. The simulation compares what watchers receive with the
// versions that were applied.
//
// # Locks
//
// The package reaches the store and its replicas through the interfaces in host.go. It never takes a replica's lock, but
// Feeds.Watch, Watched.Add, Watched.Close and the callback of Range.WithState run under it:
//
//	Replica.mu -> Feeds.mu, the locks of packages tail and retention
//
// Under the replica's lock, the package calls no method of those interfaces but Range.ID and Range.TooOld. Under a tail's
// lock it calls only Store.Stopped and Request.Check.
package feed
