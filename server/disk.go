package server

import (
	"context"
	"log/slog"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/units"
	"github.com/locuskv/locus/internal/vfs"
	"github.com/locuskv/locus/server/clustermap"
)

const (
	// diskPeriod is how often the free space is checked. A disk that is written at 500 MB/s loses half of the
	// smallest default limit between two checks.
	diskPeriod = time.Second
	// leastFree, leastFreePercent and mostFreePercent determine the default limit. At the limit new data is refused.
	// The space that is left must hold compactions, which write before they delete, checkpoints, the log until it is
	// truncated, incoming snapshots, and what the leaseholders on other stores accept until they learn of the limit.
	//
	// A compaction of level 0 usually rewrites up to 2 GB, and the limit rises if it needs more. Everything else is bounded
	// too, so a large disk needs no more than mostFree.
	leastFree        = 1 << 30
	leastFreePercent = 5
	mostFree         = 4 << 30
	// mostFreePercent keeps small disks usable.
	mostFreePercent = 20
	// The reserve takes at most mostReserved bytes, and at most 1/reservedShare of the disk. It must suffice to start
	// the store, to apply deletes, and to compact. A segment of the log, a memtable's log and its table take 64 MiB
	// each.
	mostReserved  = 256 << 20
	reservedShare = 16
	// reserveSpare stays free when the reserve is filled again. Otherwise the store would alternate between full and
	// not full.
	reserveSpare = 64 << 20
	// smallestDisk holds some hundred megabytes of data, with the memtables' logs and tables, the Raft log, the reserve, and a
	// compaction that rewrites all of it.
	smallestDisk = 2e9
	// A segment of the Raft log takes at most 1/logSegmentShare of the disk, within these bounds.
	mostLogSegment, leastLogSegment, logSegmentShare = 64 << 20, 8 << 20, 64
)

// disk watches the free space of this node's store. The store is nearly full when less than the limit is free, and
// stays so until a tenth more than the limit is free. The reserve counts as free space, because it serves the same
// purposes as the limit. Once a part of the reserve is used up, the disk is full, whatever the limit is.
type disk struct {
	usage   func() (capacity, available uint64, err error)
	limited uint64 // Options.MinFreeBytes; 0: the default for the capacity
	reserve *vfs.Reserve
	room    func() int64 // disk space that the engine's next large compaction needs; nil: not known
	log     *slog.Logger
	state   atomic.Pointer[diskState]
	failing bool // the last update failed; used by update only
}

// diskState is the state at the last update.
type diskState struct {
	capacity, available uint64
	limit               uint64 // bytes that should be available
	nearlyFull          bool
	reserved            uint64 // bytes that the reserve holds
	reserveUsed         bool   // the reserve is smaller than it should be: the disk is full
}

// reserve returns the store's reserve, sized by its disk.
func (n *Node) reserve() *vfs.Reserve {
	return vfs.NewReserve(n.dir.file(reserveFile), int64(min(mostReserved, n.capacity()/reservedShare)))
}

// capacity is Options.CapacityBytes, or the size of the disk; 0 if it is not known.
func (n *Node) capacity() uint64 {
	var fs syscall.Statfs_t
	if n.o.CapacityBytes == 0 && syscall.Statfs(n.dir.path, &fs) == nil {
		return fs.Blocks * uint64(fs.Bsize)
	}
	return n.o.CapacityBytes
}

// useReserve makes the disk maintain a reserve, and keep the room that the engine needs for compactions. It warns if the
// disk is too small for a node.
func (d *disk) useReserve(r *vfs.Reserve, room func() int64) {
	d.reserve, d.room = r, room
	d.update()
	if c := d.state.Load().capacity; c < smallestDisk {
		d.log.Warn("the disk is too small for a node, and will be nearly full soon", "capacity", units.Bytes(c), "smallest", units.Bytes(uint64(smallestDisk)))
	}
}

// logSegment is the size of the files of the Raft log, of which several exist. On a small disk they are small.
func (n *Node) logSegment() int64 {
	capacity := n.capacity()
	if capacity == 0 {
		return 0
	}
	return int64(min(mostLogSegment, max(leastLogSegment, capacity/logSegmentShare)))
}

func newDisk(usage func() (capacity, available uint64, err error), limited uint64, log *slog.Logger) *disk {
	d := &disk{usage: usage, limited: limited, log: log}
	d.state.Store(&diskState{})
	d.update()
	return d
}

// run updates the state until ctx ends, and calls changed after each change.
func (d *disk) run(ctx context.Context, changed func()) {
	ticker := time.NewTicker(diskPeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			if d.update() {
				changed()
			}
		}
	}
}

