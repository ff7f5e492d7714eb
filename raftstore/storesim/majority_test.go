package storesim

import (
	"flag"
	"fmt"
	mrand "math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/recovery"
	"github.com/locuskv/locus/internal/testutil/mutation"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/raftstore/storesim/internal/sim"
)

var majoritySeeds = flag.Uint64("majority.seeds", 12, "number of seeds of TestMajorityLoss")

// TestMajorityLoss destroys most stores while ranges are written, split and moved, and some stores lag. The others crash
// during the recovery. Every write that reached a remaining log must survive, and all ranges must be replicated again.
func TestMajorityLoss(t *testing.T) {
	for seed := range *majoritySeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := sim.NewWorld(seed)
			defer w.Close()
			elections := mrand.New(mrand.NewPCG(seed, 7))
			w.Entered = func() func() { return seedJitter(elections) }
			defer w.Entered()()
			m := newMajorityLoss(t, w)
			m.work()
			m.destroy()
			m.recover()
			m.check()
		})
	}
}

func TestMajorityLossFindsMutations(t *testing.T) {
	testflag.SoakOnly(t, "compiles the package with mutations")
	mutation.Check(t, recoveryFaults())
}

func recoveryFaults() (faults []mutation.Fault) {
	for name, e := range map[string]mutation.Edit{
		"survivor with the shorter log": {File: "recovery.go", Old: "cmp.Or(compareLogs(x, y),", New: "cmp.Or(compareLogs(y, x),"},
		"no jump of ids":                {File: "steps.go", Old: "d.NextReplica += Jump", New: ""},
	} {
		e.File = "../../internal/protocol/recovery/" + e.File
		faults = append(faults, mutation.Fault{
			Name: name, Edits: []mutation.Edit{e}, Package: ".", Test: "TestMajorityLoss",
			Args: []string{"-test.skip=Mutations", "-majority.seeds=300"},
		})
	}
	return faults
}

type majorityLoss struct {
	*run
	t        *testing.T
	acked    []ackedWrite
	floor    map[string]int // the least value that each key must have in the end
	gone     []uint64
	left     []*Node
	watching bool
}

// ackedWrite is in every log of its range that has reached the position of its acknowledgement.
type ackedWrite struct {
	key   []byte
	value int
	id    ids.RangeID
	index ids.Index
	term  ids.Term
}

func newMajorityLoss(t *testing.T, w *sim.World) *majorityLoss {
	var o Options
	o.setDefaults()
	c, err := newCluster(w, 3+w.Rand.IntN(5), Faults{Drop: 0.005, Duplicate: 0.01, Late: 0.002, Skew: 50 * time.Millisecond}, o.Logger)
	require.NoError(t, err)
	m := &majorityLoss{run: &run{Options: o, c: c, voters: 3}, t: t, floor: map[string]int{}, watching: true}
	if len(c.Nodes) >= 5 && w.Chance(0.5) {
		m.voters = 5
	}
	for i := range 12 {
		m.keys = append(m.keys, layout.Encode(fmt.Appendf(nil, "key-%02d", i)))
	}
	m.clients = []*Client{NewClient(c, 1, 0, time.Second, m.keys, m.keys[0])}
	for _, n := range c.Nodes {
		m.boot(n)
	}
	m.drive()
	m.await("the first replicas", m.replicated)
	return m
}

// boot starts a store. The checks of each step pause during the recovery, where the ranges do not tile the keys.
func (m *majorityLoss) boot(n *Node) {
	m.c.versions = make(versions) // I14 holds per store: a survivor may commit entries that the lost stores had replaced
	require.NoError(m.t, n.Start())
	n.proc.Stepped = func(kind string) {
		if m.watching {
			m.c.watch.stepped(n, kind)
		}
	}
}

func (m *majorityLoss) pass(d time.Duration) {
	m.c.W.RunUntil(m.c.W.Now()+d, func() bool { return m.c.Violation != nil })
	require.NoError(m.t, m.c.Violation)
}

func (m *majorityLoss) await(what string, done func() bool) {
	for end := m.c.W.Now() + 5*time.Minute; !done(); m.pass(200 * time.Millisecond) {
		if m.c.W.Now() > end {
			m.t.Fatalf("waiting for %s: %s", what, m.describe())
		}
	}
}

// work writes rising numbers. Towards the end, some stores are cut off.
func (m *majorityLoss) work() {
	c, w := m.c, m.c.W
	m.chaos = true
	for i := 1; i <= 400; i++ {
		if i > 250 && w.Chance(0.015) {
			behind := c.Nodes[w.Rand.IntN(len(c.Nodes))]
			for _, n := range c.Nodes {
				c.Cut(n.ID, behind.ID)
			}
		}
		m.pass(w.Between(0, 200*time.Millisecond))
		key := m.keys[w.Rand.IntN(len(m.keys))]
		for _, n := range c.Nodes {
			m.write(n, key, i)
		}
	}
	m.pass(w.Between(0, 20*time.Millisecond))
	m.chaos = false
}

