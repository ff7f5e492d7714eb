// Package engine is the versioned, ordered storage under a store. Each store has one engine, shared by all of its
// ranges.
//
// The version of a key is the store's own apply sequence, not a timestamp. Each applied entry of a range becomes one
// Batch, committed at the next sequence. The batch holds all that the entry changes: user data, the range's applied
// state and its sessions. Therefore
//
//   - an entry becomes visible, and is recovered after a crash, as a whole or not at all;
//   - a reader fixes one sequence and sees one state of all ranges, for as long as it reads;
//   - a removed replica can be wiped, and its span filled again, without old data showing: deletes are versions like
//     any other;
//   - timestamps map to sequences through the versions of one key, the range's applied state
//     (raftstore/internal/retention).
//
// # What survives a crash
//
// Nothing here is synced on the write path: the Raft log makes writes durable, and it also holds the engine's recovery
// point. A checkpoint at sequence S is: every batch up to S applied, Sync, and then S written to the log. After a crash
// the engine holds everything up to S, and an arbitrary set of the whole batches that followed:
//
//	applied     1 2 3 ... S | S+1 S+2 S+3 S+4 S+5 ...
//	after power loss        |  x   .   x   x   .        each batch whole or missing, with holes
//	Undo(S)                 |  back to the state at S, by new batches on top
//
// Then the log is replayed from S. An orderly stop, a killed process and a loss of power all recover in this one way.
// Replaying the log over the surviving tail, without the undo, would let an entry see a split or a session record that
// was written after it.
//
// A node puts package writebuffer in front of Badger. A crash may then also keep parts of the batches above S. That
// makes no difference to Undo, which restores each key on its own.
//
// # Badger, and where it is not trusted
//
// Badger runs in managed mode (OpenBadger). The following was learned from the source of release 4.9.6 and by
// experiment:
//
//   - DB.Sync does not sync the logs of rotated memtables, so a crash could lose older writes and keep newer ones.
//     Badger.Sync syncs all files; its comment says why that is enough.
//   - WriteBatch, and entries with versions of their own, give up atomicity. Apply uses one transaction per batch, with
//     one commit version. Load does without atomicity, and writes the end of a transaction itself (badger_load.go).
//   - A transaction is limited to 15% of a memtable. The limit is the same on every replica, and retrying does not
//     help. Our limits are Badger's less a margin, and are checked before anything is written. An engine whose limit is
//     below MinBatchBytes does not open.
//   - Values never go to the value log: MaxValueLen is below its threshold.
//   - Badger's iterators hide tombstones and walk over every version of a key. Ours read all versions, choose the
//     visible one themselves, and seek past a key after eight of its versions.
//   - Badger only logs the errors of flushes and compactions, and when it opens it leaves out tables that it can't
//     read. The first such error stops the engine (BackgroundError). Damage found at open is an error that names the
//     file.
//   - Logs and tables are written through memory mappings of sparse files. On a full disk the kernel answers such a
//     write with SIGBUS. Therefore their blocks are allocated before they are written to (badger_prealloc.go).
//   - A compaction that fails to create one of its tables goes on without it and deletes its inputs. Therefore each
//     compaction is held until all of its tables exist (badger_tables.go).
//   - The MANIFEST keeps a change whose sync failed, although the tables that it names were deleted. The next open
//     removes the change (badger_manifest.go).
//   - Flatten runs for as long as new tables are written, and has no way to be cancelled. Reclaim ends it from within
//     one of its log calls. Rewrite and Erase use it for level 0 only, and replace other tables themselves (badger_erase.go).
//   - Compactions run at full speed, their memory has no bound, and writes go from full speed to none when they fall
//     behind. Therefore they are paced, and their debt is reported as Pressure (badger_pacer.go, internal/lsm).
//   - A damaged block reads as the end of its table, without an error, and an index is verified only when its table is
//     opened. Therefore gets and iterators use readers of our own (internal/tablefile), compactions are guarded
//     (badger_guard.go), and a scrub verifies what nobody reads (badger_scrub.go). The first damage stops the engine for
//     good (badger_damage.go).
//   - Badger replays the log of a memtable up to its first damaged record and cuts the log there, without an error.
//     Therefore Sync records how far each log is durable, and OpenBadger refuses a log that ends before that
//     (badger_synced.go). The same holds for the end of the MANIFEST.
//
// Compression is off by default, because it slows scans. Badger trusts the lengths in a compressed block, and its memory
// for a table grows with the compression ratio; internal/lsm/parts.go guards against both. There is no block cache,
// because the operating system caches the mapped file.
//
// # The in-memory engine
//
// Memory implements the same interface without a disk, for simulation: it is deterministic, fails on request, and has a
// Crash that keeps any set of unsynced batches. Package enginetest holds the tests that both engines must pass.
//
// # What it never does
//
// It knows no ranges, no Raft and no clock. It never retries a failed write or sync: the first error is fatal to the
// store. It never reads below the discard sequence.
//
// Start with engine.go, then Apply and Sync in badger.go, then undo.go. value.go and scan.go know the format of user
// records.
//
// Locks: Memory has one mutex. Badger.discarding, Badger.flattening, Badger.writing, tableWatcher.turn and the locks of
// compactionGuard and damageState are taken before that of lsm.Tree and before Badger's own locks. All other locks here may
// be taken while Badger holds its own, so Badger is never called under them.
package engine
