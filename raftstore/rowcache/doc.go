// Package rowcache keeps, for one store, the newest applied row of keys that were read or written lately, in a bounded
// amount of memory.
//
// A linearizable point read on a leaseholder needs one thing from the engine: the newest version of a key. A Cache
// answers that from memory, for present and for absent keys.
//
// # The protocol
//
//	applier: engine commits seq -> Apply(seq, key, row) for each of its data writes -> seq becomes visible
//	reader:  takes its sequence, at -> Get(key, gen, at); on a miss reads the engine there -> Fill(key, gen, at, ...)
//
// Rule D4: The row cache never returns a stale row.
// A row in the cache is the newest version of its key that Apply was called with, or there has been no such call since
// the row was read. Three checks keep this true, all of them under the lock of the key's shard:
//
//   - Apply is called for every data write of every entry in every role, before its sequence is visible. It replaces
//     the key's row if there is one. If there is none it adds the row if the caller asks for that; a leaseholder does,
//     because what was just written is often read next. In either case it raises the shard's touched sequence.
//   - Fill keeps a row only if its read was at or above touched. A read at a lower sequence may have missed a write to
//     the shard that was applied in the meantime, so its result is dropped.
//   - Get returns a row only if its version is at or below the reader's sequence. So a reader that began before a write
//     became visible does not see that write.
//
// An absent key gets the sequence of the read that did not find it as its version, because nothing is known about
// earlier sequences.
//
// NB: sequences belong to the store, not to the range. A reader at its range's last visible sequence would always be
// refused if other ranges write and its own does not. Such a reader may use the last sequence that the store has
// published instead. It must load that sequence first and the state of its range second: then no write of the range
// lies between the two.
//
// gen names a lineage of applied state. Whatever changes a range's data without Apply (a snapshot, a wipe) starts a new
// gen, under which no older row is found. A reader uses the gen that its range had at its sequence: a read of the past,
// from before a snapshot, would get wrong answers under the current gen. Rows of old gens are removed by eviction. The
// caller judges whether a row has expired (rule C7).
//
// Without it: a read starts at sequence 8 and the key is written at 9. The read caches the old value, and a read at 9
// receives it.
//
// Also enforced in raftstore/snapshot_ingest.go (finish).
//
// Tests: TestD4…; the tests of rowcache (model, race, fuzz); the simulation.
//
// # Memory
//
// Rows are stored in shards. Each shard has a lock, a ring of bytes, and an index from hashes to offsets. Ring and
// index hold no pointers, so the garbage collector sees two slices per shard. Rows are appended to the ring, and its
// oldest row is evicted to make room for the next one. If that row was read since it was written there, it is appended
// again instead (CLOCK; FIFO with second chance). Rings and indexes start empty and grow by doubling; while one is
// copied, the old one takes memory too. Apart from that, New's limit covers everything: keys, values, headers, index,
// and the space of deleted rows.
//
// What it never does: read the engine, start a goroutine, wait for anything but a shard's lock, or hold more than one
// of those locks.
//
// Start reading at Cache; then shard.put and shard.evict.
package rowcache
