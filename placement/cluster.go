package placement

import (
	"bytes"
	"cmp"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
)

// cluster is the map of the cluster as the heartbeats of this driver term describe it: nodes, and ranges as their
// leaders reported them. Nothing of it is durable. All that it has of a range comes from a leader of that range and is
// ordered by epoch and then by Raft term, so an old report never replaces a newer one.
type cluster struct {
	nodes  map[ids.StoreID]*node
	ranges map[ids.RangeID]*rangeState
	tiles  tiling
	// outdated has the ranges that are no tiles, because a newer one overlaps them.
	outdated map[ids.RangeID]*rangeState
	// remembered has the tiles that nodes know from before this driver term (leaderless.go).
	remembered map[ids.RangeID]*rangeState
	// lists has the tiles by their properties, and touched those that have changed since they were listed (census.go).
	lists      [listKinds]map[int64]*rangeList
	touched    rangeList
	reports    int                      // of ranges, since the last recount
	unplanned  rangeList                // ranges that have changed since a plan had them, or that wait for their turn
	livenesses uint64                   // counts changes of the liveness of nodes
	halves     map[ids.RangeID]half     // the work of ranges that splits are about to make
	children   map[ids.RangeID]*childOf // ranges that splits are about to make, if they will have founders
	repaired   []*rangeState            // ranges with toRepair
	// version rises with every change that nodes or clients need to know.
	version uint64
	// allRoutesChanged is the last version in which any route may have changed. rangeState.changed has the changes of
	// single routes.
	allRoutesChanged uint64
	log              changeLog[ids.RangeID] // of the routes (pages.go)
}

// node is a member of the cluster, as the records and its heartbeats describe it.
type node struct {
	id    ids.StoreID
	info  *locuspb.NodeInfo
	speed *locuspb.NodeSpeed // of the latest heartbeat; nil: there was none
	heard time.Duration      // when the last heartbeat came; before the first one, the beginning of the term
	// priorSilence is the silence that earlier drivers have measured, until a heartbeat comes in this term
	// (silence.go).
	priorSilence time.Duration
	heardFrom    bool // a heartbeat came in this term
	reported     bool // all pages of a full report were accepted in this term (rule L34); see taken
	// taken says that the content of the newest heartbeat is in the map. It is not if the heartbeat only lists changes
	// since one that this driver does not have.
	taken        bool
	clock        uint64        // the node's clock in the newest heartbeat; it orders heartbeats
	base         uint64        // the base of that heartbeat
	mapVersion   uint64        // version of the map that the node had then
	unsaved      bool          // a restart would make the node forget the latest drops in that map
	holdsVersion uint64        // version of the holds that the node enforced then; 0: none
	readableFrom hlc.Timestamp // older timestamps may have become unreadable before the node learned of the holds
	inventory
	state      Liveness
	stateSince uint64 // by cluster.livenesses
	// supports and ready are what the node's latest heartbeat said of cluster versions; 0: there was none.
	supports, ready version.Number
	toldDead        bool // the latest notice about the node was StoresDead (notices.go)
	leaving         bool // it is being decommissioned
	// leftBefore is what was on a leaving store when this driver began to empty it; nil: it has not yet.
	leftBefore *usage
	// succeeded says that a new store has joined at its address since its last heartbeat.
	succeeded bool
	erasure   *locuspb.StoreErasure // of the latest heartbeat
}

