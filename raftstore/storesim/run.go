package storesim

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	mrand "math/rand/v2"
	"runtime/debug"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/ophistory"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/raftstore/storesim/internal/sim"
)

// Options of one run. Zero values are their defaults.
type Options struct {
	Seed uint64
	// Stores is the number of stores at the beginning. By default the seed decides it, from 3 to 7.
	Stores int
	// Clients is the number of clients. Together they run Operations on as many registers as Keys says, and on a
	// counter. Defaults: 10, 2,000 and 5.
	Clients, Operations, Keys int
	// Chaos is for how long faults are injected, in simulated time. After it the network heals and all stores run until
	// nothing changes any more. Default 5 minutes.
	Chaos  time.Duration
	Logger *slog.Logger
}

func (o *Options) setDefaults() {
	o.Clients = cmp.Or(o.Clients, 10)
	o.Operations = cmp.Or(o.Operations, 2000)
	o.Keys = cmp.Or(o.Keys, 5)
	o.Chaos = cmp.Or(o.Chaos, 5*time.Minute)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
}

// Result of one run.
type Result struct {
	Hash  uint64
	Steps uint64
	Time  time.Duration // simulated
	Stats Stats
}

// Run runs one seed to its end. An error is a violation, or a cluster that did not settle after the faults. Several
// goroutines may each run a seed.
func Run(o Options) (Result, error) {
	o.setDefaults()
	w := sim.NewWorld(o.Seed)
	defer w.Close()
	elections := mrand.New(mrand.NewPCG(o.Seed, 7))
	w.Entered = func() func() { return seedJitter(elections) }
	defer w.Entered()()
	f := Faults{
		Drop: 0.01 * w.Rand.Float64(), Duplicate: 0.02 * w.Rand.Float64(), Late: 0.002 * w.Rand.Float64(), DamagedSnapshot: 0.01,
		Delay: w.Between(time.Millisecond, 15*time.Millisecond), Skew: []time.Duration{100, 100, 240}[w.Rand.IntN(3)] * time.Millisecond, Drift: maxDrift,
	}
	if o.Stores == 0 {
		o.Stores = []int{3, 3, 3, 3, 4, 5, 5, 5, 6, 7}[w.Rand.IntN(10)]
	}
	c, err := newCluster(w, o.Stores, f, o.Logger)
	if err != nil {
		return Result{}, err
	}
	r := &run{Options: o, c: c, voters: 3}
	if o.Stores >= 5 && w.Chance(0.25) {
		r.voters = 5
	}
	if w.Chance(0.2) {
		c.reads = raftstore.ReadIndex
	}
	c.rowCache = []int64{-1, 4 << 10, 1 << 20}[w.Rand.IntN(3)]
	c.scanCache, c.cellBytes = []int64{-1, 64 << 10, 1 << 20}[w.Rand.IntN(3)], []int{100, 1000, 1 << 20}[w.Rand.IntN(3)]
	c.gapRecords = 1 + w.Rand.IntN(3)
	c.pace = []int{0, 2}[o.Seed%2]
	c.probedPeers = []int{1, 0, o.Stores / 2, 0}[o.Seed/2%4]
	c.tailBytes = []int64{1, 2 << 10, 1 << 20}[w.Rand.IntN(3)]
	c.quotas = o.Seed%2 == 1
	c.onStop = r.storeStopped
	c.onJoint = r.isolateJointLeader
	c.onMergeStep = r.mergeStepped
	err = r.guarded()
	for _, n := range c.Nodes {
		if n.Up() {
			n.collect()
		}
	}
	return Result{Hash: w.Hash(), Steps: w.Steps(), Time: w.Now(), Stats: c.Stats}, err
}

// leaseDrift is by how much the rate of one clock may exceed another's, as leases assume. maxDrift is how far the rate
// of a clock may differ from the world's, in parts per million. So the rates of two clocks differ by up to 4.9%, which
// is just within leaseDrift.
const (
	leaseDrift = 0.05
	maxDrift   = 24_000
)

// guarded plays the run and turns the panic of a broken invariant into an error, so that its seed is reported.
func (r *run) guarded() (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return r.play()
}

type run struct {
	Options
	c       *Cluster
	clients []*Client
	keys    [][]byte
	counter []byte
	voters  int // that each range should have
	chaos   bool
	jumped  *Node // the node whose clock is an hour off, or nil
	// visitors are all visitors of the run, including those that have left.
	visitors []*visitor
	jobs     *jobs
	posts    *posts
	relay    *relay
	// watchers are all watchers of the run, including those that have ended.
	watchers []*watcher
	// home has the stores on which the replicas of the clients' keyspace gather during a lull; nil before the first.
	home []ids.StoreID
	// evicted is a stranded store from which these replicas are moved; 0: none.
	evicted ids.StoreID
}

var layout = keys.Layout{ID: 1}

