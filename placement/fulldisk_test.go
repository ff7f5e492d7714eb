package placement

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// Sizes on the simulated disks. Each range of the keyspace has simRangeBytes.
const (
	simRangeBytes = 10 << 20
	simMinFree    = 50 << 20
	// simReclaim is how long the data of a removed replica stays on the disk.
	simReclaim = 20 * time.Second
)

// simDisk is the content of a store's disk: replicas, the data of removed replicas, and other files.
type simDisk struct {
	capacity, other uint64
	kept            map[ids.RangeID]time.Duration // until when the data of a removed replica stays
}

// withDisks gives every store a disk, and every range of a keyspace the same size.
func (w *world) withDisks(capacity uint64) {
	w.disks = map[ids.StoreID]*simDisk{}
	for id := range w.stores {
		w.disks[id] = &simDisk{capacity: capacity, kept: map[ids.RangeID]time.Duration{}}
	}
}

// weigh is the size of a range, or 0 in tests without disks.
func (w *world) weigh(r *simRange) uint64 {
	if w.disks == nil || r.desc.ID <= 3 {
		return w.sizes[r.desc.ID]
	}
	return simRangeBytes
}

// lookAtDisk updates what a store reports of its disk, as server/disk.go does.
func (w *world) lookAtDisk(id ids.StoreID) {
	d, s := w.disks[id], w.stores[id]
	if d == nil {
		return
	}
	used := d.other
	for _, r := range w.ranges {
		if _, has := s.holding[r.desc.ID]; has {
			d.kept[r.desc.ID] = w.now + simReclaim
		}
		if w.now < d.kept[r.desc.ID] {
			used += w.weigh(r)
		}
	}
	info := proto.CloneOf(s.info) // the driver still uses the last one
	info.CapacityBytes = d.capacity
	info.MinFreeBytes = simMinFree
	info.AvailableBytes = d.capacity - min(used, d.capacity)
	info.NearlyFull = info.AvailableBytes < simMinFree || s.info.NearlyFull && info.AvailableBytes < simMinFree/10*11
	s.info = info
	if info.NearlyFull && !w.mayFill[id] {
		w.fail("the disk of %s has become nearly full: %d of %d bytes are free", id, info.AvailableBytes, info.CapacityBytes)
	}
}

// blocked counts the ranges that take no puts, because one of their replicas is on a store that is nearly full.
func (w *world) blocked() (n int) {
	for _, r := range w.ranges {
		if r.desc.ID == ids.SystemRange {
			continue
		}
		for _, rep := range r.desc.Replicas {
			if w.stores[rep.Store].info.NearlyFull {
				n++
				break
			}
		}
	}
	return n
}

// diskStory makes a balanced cluster with disks that are half empty, and 12 ranges of a keyspace.
func (w *world) diskStory(nodes int, capacity uint64) {
	w.t.Helper()
	for i := 2; i <= nodes; i++ {
		w.join(fmt.Sprintf("node-%d", i))
	}
	w.must(30*time.Second, "all nodes", func() bool { return len(w.stores) == nodes })
	w.withDisks(capacity)
	w.mayFill = map[ids.StoreID]bool{}
	made := false
	w.create(hashKeyspace("k", 12), func(*locuspb.Keyspace) { made = true })
	// If only one voter was caught up when the keyspace was made, that store keeps its replicas for a while (founders.go).
	// And a range that has left a store does not return at once (rule L40).
	w.must(max(foundedFor, leftFor)+2*time.Minute, "balance", func() bool { return made && w.replicated(3) && w.balanced() })
	w.must(time.Minute, "rest", func() bool { return w.now-w.lastPlan > 15*time.Second })
}

// TestNearlyFullStoreIsStuck has three nodes, so that no other node can take the replicas of one. Nothing moves, and
// the status says so.
func TestNearlyFullStoreIsStuck(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		const capacity = 400 << 20
		w.diskStory(3, capacity)
		victim := ids.StoreID(1 + w.rng.IntN(3))
		w.mayFill[victim] = true
		w.disks[victim].other = capacity
		from := w.lastAdd
		w.must(10*time.Second, "the status", func() bool {
			s, err := w.driver.Status()
			return err == nil && len(s.Full) == 1 && s.Full[0].StoreId == uint64(victim) && s.Full[0].Stuck && s.Full[0].Replicas == 15
		})
		w.run(time.Minute)
		if w.lastAdd != from {
			w.fail("replicas moved")
		}

		// A fourth node has room for them.
		w.join("node-4")
		w.must(10*time.Second, "four nodes", func() bool { return len(w.stores) == 4 })
		w.disks[4] = &simDisk{capacity: capacity, kept: map[ids.RangeID]time.Duration{}}
		w.must(3*time.Minute, "puts everywhere", func() bool { return w.blocked() == 0 && w.replicated(3) })
	})
}

// TestStatusNamesDisksWithoutRoom: a range lacks replicas, because the other disks would be nearly full with them. How much
// must stay free is the store's own limit, and not a part of its capacity.
func TestStatusNamesDisksWithoutRoom(t *testing.T) {
	p := &planner{
		lim: Limits{Replicas: 3},
		stores: []storeLoad{
			{StoreView: StoreView{ID: 1, State: Up, Capacity: 1000, Available: 30, MinFree: 10}},
			{StoreView: StoreView{ID: 2, State: Up, Capacity: 1000, Available: 29, MinFree: 10}},
			{StoreView: StoreView{ID: 3, State: Up, Capacity: 1000, Available: 5, MinFree: 10, NearlyFull: true}},
		},
	}
	r := &RangeView{Desc: &topology.Descriptor{ID: 7, Replicas: []topology.Replica{{ID: 1, Store: 1}}}, Bytes: 10}
	p.ranges = []plannedRange{{RangeView: r, wanted: 3, voters: make([]member, 1)}}
	require.True(t, p.stores[0].keepsFree(&p.ranges[0], repairMargin))
	without := p.withoutRoom()
	require.Len(t, without, 1, "store 3 is in the list of those that are nearly full")
	require.Equal(t, []uint64{2, 29, 30}, []uint64{without[0].StoreId, without[0].AvailableBytes, without[0].MinFreeBytes})
	p.stores[1].Available = 30
	require.Empty(t, p.withoutRoom(), "the replica will come")
}

// TestTheSystemRangeNeverHasFourVoters has a fifth node without room for a replica of the system range. Four voters
// survive one loss, as three do, and are twice as likely to lose their majority when two of five nodes fail.
func TestTheSystemRangeNeverHasFourVoters(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		const capacity = 400 << 20
		w.diskStory(4, capacity)
		w.join("node-5")
		w.must(10*time.Second, "five nodes", func() bool { return len(w.stores) == 5 })
		w.mayFill[5] = true
		w.disks[5] = &simDisk{capacity: capacity, other: capacity, kept: map[ids.RangeID]time.Duration{}}
		w.run(time.Minute)
		if voters := w.ranges[ids.SystemRange].desc.Voters(); len(voters) != 3 {
			w.fail("the system range has %d voters", len(voters))
		}
	})
}
