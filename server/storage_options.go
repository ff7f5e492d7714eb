package server

import (
	"cmp"
	"runtime"
	"syscall"

	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/raftlog"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/member/memory"
	"github.com/locuskv/locus/server/internal/member/speed"
)

// memoryPlan divides Memory. REQUIRES: Memory and MemTableBytes have their defaults.
func (o Options) memoryPlan() memory.Plan {
	codec := map[engine.Compression]int64{
		engine.Snappy: 2 * o.MemTableBytes,                                    // a flush holds its blocks twice
		engine.Zstd:   2*o.MemTableBytes + int64(runtime.GOMAXPROCS(0))*8<<20, // and each encoder has a window
	}
	return memory.Divide(max(o.Memory, memory.Least), o.MemTableBytes, codec[engine.Compression(o.Compression)])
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

// checkMemory rejects a budget that would get the node killed once its caches fill. The smallest budget cannot be
// lowered, and a node with little data stays below it, so it only causes a warning.
func (n *node) checkMemory() error {
	if err := memory.CheckThrottle(n.o.Memory); err != nil {
		n.log.Warn("the node may stall once its caches fill", "error", err)
	}
	err := memory.Check(n.o.Memory)
	if err != nil && n.o.Memory <= memory.Least {
		n.log.Warn("the node may run out of memory under load", "error", err)
		return nil
	}
	return err
}

// raftLogOptions returns the options of the node's Raft log.
func (n *node) raftLogOptions(reserve *vfs.Reserve) raftlog.Options {
	return raftlog.Options{
		FS:          reserve.FS(n.dir.FS, engine.ReservedBytes(n.o.MemTableBytes)),
		Dir:         n.dir.File(datadir.LogDir),
		SegmentSize: datadir.LogSegmentBytes(n.capacity()),
		CacheBytes:  n.o.memoryPlan().LogCache,
		Logger:      n.log,
	}
}

// measuredLog is a Raft log whose syncs are measured.
type measuredLog struct {
	raftlog.Log
	raftlog.Compactor
	raftlog.Purger
	meter *speed.Meter
}

func (l measuredLog) Sync() error { return l.meter.Sync(l.Log.Sync) }

// engineOptions returns the options of the node's engine.
func (n *node) engineOptions(reserve *vfs.Reserve) engine.BadgerOptions {
	plan, stagger := n.o.memoryPlan(), staggerOf(n.address)
	o := engine.BadgerOptions{
		Dir:           n.dir.File(datadir.EngineDir),
		MemTableBytes: min(mostMemTable, n.o.MemTableBytes+int64(stagger)<<20),
		MemTables:     plan.QueuedMemTables,
		Tuning:        engineTuning(n.capacity(), plan.Table, stagger),
		Reserve:       reserve,
		Logger:        n.log,

		Compression:      engine.Compression(n.o.Compression),
		DeferCompression: n.dir.Format() < version.Erasure,
	}
	o.Tuning.KeyBytes = n.keyBytes()
	if o.Compression.Enabled() {
		o.Tuning.TableBytes = min(cmp.Or(o.Tuning.TableBytes, 2<<20), plan.Table/4) // see engine.Tuning.TableBytes
		if o.DeferCompression && !n.dir.Fresh {
			n.log.Warn("compression begins after \"locus upgrade finish\"", "compression", o.Compression)
		}
	}
	return o
}

// keyBytes returns the size of the versions of one key for which the engine has memory.
func (n *node) keyBytes() int64 {
	bytes := 16 * n.o.memoryPlan().Table
	if engine.Compression(n.o.Compression).Enabled() {
		return bytes / 2 // a compaction holds its blocks twice
	}
	return bytes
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
	t.Level0Tables = 9 + stagger
	t.BaseMemTables = 16
	t.TableBytes = min(8<<20, largestTable)
	for t.TableBytes < largestTable && uint64(t.TableBytes)*tables < capacity {
		t.TableBytes *= 2
	}
	return t
}

// capacity is the size of the disk for which the files are sized; 0 if it is not known.
func (n *node) capacity() uint64 {
	if n.o.SmallFiles && n.o.CapacityBytes == 0 {
		return 512 << 20
	}
	var fs syscall.Statfs_t
	if n.o.CapacityBytes == 0 && syscall.Statfs(n.dir.Path, &fs) == nil {
		return fs.Blocks * uint64(fs.Bsize)
	}
	return n.o.CapacityBytes
}

// simulatedDisk is a machine whose free disk space a test can set.
type simulatedDisk interface{ FreeBytes() uint64 }

// diskUsage returns the usage of the file system, limited to Options.CapacityBytes if that is set.
func (n *node) diskUsage() (capacity, available uint64, err error) {
	if n.o.fileSystem != nil {
		capacity, available, err = n.o.fileSystem()
	} else {
		var fs syscall.Statfs_t
		err = syscall.Statfs(n.dir.Path, &fs)
		capacity, available = fs.Blocks*uint64(fs.Bsize), fs.Bavail*uint64(fs.Bsize)
	}
	if host, ok := n.o.machine.(simulatedDisk); ok && host.FreeBytes() != 0 {
		available = host.FreeBytes()
		capacity = max(capacity, available)
	}
	if c := n.o.CapacityBytes; err == nil && c != 0 {
		capacity, available = c, min(available, c-min(c, n.usedBytes()))
	}
	return capacity, available, err
}

// usedBytes estimates the size of the store's own files.
func (n *node) usedBytes() uint64 { return uint64(max(0, n.engine.Size()+n.raftLog.Size())) }

// shuffleSpace returns the free space, and what must stay free.
func (n *node) shuffleSpace() (available, least uint64, err error) {
	capacity, available, err := n.diskUsage()
	if n.o.CapacityBytes != 0 { // only the store's own files count against it
		available = min(available, capacity-min(capacity, n.usedBytes()+uint64(n.pipelines.Worker.Stats().Disk)))
	}
	return available, n.disk.State().Limit, err
}