// update brings the state up to date, and reports whether the store has become nearly full or has room again. If the
// free space can't be read, the state stays as it was.
func (d *disk) update() (changed bool) {
	if d.reserve != nil {
		if err := d.reserve.Refill(reserveSpare); err != nil && !d.failing {
			d.log.Warn("the reserve for a full disk can't be kept", "error", err)
		}
	}
	capacity, available, err := d.usage()
	if err != nil {
		if !d.failing {
			d.log.Warn("the free space of the disk can't be determined", "error", err)
		}
		d.failing = true
		return false
	}
	d.failing = false
	was := d.state.Load()
	now := &diskState{capacity: capacity, available: available, limit: minFree(d.limited, capacity)}
	if d.limited == 0 && d.room != nil {
		// On a small disk a compaction may rewrite all data. At half of the disk, it has the other half.
		now.limit = max(now.limit, min(uint64(max(0, d.room())), capacity/2))
	}
	if r := d.reserve; r != nil {
		now.reserved = uint64(r.Held())
		if target := uint64(r.Target()); now.reserved < target {
			now.reserveUsed, now.limit = true, max(now.limit, target+reserveSpare)
		}
	}
	free := available + now.reserved
	now.nearlyFull = now.reserveUsed || free < now.limit || was.nearlyFull && free-now.limit < now.limit/10
	d.state.Store(now)
	switch {
	case now.reserveUsed && !was.reserveUsed:
		d.log.Error("the disk is full: puts are refused, deletes use the reserve", "available", units.Bytes(available), "reserve", units.Bytes(now.reserved))
	case now.nearlyFull && !was.nearlyFull:
		d.log.Warn("the disk is nearly full: puts are refused", "available", units.Bytes(available), "--min-free-bytes", units.Bytes(now.limit))
	case was.nearlyFull && !now.nearlyFull:
		d.log.Info("the disk has room again", "available", units.Bytes(available), "--min-free-bytes", units.Bytes(now.limit))
	}
	return now.nearlyFull != was.nearlyFull
}

// minFree returns the limit below which a disk of a capacity is nearly full.
func minFree(option, capacity uint64) uint64 {
	if option != 0 {
		return option
	}
	return min(max(leastFree, capacity/100*leastFreePercent), mostFree, capacity/100*mostFreePercent)
}

// diskUsage returns the usage of the file system, limited to Options.CapacityBytes if that is set.
func (n *Node) diskUsage() (capacity, available uint64, err error) {
	if n.o.fileSystem != nil {
		capacity, available, err = n.o.fileSystem()
	} else {
		var fs syscall.Statfs_t
		err = syscall.Statfs(n.dir.path, &fs)
		capacity, available = fs.Blocks*uint64(fs.Bsize), fs.Bavail*uint64(fs.Bsize)
	}
	if c := n.o.CapacityBytes; err == nil && c != 0 {
		capacity, available = c, min(available, c-min(c, n.usedBytes()))
	}
	return capacity, available, err
}

// usedBytes estimates the size of the store's own files.
func (n *Node) usedBytes() uint64 { return uint64(max(0, n.engine.Size()+n.raftLog.Size())) }

// diskAdmission decides whether a range that is led here may accept new data: every store with a replica of it would
// have to write the data.
type diskAdmission struct {
	self    ids.StoreID
	disk    *disk
	cmap    *clustermap.Map
	store   store
	refused atomic.Uint64
}

// check refuses a request that would add data to a range with *api.DiskFullError, if a store with a replica is nearly
// full. If this store does not lead the range, the request passes, and raftstore refuses it.
func (r *diskAdmission) check(id ids.RangeID) error {
	own, others := r.disk.state.Load(), r.cmap.NearlyFull()
	if !own.nearlyFull && len(others) == 0 {
		return nil
	}
	i, ok := r.store.Range(id)
	if !ok || !i.Leaseholder {
		return nil
	}
	for _, rep := range i.Descriptor.Replicas {
		if n := others[rep.Store]; rep.Store == r.self && own.nearlyFull {
			r.refused.Add(1)
			return &api.DiskFullError{Store: uint64(r.self), Free: int64(own.available), Limit: int64(own.limit)}
		} else if rep.Store != r.self && n != nil {
			r.refused.Add(1)
			return &api.DiskFullError{Store: uint64(rep.Store), Free: int64(n.AvailableBytes), Limit: int64(n.MinFreeBytes)}
		}
	}
	return nil
}
