// Package scancache keeps, for one store, packed batches of spans that functions have scanned, in a bounded amount of
// memory. A function that runs again over unchanged data then saves the cost of the engine's iterator.
//
// A block is a batch with everything that readers find in a span, and the sequences and timestamps for which that
// holds. One block serves every reader within these bounds. Scans of clients don't use the cache, because their batches
// have the keyspace's id in the keys.
//
// Results and columns are cached per cell of about 1 MiB. Any write would invalidate the result of a whole query, and
// smaller units would make a query pay for more dictionaries. A module declares its columns in its manifest, because an
// older node rejects an unknown line there, but would ignore an unknown export and pass the wrong kind of batch.
//
// # The protocol
//
//	applier: engine commits batches -> Applied(batches) -> their sequences become visible
//	reader:  takes its sequence -> Find; if it returns nothing:
//	         Begin -> scans the engine at its sequence -> Add each block -> End
//
// Rule D5: A scan cache block is valid for an interval of sequences.
// A block's content is what the engine shows in its span at each sequence in [from, to): from the newest version or
// tombstone in the span, or from the discard sequence if that is higher, until the next write to the span. The reader's
// timestamp must also lie between the nearest expiry times before and after the scan. Two checks keep this true, under
// one lock:
//
//   - Applied is called for everything that is written to the engine after the store is open, whoever writes it:
//     entries, snapshots, wipes. A block is open while it has no end; the first write to one of its keys ends it.
//   - A scan reports the versions above its own sequence that exist when it begins (engine.Facts.Later), and each write
//     to its span between Begin and End is recorded. A block ends at the lowest of these sequences.
//
// So the cache need not know which range a key belongs to, or what happens to the range: splits, snapshots and wipes
// either write to the engine or change nothing in it. Undone intervals are below all blocks, because the cache is
// created after recovery.
//
// NB: a version that garbage collection has dropped was at or below the discard sequence, and no reader is below that.
// So a tombstone that the scan could not see any more matters to no reader. In any case blocks begin at the discard
// sequence or above it.
//
// Without it: key b is deleted at sequence 8. A block is built without it at 10, and is served to a read at 6.
//
// Also enforced in raftstore/engine/scan.go.
//
// Tests: TestD5…; TestD5…, TestModel in scancache; the conformance test Blocks in engine; the simulation
// (rangefuncs.go).
//
// # Cells
//
// A cell is a span of about 1 MiB of records. It holds the results of range functions (cells.go), and the columns of
// the fields that were decoded from it (columns.go). They do not need the blocks that they were made of to stay in the
// cache.
//
// Rule D7: A cached function result is used only for the same records.
// A result replaces the records of its cell only if a run would read exactly the same records, and if the function,
// module, codec and argument are identical byte for byte. Rules K1 to K7 ensure the first condition. K5 is in
// server/internal/compute/rangerun, K6 in raftstore, and the others are in this package.
//
// Without it: a function is deployed again with another module, or a record of the cell changes, and a run still
// returns the old sum.
//
// Also enforced in server/internal/compute/rangerun/accumulate.go (resultName).
//
// Tests: TestModel; TestRememberedResults in server; TestResultName in server/internal/compute/rangerun;
// TestColumnsAgreeWithAPlainLoop in internal/suites/serving; the simulation (rangefuncs.go: readAsFold).
//
// # Memory
//
// Columns may take half of the cache, and results a quarter. Blocks get the rest, and never displace either of them.
//
// Open blocks are disjoint and are kept in a tree by their start. Ended blocks, which only readers of the past use, are
// in another tree. When the cache is full, ended blocks are evicted first, and then open ones, in both cases at random.
// Evicting the oldest would be useless for repeated scans of more data than fits: they would find nothing.
//
// What it never does: read the engine, start a goroutine, or wait for anything but its lock.
//
// Start reading at Cache.Find.
package scancache