func (r *run) play() error {
	c, w := r.c, r.c.W
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	for i := range r.Keys {
		r.keys = append(r.keys, layout.Encode(fmt.Appendf(nil, "key-%02d", i)))
	}
	r.counter = layout.Encode([]byte("key-00-counter"))
	ops := (r.Operations + r.Clients - 1) / r.Clients
	for i := range r.Clients {
		cl := NewClient(c, i+1, ops, 3*r.Chaos/time.Duration(ops), r.keys, r.counter)
		for _, k := range []string{"key-00-ttl", "key-02-ttl", "key-04-ttl"} {
			cl.ttlKeys = append(cl.ttlKeys, layout.Encode([]byte(k)))
		}
		r.clients = append(r.clients, cl)
	}
	r.chaos = true
	r.drive()
	if w.Chance(0.5) { // held timestamps prevent many moves
		r.holdTimestamps()
	}
	// Faults begin after the ranges have all their replicas, so that a quorum survives crashes.
	ready := every(w, 100*time.Millisecond, r.replicated)
	w.RunUntil(30*time.Second, func() bool { return c.Violation != nil || ready() })
	if c.Violation != nil {
		return c.Violation
	}
	if !r.replicated() {
		return errors.New("the ranges did not get their replicas: " + r.describe())
	}
	if err := r.writeColdKeys(); err != nil {
		return err
	}
	if err := r.startJobs(); err != nil {
		return err
	}
	if err := r.startBank(); err != nil {
		return err
	}
	r.planLull()
	r.startPosts()
	r.startRelay()
	if w.Chance(0.5) { // the history that these jobs keep prevents many moves
		r.startStanding()
	}
	for _, cl := range r.clients {
		cl.Start()
	}
	r.nemesis()
	r.bursts()
	r.startVisitors()
	for range watchersAtOnce {
		r.addWatcher()
	}
	r.compare()
	r.sendMaps()
	if r.Seed%3 == 0 {
		r.erase()
	}
	w.After(r.Chaos, "the end of chaos", func() {
		r.chaos = false
		r.endLull()
	})
	w.Run(func() bool { return r.chaos && c.Violation == nil })
	if c.Violation != nil {
		return c.Violation
	}
	if err := r.settle(); err != nil {
		return err
	}
	if w.Chance(0.5) {
		return r.loseKeys()
	}
	return nil
}

// every wraps a costly condition so that it is evaluated at most once per pause, and is false in between.
func every(w *sim.World, pause time.Duration, ask func() bool) func() bool {
	var next time.Duration
	return func() bool {
		if w.Now() < next {
			return false
		}
		next = w.Now() + pause
		return ask()
	}
}

// compare compares the replicas of a random range from time to time.
func (r *run) compare() {
	w := r.c.W
	w.After(r.c.checks.stretch(w.Between(500*time.Millisecond, 3*time.Second)), "compare", func() {
		if r.c.checks.loss != nil {
			return
		}
		all := r.c.Descriptors()
		if err := r.c.digests(all[w.Rand.IntN(len(all))]); err != nil {
			r.c.violate(err)
		}
		r.compare()
	})
}

// settle ends the faults, waits until nothing changes any more, and checks the result.
func (r *run) settle() error {
	c, w := r.c, r.c.W
	c.Heal()
	c.stranded, r.evicted = 0, 0
	c.Faults.Drop = 0
	c.Faults.Duplicate = 0
	c.Faults.Late = 0
	c.Faults.DamagedSnapshot = 0
	c.Faults.Skew /= 4 // so that every store may lead
	for _, n := range c.Nodes {
		if n.lost {
			continue
		}
		n.heal()
		if n.Up() && n.flipped() {
			n.Crash() // the damage must be found when it starts
		}
		if !n.Up() {
			r.start(n)
		}
	}
	r.awaitWatchers()
	if w.Chance(0.25) {
		r.quietHours()
	}
	rest := func() bool {
		if !r.visitorsGone() || !r.jobs.idle || !r.posts.idle() || !c.bank.idle() || !c.standing.idle() || !r.watchersEnded() {
			return false
		}
		if r.relay.busy > 0 {
			return false
		}
		for _, cl := range r.clients {
			if !cl.Finished() {
				return false
			}
		}
		for _, n := range c.Nodes {
			if !n.lost && !n.Up() {
				return false // it has found damage and will be restarted
			}
		}
		return r.replicated() && r.caughtUp() && r.mergesEnded()
	}
	// The state must last for a while, as an operator may still be in a queue.
	since := w.Now()
	resting := every(w, 100*time.Millisecond, func() bool {
		if !rest() {
			since = w.Now()
		}
		return w.Now()-since > 2*time.Second
	})
	w.RunUntil(w.Now()+5*time.Minute, func() bool { return c.Violation != nil || resting() })
	if c.Violation != nil {
		return c.Violation
	}
	if !rest() {
		return fmt.Errorf("the cluster did not come to rest (done: visitors %v, jobs %v, posts %v, transactions %v, standing jobs %v, watchers %v, replicas %v, logs %v, merges %v): %s",
			r.visitorsGone(), r.jobs.idle, r.posts.idle(), c.bank.idle(), c.standing.idle(), r.watchersEnded(), r.replicated(), r.caughtUp(), r.mergesEnded(), r.describe())
	}
	if err := r.awaitSweeps(); err != nil {
		return err
	}
	if err := r.checkTiling(); err != nil {
		return err
	}
	if err := r.checkReplicas(); err != nil {
		return err
	}
	if err := r.everyVoterLeads(); err != nil {
		return err
	}
	for _, key := range r.keys { // acknowledged writes are still there (I6)
		if err := r.lastRead(key); err != nil {
			return err
		}
	}
	if err := r.checkVisitors(); err != nil {
		return err
	}
	if err := r.jobs.check(); err != nil {
		return err
	}
	if err := r.posts.check(); err != nil {
		return err
	}
	if err := c.bank.check(); err != nil {
		return err
	}
	if err := c.standing.check(); err != nil {
		return err
	}
	if err := r.checkWatchers(); err != nil {
		return err
	}
	final, err := r.read(r.counter)
	if err != nil {
		return err
	}
	if err := Check(r.clients, Counter(final.GetValue())); err != nil {
		return err
	}
	unknown := 0
	for _, cl := range r.clients {
		unknown += cl.Counted.Unknown
	}
	return c.ledger.check(string(r.counter), unknown)
}

