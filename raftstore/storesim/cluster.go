package storesim

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/internal/merge"
	"github.com/locuskv/locus/raftstore/storesim/internal/sim"
)

// epoch is the wall clock at the beginning of every simulation.
var epoch = time.UnixMilli(1_700_000_000_000)

// Faults are the kinds and the extent of faults. Probabilities are per message.
type Faults struct {
	Drop, Duplicate float64
	// Late is the probability that a message between stores arrives seconds after it was sent. Delay is the longest
	// ordinary delay; one message in a hundred takes ten times as long.
	Late  float64
	Delay time.Duration
	// DamagedSnapshot is the probability that the file of a received snapshot is damaged.
	DamagedSnapshot float64
	// Skew is the largest distance of a node's wall clock from the world's time, apart from jumps. Drift is the largest
	// difference of the rate of its clock, in parts per million.
	Skew  time.Duration
	Drift int64
}

// Cluster is the stores of one run.
type Cluster struct {
	W      *sim.World
	Nodes  []*Node
	Faults Faults
	// cut has the pairs of stores between which messages are lost, from the first to the second.
	cut map[[2]ids.StoreID]bool
	// stranded is a store that gets no messages from other stores, whatever Heal does; 0: none.
	stranded ids.StoreID
	// lag has the longest additional delay of messages from the first store to the second.
	lag map[[2]ids.StoreID]time.Duration

	// How the stores read: with leases or with ReadIndex, and the sizes of their row and scan caches; below 0: no
	// cache.
	reads               raftstore.ReadMode
	rowCache, scanCache int64
	cellBytes           int
	// gapRecords is the number of consecutive deleted records after which a store asks whether it can skip the rest.
	gapRecords int
	// tailBytes is how much of its newest entries a watched range keeps in memory.
	tailBytes int64
	// quotas says whether all keyspaces have a quota, so that their bytes are counted exactly.
	quotas bool
	// retention is the retention window of all stores.
	retention time.Duration
	// logBytes is how much of its log a store keeps for followers that are behind.
	logBytes int64
	// pace is raftstore.Options.PacedReplicas.
	pace int
	// probedPeers is raftstore.Options.ProbedPeers.
	probedPeers int
	// lull is the current lull, or the next one.
	lull *lull

	// burstUntil is the end of the current burst. Until then clients increment the counter without a pause. Raft drops
	// some of these proposals for their size, while others were evaluated on top of them.
	burstUntil time.Duration

	nextRange uint64
	watch     *watch
	// Violation is the first broken invariant that a check found.
	Violation error
	Stats     Stats
	logger    *slog.Logger
	// ledger is what the clients wrote and read. past are timestamps that were fresh a while ago.
	ledger *ledger
	past   []hlc.Timestamp
	holds  holds
	queue  queue
	checks checks
	// versions are the writes that the stores have applied.
	versions versions
	// standing has the run's trigger, window job and schedule; nil: it has none.
	standing *standing
	bank     *bank // nil until the accounts are filled
	// onStop, if not nil, is called with a store that stopped by itself, and its error.
	onStop func(*Node, error)
	// onJoint, if not nil, is called when a joint configuration begins, with its leader.
	onJoint func(*topology.Descriptor, ids.StoreID)
	// onMergeStep is called when the first store has applied a step of a merge to a range.
	onMergeStep func(*topology.Descriptor, merge.Phase)
}

