// Package writebuffer keeps an engine's newest writes in memory, and passes them on sorted and in bulk.
//
// A store with many ranges applies many small batches. Badger handles each as a transaction that passes through several
// goroutines, and inserts its keys at random places of a large skip list. With the buffer, Apply only copies the batch
// into a small table. A full table is written in the background, in key order and with all of its versions:
//
//	Apply --> active table --> flushing table --> Base.Load
//
// # Reads
//
// Reads take no lock here. An iterator keeps its tables in memory until it is closed.
//
// Rule E12: Every applied write is in the write buffer or in Badger.
// A table leaves the write buffer only after Badger has all of it, and a read obtains the buffer's tables before it
// consults Badger. Tables are flushed in order. A sync first flushes everything that was applied before it.
//
// Without it: a read during a flush misses an acknowledged write, or a checkpoint covers writes that exist only in
// memory.
//
// Tests: TestReadsAtEveryStageOfAFlush, TestAStalledFlushHoldsUpApplyAndSync, TestReadsAndSyncsDuringWrites in
// raftstore/engine/writebuffer; TestBadgerCrashModel, TestBadgerPowerLoss in raftstore/engine.
//
// # Crashes
//
// The buffer has no log of its own: the Raft log has every write since the last checkpoint, and Sync, which precedes a
// checkpoint, flushes the buffer. A crash during a flush leaves parts of batches in the base. They are all above the
// checkpoint, and Undo takes them back key by key.
//
// # Bounds
//
// If the active table fills before the other one is flushed, Apply waits. A slow or stalled base therefore holds up the
// store's applier, where admission control and stall detection notice it. After a failed flush, every Apply and Sync
// fails.
package writebuffer