// rangeState is a range with the operator that is under way for it, or a hole in the tiling.
type rangeState struct {
	id       ids.RangeID
	source   source
	placed   bool // it is a tile
	listed   listing
	desc     *topology.Descriptor
	wire     *locuspb.RangeDescriptor // desc, as received; shared by all answers
	leader   ids.StoreID              // 0: not known
	term     ids.Term                 // Raft term of leader, or of the last known leader
	applied  ids.Index
	bytes    uint64
	records  uint64
	progress []Progress
	split    *locuspb.SplitWish // the split that the leader proposes; nil: none
	changed  uint64             // the version of the map in which the route last changed
	settled  bool               // replicas that desc no longer has are not needed any more
	cold     bool               // its data has not changed for a long time
	merge    mergeAttempts
	// work is what the planner goes by, and reportedWork what the leader has last reported. The first follows the second from
	// weighedAt on (weight.go).
	work, reportedWork, weighedAt time.Duration
	// former is what the last leader had reported when it gave up the lease (nodestatus.go).
	former formerReport
	// toRepair are damaged replicas that may be replaced, and repairedOn their stores (damage.go).
	toRepair   []ids.ReplicaID
	repairedOn []ids.StoreID

	op       *inflight
	failures int    // operators without effect, in a row
	refused  string // the reason that the leaseholder gave for the last refusal
	// kept are the replicas whose removal was refused. Until the given time no other attempt is made.
	kept               map[ids.ReplicaID]time.Duration
	keptBecause        string
	backoffUntil       time.Duration
	leaseCooldownUntil time.Duration
	replacing          ids.ReplicaID                 // see RangeView
	left               map[ids.StoreID]time.Duration // see RangeView; each until the given time
	founders           []ids.ReplicaID               // see founders.go; they count until foundersUntil
	foundersUntil      time.Duration
	foundersSince      uint64 // by cluster.livenesses
}

func newCluster() cluster {
	c := cluster{
		nodes: map[ids.StoreID]*node{}, ranges: map[ids.RangeID]*rangeState{}, remembered: map[ids.RangeID]*rangeState{},
		children: map[ids.RangeID]*childOf{},
		halves:   map[ids.RangeID]half{},
		tiles:    newTiling(), outdated: map[ids.RangeID]*rangeState{},
	}
	for kind := range c.lists {
		c.lists[kind] = map[int64]*rangeList{}
	}
	c.addGap(keys.Span{})
	return c
}

// admit adds a node, or updates its description from its record.
func (c *cluster) admit(now time.Duration, info *locuspb.NodeInfo) {
	id := ids.StoreID(info.StoreId)
	n := c.nodes[id]
	if n == nil {
		n = &node{id: id, heard: now}
		c.nodes[id] = n
	}
	n.info = info
	c.version++
}

// change notes that a range's route has changed.
func (c *cluster) change(r *rangeState) {
	c.version++
	r.changed = c.version
	c.log.note(r.id)
	c.touch(r)
}

// changeAll notes that any range's route may have changed.
func (c *cluster) changeAll() {
	c.version++
	c.allRoutesChanged = c.version
}

// retile gives a range a descriptor with other bounds. Where ranges overlap, that can change which of them are tiles.
func (c *cluster) retile(r *rangeState, d *topology.Descriptor) {
	c.withdraw(r)
	r.desc = d
	if !c.place(r) {
		c.outdated[r.id] = r
	}
	c.changeAll()
}

// observe takes one heartbeat. It returns false for a heartbeat that is older than the newest known one and so says
// nothing about the present. A heartbeat may list only the changes since an earlier one. If that is not the newest one
// known here, because an answer was lost or the driver term is new, the heartbeat shows that the node lives and nothing
// else (node.taken).
func (c *cluster) observe(now time.Duration, n *node, req *locuspb.HeartbeatRequest, suspectAfter time.Duration) bool {
	// A node's clock never goes back. After a silence a lower clock is accepted nevertheless, so that the node is not
	// shut out for ever.
	if req.Clock < n.clock && now-n.heard < suspectAfter {
		return false
	}
	if infoChanged(n.info, req.Node) || stateChanged(n.info, req.Node) {
		c.version++
	}
	n.info = withVerdict(req.Node, n.info.GetSlow())
	n.heard = now
	n.mapVersion = req.MapVersion
	n.unsaved = req.UnsavedKeyspaces
	n.speed = cmp.Or(req.Node.Speed, &locuspb.NodeSpeed{}) // earlier releases measure nothing
	n.heardFrom = true
	n.priorSilence = 0
	n.succeeded = false
	n.supports, n.ready = numberOf(req.Node.Supports), numberOf(req.Node.Ready)
	n.holdsVersion, n.readableFrom = req.HoldsVersion, hlc.Timestamp(req.ReadableFrom)
	if n.taken = n.follows(req); n.taken {
		c.takeReplicas(now, n, req)
	}
	return true
}