// newCluster makes a cluster of n stores. The first is bootstrapped, and none runs yet.
func newCluster(w *sim.World, n int, f Faults, logger *slog.Logger) (*Cluster, error) {
	c := &Cluster{
		W: w, Faults: f, cut: make(map[[2]ids.StoreID]bool), lag: make(map[[2]ids.StoreID]time.Duration), nextRange: uint64(raftstore.TailRange) + 1,
		logger: logger, ledger: newLedger(), versions: make(versions),
		holds: holds{confirmed: make(map[hlc.Timestamp]map[ids.StoreID]bool), granted: make(map[hlc.Timestamp]bool)},
	}
	c.watch = newWatch(c)
	c.lull = &lull{}
	c.retention = retentions[w.Rand.IntN(len(retentions))]
	c.logBytes = []int64{8 << 10, 8 << 10, 512}[w.Rand.IntN(3)]
	c.onMergeStep = func(*topology.Descriptor, merge.Phase) {}
	c.checks.digests = make(map[checkedState]storeDigest)
	for i := range n {
		if _, err := c.add(i == 0); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *Cluster) violate(err error) {
	if c.Violation == nil {
		c.Violation = err
	}
}

// Cut drops all messages from one store to another.
func (c *Cluster) Cut(from, to ids.StoreID) { c.cut[[2]ids.StoreID{from, to}] = true }

// Heal ends all partitions and delays.
func (c *Cluster) Heal() {
	clear(c.cut)
	clear(c.lag)
}

func (c *Cluster) node(id ids.StoreID) *Node {
	if id == 0 || int(id) > len(c.Nodes) {
		return nil
	}
	return c.Nodes[id-1]
}

// latency draws the delay of a message. It returns false if the message is lost.
func (c *Cluster) latency(from, to ids.StoreID) (time.Duration, bool) {
	if c.cut[[2]ids.StoreID{from, to}] || c.W.Chance(c.Faults.Drop) {
		return 0, false
	}
	d := c.W.Between(50*time.Microsecond, max(c.Faults.Delay, time.Millisecond))
	if c.W.Chance(0.01) {
		d *= 10
	}
	if lag := c.lag[[2]ids.StoreID{from, to}]; lag > 0 {
		d += c.W.Between(lag/2, lag)
	}
	return d, true
}

// carry sends a message to a store. It may be lost, delayed or duplicated.
func (c *Cluster) carry(from, to ids.StoreID, label string, f func(*Node)) {
	copies := 1
	if c.W.Chance(c.Faults.Duplicate) {
		copies = 2
	}
	for range copies {
		d, ok := c.latency(from, to)
		if !ok {
			continue
		}
		if c.W.Chance(c.Faults.Late) {
			d += c.W.Between(500*time.Millisecond, 10*time.Second)
		}
		c.W.After(d, label, func() {
			if n := c.node(to); n != nil && n.Up() && (to != c.stranded || to == from) {
				n.proc.Deliver(label, func() { f(n) })
			}
		})
	}
}

// Routes are the newest descriptors and leaders that running stores know.
func (c *Cluster) Routes() *locuspb.RoutesResponse {
	best := make(map[ids.RangeID]api.Route)
	resp := &locuspb.RoutesResponse{}
	for _, n := range c.Nodes {
		if !n.Up() {
			continue
		}
		resp.Nodes = append(resp.Nodes, &locuspb.NodeInfo{StoreId: uint64(n.ID), State: "up"})
		resp.Clock = max(resp.Clock, uint64(n.hlc.Hint()))
		for _, r := range n.Store.Ranges() {
			rt := api.Route{Descriptor: r.Descriptor, Leaseholder: r.Leader, Term: r.Term}
			old, ok := best[r.Descriptor.ID]
			if !ok || r.Descriptor.Epoch.Newer(old.Descriptor.Epoch) || (!old.Descriptor.Epoch.Newer(r.Descriptor.Epoch) && rt.Term > old.Term) {
				best[r.Descriptor.ID] = rt
			}
		}
	}
	order := slices.Sorted(maps.Keys(best))
	for _, id := range order {
		resp.Routes = append(resp.Routes, api.RouteToProto(best[id]))
	}
	return resp
}

// Descriptors are the newest that any store has had, by start key.
func (c *Cluster) Descriptors() []*topology.Descriptor { return c.watch.descriptors() }

// mayLoseStore says whether the cluster survives the loss of any one store. Every range must have at least three
// voters, all of them up, and none on a store whose damaged disk will be found. The same goes for the configuration
// that each replica works with: if only the lost leader knew of a newer one, the others go on with the old one.
func (c *Cluster) mayLoseStore() bool {
	if c.damagePending() {
		return false
	}
	for _, d := range c.Descriptors() {
		if d.Joint() || !c.maySpareOne(d) {
			return false
		}
		for _, rep := range d.Replicas {
			if r, ok := c.node(rep.Store).Store.Range(d.ID); ok && r.Descriptor != nil && !c.maySpareOne(r.Descriptor) {
				return false
			}
		}
	}
	return true
}

// maySpareOne says whether the stores of all replicas run, and any one of them can go.
func (c *Cluster) maySpareOne(d *topology.Descriptor) bool {
	return !slices.ContainsFunc(d.Replicas, func(rep topology.Replica) bool {
		return !c.node(rep.Store).Up() || !d.Quorum(func(o topology.Replica) bool { return o.ID != rep.ID })
	})
}

// damagePending says whether a store has a damaged log that it has not noticed yet, so that it will be lost.
func (c *Cluster) damagePending() bool {
	return slices.ContainsFunc(c.Nodes, func(n *Node) bool { return !n.lost && n.flipped() })
}

func (c *Cluster) failed(n *Node, err error) {
	if c.onStop == nil {
		c.violate(fmt.Errorf("store %s stopped: %w", n.ID, err))
		return
	}
	c.onStop(n, err)
}
