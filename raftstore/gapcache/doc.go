// Package gapcache remembers, for one store and in a bounded amount of memory, which spans hold only deleted and
// expired records, so that readers can skip them. Without it, whoever reads the first record of a queue would walk each
// time over everything that was taken from the queue within the retention window.
//
// A gap is a span of engine keys without a live record, for every reader at or above the gap's first sequence and at or
// after its last expiry. Deletes don't end a gap, and a put divides it. So a gap describes the present and, unlike a
// block of the scan cache, has no last sequence. Deleted and expired records are called dead.
//
// # The protocol
//
//	applier:  engine commits batches -> Applied(batches) -> their sequences become visible
//	reader:   walks over some dead records in a row -> Find; if no gap is known, Missed
//	searcher: Begin -> takes the engine's highest sequence -> engine.FindGap -> End
//
// Rule D6: A put splits a cached gap before it becomes visible.
// It also does so before the scan cache is notified. So no record that was written in a gap's span above the gap's
// first sequence is live. Two checks keep this true, under one lock:
//
//   - Applied is called for everything that is written to the engine after the store is open, whoever writes it. A put
//     into a gap divides it before any reader can see the put.
//   - Puts between Begin and End are recorded, and the gap that was found ends before the lowest of their keys. All
//     other puts are at or below the sequence at which the searcher reads.
//
// So the cache need not know which range a key belongs to, or what happens to the range: splits, snapshots and wipes
// either write to the engine or change nothing in it. Undone intervals are below all gaps, because the cache is created
// after recovery.
//
// Readers don't create gaps. Every put must be recorded while a gap is searched for, and doing that for each reader
// would slow down all writes. Instead, readers report where no gap was known, and the applier reports some of the
// deleted keys. Applied itself notices when the record at which a gap ends is deleted. One searcher at a time follows
// these hints.
//
// Without it: a search reads at sequence 8, a key in the span is put at 9, and the whole gap is cached, so a scan at 9
// misses the key. Or the scan cache is notified first, and a new scan skips the unsplit gap and caches a block without
// the key.
//
// Also enforced in raftstore (Store.commit, searchGaps) and raftstore/engine (FindGap).
//
// Tests: TestTheFirstRecordBehindDeletedOnes, TestTheFirstRecordBehindExpiredOnes, TestAPutIntoAGapDuringAScan;
// TestReadersFindTheSame in gapcache; the simulation (a queue).
//
// # Readers of the past
//
// A long gap is stored in parts, each with a bounded number of records and its own first sequence. A reader of the past
// skips the parts that were already dead at its sequence, and walks over at most one more. Parts that are dead to every
// reader are merged (Merge).
//
// Start reading at Cache.Find.
package gapcache