// infoChanged says whether the addresses, the place or the version of a node differ between two descriptions.
func infoChanged(a, b *locuspb.NodeInfo) bool {
	return a.GetAddress() != b.GetAddress() || a.GetHttpAddress() != b.GetHttpAddress() ||
		a.GetGossipAddress() != b.GetGossipAddress() || a.GetVersion() != b.GetVersion() || a.GetZone() != b.GetZone() ||
		a.GetRegion() != b.GetRegion() || !bytes.Equal(a.GetCertificate().GetHash(), b.GetCertificate().GetHash())
}

// stateChanged says whether two descriptions of a node differ in something that is not recorded, and that other nodes need
// to know.
func stateChanged(a, b *locuspb.NodeInfo) bool {
	return a.GetNearlyFull() != b.NearlyFull || a.GetClockOff() != b.ClockOff || a.GetDraining() != b.Draining ||
		a.GetCertificate().GetExpired() != b.GetCertificate().GetExpired() || a.GetStarted() != b.Started ||
		(len(a.GetChecks().GetDamaged()) > 0) != (len(b.GetChecks().GetDamaged()) > 0)
}

// report takes a leader's report on its range. It returns nil if the descriptor is invalid.
func (c *cluster) report(now time.Duration, from ids.StoreID, m *locuspb.RangeReport) *rangeState {
	d, err := api.DescriptorFromProto(m.GetDescriptor_())
	if err != nil || d.Span.Empty() {
		return nil
	}
	term := ids.Term(m.Term)
	r := c.ranges[d.ID]
	if r == nil {
		r = &rangeState{id: d.ID, source: reported}
		c.ranges[d.ID] = r
		c.withdraw(c.remembered[d.ID])
	}
	c.reports++
	c.touch(r)
	if r.desc == nil || newer(d, term, r) {
		if r.desc == nil || !r.desc.Span.Equal(d.Span) || r.desc.Epoch.Bounds != d.Epoch.Bounds {
			c.retile(r, d)
			c.halve(r)
			r.merge = mergeAttempts{}
			r.weighAgain(now)
		}
		r.desc = d
		r.wire = m.Descriptor_
		r.split = nil
		r.settled = false
		c.change(r)
		c.takeFounders(r)
	}
	r.settled = r.settled || d.Epoch == r.desc.Epoch && !m.Unsettled
	c.updateLeader(now, r, from, term, m)
	return r
}

// newer says whether a descriptor is newer than the one known of its range: by epoch, then by Raft term. Both counters
// of an epoch rise along one log. So if neither of two epochs is newer, they come from logs that diverged, and the one
// reported in the later term is the range's.
func newer(d *topology.Descriptor, term ids.Term, r *rangeState) bool {
	if d.Epoch == r.desc.Epoch || r.desc.Epoch.Newer(d.Epoch) {
		return false
	}
	return d.Epoch.Newer(r.desc.Epoch) || term > r.term
}

// updateLeader takes the leader and its numbers from a report, unless the report is of an earlier Raft term, or of an
// earlier applied index of the same leader.
func (c *cluster) updateLeader(now time.Duration, r *rangeState, from ids.StoreID, term ids.Term, m *locuspb.RangeReport) {
	if term < r.term || (term == r.term && r.leader == from && ids.Index(m.Applied) < r.applied) {
		return
	}
	if r.leader != from || r.term != term { // nodes may know of another leader in a term between
		c.change(r)
	}
	if r.term != term {
		r.keepReport(now)
		r.weighAgain(now)
	}
	r.reportedWork = time.Duration(min(m.WorkUs, uint64(time.Hour/time.Microsecond))) * time.Microsecond
	r.leader = from
	r.term = term
	r.applied = ids.Index(m.Applied)
	r.bytes, r.records = m.ApproxBytes, m.ApproxRecords
	if m.Cold && !r.cold {
		c.planSoon(r) // its left neighbour may be waiting to merge with it
	}
	r.split, r.cold = m.Split, m.Cold
	r.progress = make([]Progress, 0, len(m.Progress))
	for _, g := range m.Progress {
		r.progress = append(r.progress, Progress{Replica: ids.ReplicaID(g.ReplicaId), Match: ids.Index(g.Match), Active: g.Active})
	}
}

