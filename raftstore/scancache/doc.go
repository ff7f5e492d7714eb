// Package scancache keeps, for one store, packed batches of spans that functions have scanned, in a bounded amount of
// memory. A function that runs again over unchanged data then saves the cost of the engine's iterator.
//
// A block is a batch with everything that readers find in a span, and the sequences and timestamps for which that
// holds. The sequences begin with the newest version or tombstone in the span and end before the next write there. The
// timestamps lie between the nearest expiries before and after the timestamp of the scan. One block serves every reader
// in between. Scans of clients don't use the cache, because their batches have the keyspace's id in the keys.
//
// # The protocol (rule D5)
//
//	applier: engine commits batches -> Applied(batches) -> their sequences become visible
//	reader:  takes its sequence -> Find; if it returns nothing:
//	         Begin -> scans the engine at its sequence -> Add each block -> End
//
// Invariant: a block's content is what the engine shows in its span at each sequence in [from, to). Two checks keep
// this true, under one lock:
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
// # Cells
//
// A cell is a span of about 1 MiB of records. It holds the results of functions (cells.go), and the columns of the fields
// that were decoded from it (columns.go). Both are valid for the same readers as the blocks that they were made of, and
// the first write to the cell removes them (rule D7). They do not need these blocks to stay in the cache.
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