func (m *majorityLoss) write(n *Node, key []byte, value int) {
	info, ok := n.Store.Lookup(key)
	if !ok || !info.Leaseholder {
		return
	}
	d := info.Descriptor
	store := n.Store
	log := n.log
	op := &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: key, Value: []byte(strconv.Itoa(value))}}}
	store.Do(&locuspb.Request{RangeId: uint64(d.ID), BoundsEpoch: d.Epoch.Bounds, Op: &locuspb.Request_Write{Write: op}}, func(resp *locuspb.Response) {
		if resp.Error != nil {
			return
		}
		at, ok := store.Range(d.ID)
		if term, err := log.Term(d.ID, at.Applied); ok && err == nil {
			m.acked = append(m.acked, ackedWrite{key, value, d.ID, at.Applied, term})
		}
	})
}

// destroy ends at least half of the stores, and notes what the logs of the others have.
func (m *majorityLoss) destroy() {
	c, w := m.c, m.c.W
	m.watching = false
	remain := 1 + w.Rand.IntN(len(c.Nodes)/2)
	for i, at := range w.Rand.Perm(len(c.Nodes)) {
		n := c.Nodes[at]
		if i < remain {
			m.left = append(m.left, n)
		} else {
			n.Crash()
			n.lost, m.gone = true, append(m.gone, uint64(n.ID))
		}
	}
	c.Heal()
	m.pass(15 * time.Second)
	for _, n := range m.left {
		for _, a := range m.acked {
			before, _ := n.log.Bounds(a.id)
			if term, _ := n.log.Term(a.id, a.index); term == a.term || before >= a.index {
				m.floor[string(a.key)] = max(m.floor[string(a.key)], a.value)
			}
		}
	}
}

// analyze returns nil until all stores have excluded the lost ones and are at rest.
func (m *majorityLoss) analyze() *recovery.Analysis {
	var all []*locuspb.SurveyStoreResponse
	for _, n := range m.left {
		n.Store.Survey(func(s *locuspb.SurveyStoreResponse) {
			all = append(all, s)
			if len(s.Excluded) == 0 {
				n.Store.Exclude(m.gone, func() {})
			}
		})
	}
	m.await("surveys", func() bool { return len(all) == len(m.left) })
	if slices.ContainsFunc(all, func(s *locuspb.SurveyStoreResponse) bool { return s.Busy != "" || len(s.Excluded) == 0 }) {
		return nil
	}
	a, err := recovery.Analyze(all)
	require.NoError(m.t, err)
	return a
}

func (m *majorityLoss) recover() {
	c, w := m.c, m.c.W
	var plan *locuspb.RecoveryPlan
	m.await("the recovery", func() bool {
		m.pass(time.Second)
		a := m.analyze()
		if a == nil {
			return false
		}
		if plan == nil {
			plan = a.Plan()
		}
		require.NoError(m.t, a.Fits(plan))
		steps := a.Steps(time.Unix(1<<30, 0).Add(w.Now()))
		for _, step := range steps {
			if d := step.Descriptor_; d != nil && d.RangeId == 0 {
				d.RangeId, c.nextRange = c.nextRange, c.nextRange+1
			}
			if w.Chance(0.8) { // a step that is skipped or refused comes again
				c.node(ids.StoreID(step.StoreId)).Store.Recover(step, nil, func(error) {})
			}
		}
		if len(steps) > 0 && w.Chance(0.3) {
			m.pass(w.Between(0, 30*time.Millisecond))
			n := m.left[w.Rand.IntN(len(m.left))]
			n.Crash()
			m.boot(n)
		}
		return len(steps) == 0
	})
	for _, r := range plan.Ranges {
		for _, key := range m.keys {
			if r.RangeId == 0 && api.SpanFromProto(r.Span).Contains(key) {
				delete(m.floor, string(key)) // the plan has announced this loss
			}
		}
	}
}

func (m *majorityLoss) check() {
	c := m.c
	m.pass(15 * time.Second)
	lives := c.watch.lives // the replica ids that the lost stores knew stay taken (I11)
	c.watch, m.watching = newWatch(c), true
	c.watch.lives = lives
	for _, n := range m.left {
		for _, info := range n.Store.Ranges() {
			if life := lives[info.Descriptor.ID][info.Replica]; life != nil {
				life.gone = 0 // the removal of a survivor may be among what is lost
			}
		}
	}
	for _, n := range m.left {
		for _, info := range n.Store.Ranges() {
			c.watch.observe(n, &info)
		}
	}
	for range m.gone {
		n, err := c.add(false)
		require.NoError(m.t, err)
		m.boot(n)
	}
	m.await("new replicas", func() bool { return m.replicated() && m.caughtUp() })
	require.NoError(m.t, m.checkTiling())
	require.NoError(m.t, m.checkReplicas())
	require.NotEmpty(m.t, m.acked)
	for _, key := range m.keys {
		got, err := m.read(key)
		require.NoError(m.t, err)
		value, _ := strconv.Atoi(string(got.GetValue()))
		require.GreaterOrEqual(m.t, value, m.floor[string(key)], "%q", key)
	}
}
