package storesim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/storesim/internal/sim"
)

// watch checks after each step what must hold at every moment: one leader per term (I1), equal state at equal applied
// indices (I2), that the newest descriptors tile the key space (I3), that a store's applied indices never go back while
// it runs, that leases and elections exclude each other (I8), and that replica ids are never reused (I11).
type watch struct {
	c       *Cluster
	leaders map[leaderKey]ids.StoreID
	lives   map[ids.RangeID]map[ids.ReplicaID]*replicaLife
	newest  map[ids.RangeID]*topology.Descriptor
	sorted  []*topology.Descriptor // newest, by start key; nil after a change
	changed bool                   // newest has changed since the tiling was checked
	applied map[ids.RangeID]map[ids.Index]appliedAt
	seen    map[ids.StoreID]map[ids.RangeID]*observation
	ranges  []raftstore.RangeInfo // reused by each check
	// ended has the last descriptors of the ranges that were merged away, and furthest the newest state of each range.
	ended    map[ids.RangeID]*topology.Descriptor
	furthest map[ids.RangeID]raftstore.RangeInfo
}

type leaderKey struct {
	id   ids.RangeID
	term ids.Term
}

// replicaLife says in which epochs of its range a replica was seen.
type replicaLife struct {
	store ids.StoreID
	first uint64 // the lowest configuration epoch that had it
	gone  uint64 // the lowest later epoch without it; 0: none
}

// appliedAt is what replicas have reported of their range at one applied index.
type appliedAt struct {
	store          ids.StoreID
	closed         hlc.Timestamp
	bytes, records uint64
	epoch          topology.Epoch
	merge          raftstore.MergeState
}

// observation is what one store has last reported about a range.
type observation struct {
	proc    *sim.Process
	replica ids.ReplicaID
	desc    *topology.Descriptor
	applied ids.Index
	leader  ids.StoreID
	term    ids.Term
}

func newWatch(c *Cluster) *watch {
	return &watch{
		c: c, leaders: make(map[leaderKey]ids.StoreID), lives: make(map[ids.RangeID]map[ids.ReplicaID]*replicaLife),
		newest: make(map[ids.RangeID]*topology.Descriptor), applied: make(map[ids.RangeID]map[ids.Index]appliedAt),
		seen:  make(map[ids.StoreID]map[ids.RangeID]*observation),
		ended: make(map[ids.RangeID]*topology.Descriptor), furthest: make(map[ids.RangeID]raftstore.RangeInfo),
	}
}

// stepped checks a store after a step, if its counters say that it has applied something or that a leader changed, and
// at every tick. (A check after every step would take a quarter of a run and find no more.)
func (x *watch) stepped(n *Node, kind string) {
	// While a split is being applied, the new range overlaps its parent for a moment.
	if n.Store == nil || n.proc.Busy("apply") {
		return
	}
	changes := n.Store.Changes()
	if changes == n.changes && kind != "tick" {
		return
	}
	n.changes = changes
	x.ranges = n.Store.AppendRanges(x.ranges[:0])
	for i := range x.ranges {
		x.observe(n, &x.ranges[i])
	}
	if x.changed {
		err := topology.CheckTiling(keys.Span{}, x.descriptors())
		if x.changed = err != nil && x.unseenRange(); err != nil && !x.changed {
			x.c.violate(fmt.Errorf("I3: %w", err))
		}
	}
}

// unseenRange reports whether a store has a range that was never observed, because the store has been applying ever
// since the split. A snapshot can show the shortened parent on another store first, so the tiling is checked again later.
func (x *watch) unseenRange() bool {
	unseen := func(r raftstore.RangeInfo) bool {
		return x.newest[r.Descriptor.ID] == nil && x.ended[r.Descriptor.ID] == nil
	}
	return slices.ContainsFunc(x.c.Nodes, func(n *Node) bool { return n.Up() && slices.ContainsFunc(n.Store.Ranges(), unseen) })
}

// observe compares one range of a store with what is known of it.
func (x *watch) observe(n *Node, r *raftstore.RangeInfo) {
	id := r.Descriptor.ID
	observed := x.seen[n.ID]
	if observed == nil {
		observed = make(map[ids.RangeID]*observation)
		x.seen[n.ID] = observed
	}
	v := observed[id]
	if v == nil || v.proc != n.proc || v.replica != r.Replica {
		v = &observation{proc: n.proc, replica: r.Replica}
		observed[id] = v
	}
	if r.Leader != 0 && (r.Leader != v.leader || r.Term != v.term) {
		v.leader, v.term = r.Leader, r.Term
		x.leads(n, r)
	}
	if r.Descriptor != v.desc {
		v.desc = r.Descriptor
		x.described(r.Descriptor, r.Leader)
	}
	if r.Applied != v.applied {
		if r.Applied < v.applied {
			x.c.violate(fmt.Errorf("store %s went from index %d of range %s back to %d", n.ID, v.applied, id, r.Applied))
		}
		v.applied = r.Applied
		x.appliedAt(n, r)
		x.checkEnded(n, r)
		if r.Merging {
			x.c.holds.mergedWrite = max(x.c.holds.mergedWrite, r.LastWrite)
		}
	}
}

