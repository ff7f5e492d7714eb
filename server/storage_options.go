package server

import (
	"github.com/locuskv/locus/internal/vfs"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/raftlog"
	"github.com/locuskv/locus/server/internal/memory"
)

// memoryPlan divides Memory. REQUIRES: Memory and MemTableBytes have their defaults.
func (o Options) memoryPlan() memory.Plan {
	return memory.Divide(max(o.Memory, memory.Least), o.MemTableBytes)
}

// HeapLimit returns the limit for Go's garbage collector that keeps a node within Memory, plus what other options give
// its parts beyond their shares. A node does not set the limit, because it applies to the whole process: a program that
// runs nothing else passes it to [runtime/debug.SetMemoryLimit].
func (o Options) HeapLimit() int64 {
	o = o.withDefaults()
	plan := o.memoryPlan()
	// The limit is soft, and the engine allocates a memtable at a time.
	limit := max(o.Memory-max(o.Memory/10, 128<<20), plan.Engine(o.MemTableBytes)+128<<20)
	return limit + max(0, o.ShuffleMemory-plan.Shuffle) + max(0, o.ScanCacheBytes-plan.ScanCache)
}

// raftLogOptions returns the options of the node's Raft log.
func (n *Node) raftLogOptions(reserve *vfs.Reserve) raftlog.Options {
	return raftlog.Options{
		FS:          reserve.FS(n.dir.fs, engine.ReservedBytes(n.o.MemTableBytes)),
		Dir:         n.dir.file(logDir),
		SegmentSize: n.logSegment(),
		CacheBytes:  n.o.memoryPlan().LogCache,
		Logger:      n.log,
	}
}

// engineOptions returns the options of the node's engine.
func (n *Node) engineOptions(reserve *vfs.Reserve) engine.BadgerOptions {
	plan, stagger := n.o.memoryPlan(), staggerOf(n.address)
	return engine.BadgerOptions{
		Dir:           n.dir.file(engineDir),
		MemTableBytes: min(mostMemTable, n.o.MemTableBytes+int64(stagger)<<20),
		MemTables:     plan.QueuedMemTables,
		Tuning:        engineTuning(n.capacity(), plan.Table, stagger),
		Reserve:       reserve,
		Logger:        n.log,
	}
}

// staggerOf returns a number from 0 to 4 that differs for consecutive hosts or ports. Replicas receive the same bytes, so
// equal stores would all flush and compact at the same moment, and a quorum would hide nothing.
func staggerOf(address string) (stagger int) {
	for _, c := range address {
		stagger += int(c)
	}
	return stagger % 5
}

// engineTuning chooses the shape of the LSM tree for a disk. Tables are as large as it takes to fill the disk with 16,000
// of them, if there is the memory for that.
func engineTuning(capacity uint64, largestTable int64, stagger int) engine.Tuning {
	const smallDisk, tables = 32 << 30, 16_000
	t := engine.Tuning{CompactionRate: 64 << 20}
	if capacity < smallDisk { // a compaction must fit into the space that stays free
		t.Level0Tables = 3 + stagger%3
		return t
	}
	t.Level0Tables, t.BaseMemTables, t.TableBytes = 9+stagger, 16, min(8<<20, largestTable)
	for t.TableBytes < largestTable && uint64(t.TableBytes)*tables < capacity {
		t.TableBytes *= 2
	}
	return t
}
