package datadir

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/text/units"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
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
	mostLogSegment  = 64 << 20
	leastLogSegment = 8 << 20
	logSegmentShare = 64
)

// Disk watches the free space of this node's Store. The store is nearly full when less than the limit is free, and
// stays so until a tenth more than the limit is free. The reserve counts as free space, because it serves the same
// purposes as the limit. Once a part of the reserve is used up, the disk is full, whatever the limit is.
type Disk struct {
	usage   func() (capacity, available uint64, err error)
	limited uint64 // Options.MinFreeBytes; 0: the default for the capacity
	reserve *vfs.Reserve
	room    func() int64 // disk space that the engine's next large compaction needs; nil: not known
	log     *slog.Logger
	state   atomic.Pointer[DiskState]
	failing bool // the last update failed; used by update only
}

// DiskState is the state at the last update.
type DiskState struct {
	Capacity, Available uint64
	Limit               uint64 // bytes that should be available
	NearlyFull          bool
	reserved            uint64 // bytes that the reserve holds
	reserveUsed         bool   // the reserve is smaller than it should be: the disk is full
}

// UnreadBudget returns how much the store may write while it keeps unread changes: half of what it can still write
// before it is nearly full. The minimum lets the readers that a full disk holds up keep their changes.
func (s *DiskState) UnreadBudget() int64 {
	const least = 64 << 20
	return max(least, (int64(s.Available)-int64(s.Limit))/2)
}

// Reserve returns the store's reserve, sized by its disk.
func (d *Dir) Reserve(capacity uint64) *vfs.Reserve {
	return vfs.NewReserve(d.File(reserveFile), int64(min(mostReserved, capacity/reservedShare)))
}

// UseReserve makes the disk maintain a reserve, and keep the room that the engine needs for compactions. It warns if the
// disk is too small for a node.
func (d *Disk) UseReserve(r *vfs.Reserve, room func() int64) {
	d.reserve, d.room = r, room
	d.update()
	if c := d.state.Load().Capacity; c < smallestDisk {
		d.log.Warn("the disk is too small for a node, and will be nearly full soon", "capacity", units.Bytes(c), "smallest", units.Bytes(uint64(smallestDisk)))
	}
}

// LogSegmentBytes is the size of the files of the Raft log, of which several exist. On a small disk they are small.
func LogSegmentBytes(capacity uint64) int64 {
	if capacity == 0 {
		return 0
	}
	return int64(min(mostLogSegment, max(leastLogSegment, capacity/logSegmentShare)))
}

func NewDisk(usage func() (capacity, available uint64, err error), limited uint64, log *slog.Logger) *Disk {
	d := &Disk{usage: usage, limited: limited, log: log}
	d.state.Store(&DiskState{})
	d.update()
	return d
}

// State returns the result of the last update. The caller must not change it.
func (d *Disk) State() *DiskState { return d.state.Load() }

// Run updates the state until ctx ends, and calls changed after each change.
func (d *Disk) Run(ctx context.Context, changed func()) {
	for range retry.Ticks(ctx, diskPeriod) {
		if d.update() {
			changed()
		}
	}
}

// update brings the state up to date, and reports whether the store has become nearly full or has room again. If the
// free space can't be read, the state stays as it was.
func (d *Disk) update() (changed bool) {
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
	now := &DiskState{Capacity: capacity, Available: available, Limit: minFree(d.limited, capacity)}
	if d.limited == 0 && d.room != nil {
		// On a small disk a compaction may rewrite all data. At half of the disk, it has the other half.
		now.Limit = max(now.Limit, min(uint64(max(0, d.room())), capacity/2))
	}
	if r := d.reserve; r != nil {
		now.reserved = uint64(r.Held())
		if target := uint64(r.Target()); now.reserved < target {
			now.reserveUsed, now.Limit = true, max(now.Limit, target+reserveSpare)
		}
	}
	free := available + now.reserved
	now.NearlyFull = now.reserveUsed || free < now.Limit || was.NearlyFull && free-now.Limit < now.Limit/10
	d.state.Store(now)
	switch {
	case now.reserveUsed && !was.reserveUsed:
		d.log.Error("the disk is full: puts are refused, deletes use the reserve", "available", units.Bytes(available), "reserve", units.Bytes(now.reserved))
	case now.NearlyFull && !was.NearlyFull:
		d.log.Warn("the disk is nearly full: puts are refused", "available", units.Bytes(available), "--min-free-bytes", units.Bytes(now.Limit))
	case was.NearlyFull && !now.NearlyFull:
		d.log.Info("the disk has free space again", "available", units.Bytes(available), "--min-free-bytes", units.Bytes(now.Limit))
	}
	return now.NearlyFull != was.NearlyFull
}

// minFree returns the limit below which a disk of a capacity is nearly full.
func minFree(option, capacity uint64) uint64 {
	if option != 0 {
		return option
	}
	return min(max(leastFree, capacity/100*leastFreePercent), mostFree, capacity/100*mostFreePercent)
}

// Store is the part of *raftstore.Store that Admission needs.
type Store interface {
	Range(id ids.RangeID) (raftstore.RangeInfo, bool)
}

// Admission decides whether a range that is led here may accept new data: every store with a replica of it would
// have to write the data, and its keyspace must not be over its quota (rule A10).
type Admission struct {
	Self    ids.StoreID
	Disk    *Disk
	Map     *clustermap.Map
	Store   Store
	Refused atomic.Uint64
}

// Check refuses work that would add data to a range with *api.DiskFullError, if a store with a replica is nearly
// full or its keyspace is over its quota. If this store does not lead the range, the work passes, and raftstore refuses it.
func (r *Admission) Check(id ids.RangeID) error {
	i, ok := r.Store.Range(id)
	if !ok || !i.Leaseholder {
		return nil
	}
	if full := r.fullReplica(i.Descriptor); full != nil {
		r.Refused.Add(1)
		return full
	}
	keyspace, _ := keys.KeyspaceOf(i.Descriptor.Span.Start)
	if over := r.Map.OverQuota(keyspace); over != nil {
		return over
	}
	return nil
}

// Full implements a part of raftstore.Disks. The cluster's own keyspaces are never full: their records are small, the
// driver needs them to move ranges off a full disk, and without them no job could delete anything.
func (r *Admission) Full(d *topology.Descriptor, key []byte) *api.DiskFullError {
	id, _ := keys.KeyspaceOf(key)
	if r.anyFull() && id != kvclient.SystemKeyspace && !r.Map.Own(id) {
		if full := r.fullReplica(d); full != nil { // it comes first, because a disk refuses more than a quota
			return full
		}
	}
	return r.Map.OverQuota(id)
}

func (r *Admission) anyFull() bool { return r.Disk.State().NearlyFull || len(r.Map.NearlyFull()) > 0 }

// fullReplica describes the nearly full disk with the least free space among those of a range; nil if there is none.
func (r *Admission) fullReplica(d *topology.Descriptor) (fullest *api.DiskFullError) {
	own, others := r.Disk.State(), r.Map.NearlyFull()
	for _, rep := range d.Replicas {
		var full *api.DiskFullError
		n := others[rep.Store]
		if rep.Store == r.Self && own.NearlyFull {
			full = &api.DiskFullError{Store: uint64(r.Self), Free: int64(own.Available), Limit: int64(own.Limit)}
		} else if rep.Store != r.Self && n != nil {
			full = &api.DiskFullError{Store: uint64(rep.Store), Free: int64(n.AvailableBytes), Limit: int64(n.MinFreeBytes)}
		}
		if full != nil && (fullest == nil || full.Free < fullest.Free) {
			fullest = full
		}
	}
	return fullest
}