// leads checks that all stores name the same leader of a term (I1).
func (x *watch) leads(n *Node, r *raftstore.RangeInfo) {
	k := leaderKey{r.Descriptor.ID, r.Term}
	if prev, ok := x.leaders[k]; ok && prev != r.Leader {
		x.c.violate(fmt.Errorf("I1: stores %s and %s both lead range %s in term %d, says store %s", prev, r.Leader, k.id, k.term, n.ID))
	}
	if _, known := x.leaders[k]; !known {
		x.leases(r)
	}
	x.leaders[k] = r.Leader
}

// leases checks that no other store has a lease on the range of a new leader (I8). The clock of a suspended store
// is wrong, so only the histories of the clients judge that one.
func (x *watch) leases(r *raftstore.RangeInfo) {
	for _, o := range x.c.Nodes {
		if !o.Up() || o.ID == r.Leader || o.suspended {
			continue
		}
		if i, ok := o.Store.Range(r.Descriptor.ID); ok && i.Term < r.Term && i.LeaseUntil > o.clock.Monotonic() {
			x.c.violate(fmt.Errorf("I8: store %s was elected for range %s in term %d while store %s has a lease of term %d for %s more", r.Leader, r.Descriptor.ID, r.Term, o.ID, i.Term, i.LeaseUntil-o.clock.Monotonic()))
		}
	}
}

// appliedAt compares replicas that have applied the same index, as far as that is cheap (I2). Cluster.digests compares
// all of their data from time to time.
func (x *watch) appliedAt(n *Node, r *raftstore.RangeInfo) {
	id := r.Descriptor.ID
	m := x.applied[id]
	if m == nil {
		m = make(map[ids.Index]appliedAt)
		x.applied[id] = m
	}
	bytes, records := n.Store.Counted(id)
	at := appliedAt{n.ID, r.Closed, bytes, records, r.Descriptor.Epoch, r.Merge}
	old, ok := m[r.Applied]
	if !ok {
		m[r.Applied] = at
		x.mergeStepped(r)
		return
	}
	old.store = n.ID
	if old != at {
		x.c.violate(fmt.Errorf("I2: range %s at index %d is %+v on store %s and %+v on store %s", id, r.Applied, at, n.ID, old, m[r.Applied].store))
	}
}

// described records the descriptor that a store has, and the leader that it knows.
func (x *watch) described(d *topology.Descriptor, leader ids.StoreID) {
	x.replicas(d)
	if old := x.newest[d.ID]; old != nil && !d.Epoch.Newer(old.Epoch) || x.ended[d.ID] != nil {
		return
	}
	x.endSuperseded(d)
	x.newest[d.ID] = d
	x.sorted = nil
	x.changed = true
	if x.c.onJoint != nil && d.Joint() {
		x.c.onJoint(d, leader)
	}
}

func (x *watch) descriptors() []*topology.Descriptor {
	if x.sorted == nil {
		x.sorted = slices.Collect(maps.Values(x.newest))
		slices.SortFunc(x.sorted, func(a, b *topology.Descriptor) int { return bytes.Compare(a.Span.Start, b.Span.Start) })
	}
	return x.sorted
}

// replicas checks that replica ids are never reused (I11): a replica stays on its store, and one that is missing in a
// configuration is in no later one.
func (x *watch) replicas(d *topology.Descriptor) {
	lives := x.lives[d.ID]
	if lives == nil {
		lives = make(map[ids.ReplicaID]*replicaLife)
		x.lives[d.ID] = lives
	}
	for id, life := range lives {
		if d.Epoch.Conf <= life.first {
			continue
		}
		if _, ok := d.Replica(id); !ok && (life.gone == 0 || d.Epoch.Conf < life.gone) {
			life.gone = d.Epoch.Conf
		}
	}
	for _, r := range d.Replicas {
		life := lives[r.ID]
		switch {
		case life == nil:
			lives[r.ID] = &replicaLife{store: r.Store, first: d.Epoch.Conf}
		case life.store != r.Store:
			x.c.violate(fmt.Errorf("I11: replica %s of range %s is on stores %s and %s", r.ID, d.ID, life.store, r.Store))
		case life.gone != 0 && d.Epoch.Conf > life.gone:
			x.c.violate(fmt.Errorf("I11: replica %s of range %s was gone at epoch %d and is back at %d", r.ID, d.ID, life.gone, d.Epoch.Conf))
		default:
			life.first = min(life.first, d.Epoch.Conf)
		}
	}
}

// digests compares all data of the replicas of one range that have applied the same index (I2).
func (c *Cluster) digests(d *topology.Descriptor) error {
	type digest struct {
		store ids.StoreID
		sum   []byte
	}
	at := make(map[ids.Index]digest)
	for _, rep := range d.Replicas {
		n := c.node(rep.Store)
		if !n.Up() {
			continue
		}
		info, ok := n.Store.Range(d.ID)
		if !ok {
			continue
		}
		sum, err := n.Store.Digest(d.ID)
		if err != nil {
			continue // the replica is being restored
		}
		if other, ok := at[info.Applied]; ok && !bytes.Equal(other.sum, sum) {
			return fmt.Errorf("I2: at index %d replicas of range %s on stores %s and %s differ", info.Applied, d.ID, other.store, rep.Store)
		}
		at[info.Applied] = digest{rep.Store, sum}
	}
	return nil
}