// updateLiveness recomputes the liveness of all nodes.
func (c *cluster) updateLiveness(now, since time.Duration, o *Options) {
	for _, n := range c.nodes {
		state, deadAfter := Up, o.DeadAfter
		if n.leaving || n.succeeded { // nobody waits for its data (rules L4 and L6)
			deadAfter = o.SuspectAfter
		}
		silence := n.silence(now)
		if n.id == ids.StoreID(o.Self.StoreId) { // it runs this driver, however late its heartbeats are
			silence = 0
		}
		switch {
		case silence >= deadAfter && now-since+n.priorSilence >= o.Grace && (n.priorSilence == 0 || now-since >= o.reportWait()):
			state = Dead
		case silence >= o.SuspectAfter || !n.reported:
			state = Suspect
		}
		if state != n.state {
			n.state = state
			c.loseFounders(n)
			c.changeAll() // a node that is not up is no leaseholder
		}
	}
}

// up says whether a replica's store is up.
func (c *cluster) up(rep topology.Replica) bool {
	n := c.nodes[rep.Store]
	return n != nil && n.state == Up
}

// leaseholder is the range's leader, or 0 if that is not known or not up.
func (c *cluster) leaseholder(r *rangeState) ids.StoreID {
	if n := c.nodes[r.leader]; n == nil || n.state != Up {
		return 0
	}
	return r.leader
}

// allReported says whether every node has reported in this term, or is dead.
func (c *cluster) allReported() bool {
	for _, n := range c.nodes {
		if !n.reported && n.state != Dead {
			return false
		}
	}
	return true
}

// allAccountedFor says whether every node has reported in this term, or had been silent for at least the given time in
// earlier terms.
func (c *cluster) allAccountedFor(silence time.Duration) bool {
	for _, n := range c.nodes {
		if !n.reported && n.priorSilence < silence {
			return false
		}
	}
	return true
}

func (c *cluster) countNodes(s Liveness) int {
	n := 0
	for _, node := range c.nodes {
		if node.state == s {
			n++
		}
	}
	return n
}

// countNeeded counts the nodes, but for the dead ones whose replicas are all elsewhere. A dead node that still has some is
// needed: if a range of three replicas has lost one and no other node can take it, the next loss takes its majority.
func (c *cluster) countNeeded(replicas map[ids.StoreID]uint64) (n int) {
	for id, node := range c.nodes {
		if node.state != Dead || replicas[id] > 0 {
			n++
		}
	}
	return n
}

// countReplaced counts the suspect nodes that have said nothing in this driver term, for at least a given time, and that no
// range needs: they were replaced long ago. After all nodes have restarted, nobody remembers for how long they have been
// silent.
func (c *cluster) countReplaced(replicas map[ids.StoreID]uint64, now, silent time.Duration) (n int) {
	if c.tile().holes > 0 {
		return 0
	}
	for id, node := range c.nodes {
		if node.state == Suspect && !node.heardFrom && node.silence(now) >= silent && replicas[id] == 0 {
			n++
		}
	}
	return n
}

// healthyVoters counts the voters that are not on dead stores.
//
// Rule L22: A joint configuration needs both majorities.
// For a range in a joint configuration, the number of healthy voters is the lower of the counts in its two voter sets.
//
// Without it: a range is reported as healthy while it grows from one replica to three. The first node is then stopped
// permanently, and the range loses its quorum.
//
// Tests: TestHealthyVoters.
func (c *cluster) healthyVoters(d *topology.Descriptor) int {
	before, after := 0, 0
	for _, r := range d.Replicas {
		if o := c.nodes[r.Store]; o != nil && o.state == Dead {
			continue
		}
		if r.Role == topology.Voter || r.Role == topology.VoterOutgoing {
			before++
		}
		if r.Role == topology.Voter || r.Role == topology.VoterIncoming {
			after++
		}
	}
	return min(before, after)
}