// lastRead adds a read of a key's final value to its history.
func (r *run) lastRead(key []byte) error {
	begin := r.c.W.Now()
	g, err := r.read(key)
	if err != nil {
		return err
	}
	cl := r.clients[0]
	cl.History = append(cl.History, ophistory.Operation{
		Input:  ophistory.Input{Key: string(key)},
		Output: ophistory.Output{Value: valueOf(g), Timestamp: g.GetTimestamp()},
		Call:   ophistory.Instant(begin), Return: ophistory.Instant(r.c.W.Now()),
	})
	return nil
}

// read gets a key through a new client.
func (r *run) read(key []byte) (*locuspb.GetResponse, error) {
	resp, err := r.do(&locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}})
	if err != nil {
		return nil, err
	}
	return resp.GetGet(), nil
}

// replicated says whether every range has exactly its wanted voters, none of them on a lost store, and no change under
// way.
func (r *run) replicated() bool {
	return !slices.ContainsFunc(r.c.Descriptors(), func(d *topology.Descriptor) bool {
		return d.Joint() || len(d.Voters()) != r.voters || len(d.Replicas) != r.voters || r.lost(d) != 0
	})
}

// lost is a replica on a store that never returns, or one that is damaged (rule O13), or 0 if there is none.
func (r *run) lost(d *topology.Descriptor) ids.ReplicaID {
	for _, rep := range d.Replicas {
		if r.c.node(rep.Store).lost {
			return rep.ID
		}
	}
	return r.toRepair(d)
}

// caughtUp says whether the replicas of every range have applied the same index and know the newest descriptor.
func (r *run) caughtUp() bool {
	for _, d := range r.c.Descriptors() {
		var index ids.Index
		for i, rep := range d.Replicas {
			n := r.c.node(rep.Store)
			if !n.Up() {
				return false
			}
			info, ok := n.Store.Range(d.ID)
			if !ok || info.Replica != rep.ID || info.Descriptor.Epoch != d.Epoch {
				return false
			}
			if i == 0 {
				index = info.Applied
			} else if info.Applied != index {
				return false
			}
		}
	}
	return true
}

// checkTiling checks I3 for the descriptors of the stores.
func (r *run) checkTiling() error {
	return topology.CheckTiling(keys.Span{}, r.c.Descriptors())
}

// checkReplicas checks I2: at equal applied indices all replicas of a range hold equal state.
func (r *run) checkReplicas() error {
	for _, d := range r.c.Descriptors() {
		if err := r.c.digests(d); err != nil {
			return err
		}
	}
	return nil
}

// describe lists the state of all stores and unfinished clients, for errors.
func (r *run) describe() string {
	var b bytes.Buffer
	for _, n := range r.c.Nodes {
		fmt.Fprintf(&b, "\n%s:", n.ID)
		if !n.Up() {
			fmt.Fprintf(&b, " down (lost %v)", n.lost)
			continue
		}
		for _, i := range n.Store.Ranges() {
			fmt.Fprintf(&b, "\n  %s lead %s term %d lease %v applied %d of %d", i.Descriptor, i.Leader, i.Term, i.Leaseholder, i.Applied, i.LastIndex)
			if i.Merging {
				fmt.Fprintf(&b, " merge %+v", i.Merge)
			}
		}
	}
	for _, cl := range r.clients {
		if !cl.Finished() {
			fmt.Fprintf(&b, "\nclient %d has %d left, busy %v", cl.id, cl.left, cl.busy)
		}
	}
	if j := r.jobs; j != nil && !j.idle {
		fmt.Fprintf(&b, "\njob %d is done in %v, counted %+v, and forgotten in %v; deadline %s", j.number, j.done, j.count, j.forgot, j.deadline)
	}
	if s := r.c.standing; !s.idle() {
		fmt.Fprintf(&b, "\nstanding jobs: goal %s, trigger at %s, windows at %s, forgotten %v", s.goal, s.trigger.watermark, s.window.watermark, s.forgotten())
	}
	return b.String()
}
