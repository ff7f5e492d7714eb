package raftstore

import (
	"bytes"
	"cmp"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/base/vfs"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// The tests of this package control every step of an execution. Each store runs on a stepper, whose queues can be held
// and released. Messages are queued until the test delivers them, and clocks stand still until the test advances them.
// Nothing runs in the background, so each execution is the same in every run.

// seededRandom replaces crypto/rand.Reader, from which the Raft library takes its random election timeouts. Each test
// cluster gets the same timeouts in every run. The simulation tests others.
type seededRandom struct {
	mu  sync.Mutex
	rng *rand.Rand
}

var raftRandom = &seededRandom{rng: rand.New(rand.NewPCG(1, 1))}

func TestMain(m *testing.M) {
	crand.Reader = raftRandom
	debug.SetGCPercent(300) // most tests allocate quickly on a small heap
	m.Run()
}

// reset starts the sequence of random numbers again.
func (c *seededRandom) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rng = rand.New(rand.NewPCG(1, 1))
}

func (c *seededRandom) Read(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range b {
		b[i] = byte(c.rng.Uint32())
	}
	return len(b), nil
}

// stepper is an Executor whose steps run when the test calls run or step.
type stepper struct {
	queues    []*stepQueue
	unordered []*stepQueue // one per kind, for Go
	dead      bool         // the process has crashed
}

type stepQueue struct {
	kind  QueueKind
	steps []func()
	held  bool
}

func newStepper() *stepper {
	s := &stepper{}
	for kind := range QueueKind(queueKinds) {
		q := &stepQueue{kind: kind}
		s.unordered = append(s.unordered, q)
		s.queues = append(s.queues, q)
	}
	return s
}

func (s *stepper) NewQueue(kind QueueKind) Queue {
	q := &stepQueue{kind: kind}
	s.queues = append(s.queues, q)
	return q
}

func (s *stepper) Go(kind QueueKind, step func()) { s.unordered[kind].Post(step) }

func (q *stepQueue) Post(step func()) { q.steps = append(q.steps, step) }
func (q *stepQueue) Hand(step func()) { q.Post(step) }

// step runs the next step of a queue. It returns false if there is none.
func (q *stepQueue) step() bool {
	if len(q.steps) == 0 {
		return false
	}
	f := q.steps[0]
	if len(q.steps) == 1 {
		q.steps = q.steps[:0] // keeps the array for the next step
	} else {
		q.steps = q.steps[1:]
	}
	f()
	return true
}

// run runs the steps of all queues that are not held until none is left.
func (s *stepper) run() (ran bool) {
	for again := true; again && !s.dead; {
		again = false
		for i := 0; i < len(s.queues) && !s.dead; i++ {
			if q := s.queues[i]; !q.held && q.step() {
				again, ran = true, true
			}
		}
	}
	return ran
}

// hold stops all queues of the given kinds, or releases them if held is false.
func (s *stepper) hold(held bool, kinds ...QueueKind) {
	for _, q := range s.queues {
		for _, k := range kinds {
			if q.kind == k {
				q.held = held
			}
		}
	}
}

// testEpoch is the wall clock at the beginning of every test.
var testEpoch = time.UnixMilli(1_700_000_000_000)

const testRange = DefaultRange

// testNode is one store with its disks and clock.
type testNode struct {
	raised []version.Number // calls of Options.RaiseFormat
	*Store
	c      *testCluster
	id     ids.StoreID
	files  *vfs.Memory
	eng    *engine.Memory
	wall   time.Time
	mono   time.Duration
	exec   *stepper
	wal    raftlog.Log
	tune   func(*Options)
	fatal  error
	starts uint64 // how often the process was started
}

// testMessage is a message between stores that was sent and not delivered yet.
type testMessage struct {
	from, to ids.StoreID
	env      *locuspb.RaftEnvelope
	snap     *sentSnapshot
}

type sentSnapshot struct {
	header *locuspb.SnapshotHeader
	r      SnapshotReader
	done   func(error)
}

type testCluster struct {
	t     testing.TB
	nodes []*testNode
	// messages were sent and not delivered yet.
	messages []testMessage
	// drop has the pairs of stores, sender and receiver, between which all messages are lost.
	drop map[[2]ids.StoreID]bool
	// lose, if not nil, selects further messages that are lost.
	lose func(testMessage) bool
	// eval runs the function calls of all stores; nil: no function exists.
	eval func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error)
	// watchCarry, if not nil, sees each request about messages, and may keep it from being sent.
	watchCarry func(req *locuspb.Request, done func(*locuspb.Response)) (sent bool)
}

// newTestCluster starts n stores. testRange has a voter on each, all other ranges have their only voter on store 1.
func newTestCluster(t testing.TB, n int, tune ...func(*Options)) *testCluster {
	t.Helper()
	raftRandom.reset()
	c := &testCluster{t: t, drop: make(map[[2]ids.StoreID]bool)}
	for i := range n {
		node := &testNode{c: c, id: ids.StoreID(i + 1), files: vfs.NewMemory(), eng: engine.NewMemory(engine.Limits{}), wall: testEpoch}
		if len(tune) > 0 {
			node.tune = tune[0]
		}
		l := node.openLog()
		if i == 0 {
			c.must(Bootstrap(node.eng, l, node.ident(), hlc.FromTime(testEpoch)))
		} else {
			c.must(WriteIdent(l, node.ident()))
		}
		c.must(l.Close())
		c.nodes = append(c.nodes, node)
		node.start()
	}
	c.settle()
	for i := 2; i <= n; i++ {
		c.addVoter(testRange, ids.StoreID(i))
	}
	return c
}

func (c *testCluster) must(err error) {
	if err != nil {
		c.t.Helper()
		c.t.Fatal(err)
	}
}

func (n *testNode) ident() Ident {
	return Ident{ClusterID: "11111111-1111-4111-8111-111111111111", NodeID: fmt.Sprint("node-", n.id), StoreID: n.id}
}

func (n *testNode) openLog() raftlog.Log {
	l, err := raftlog.Open(raftlog.Options{FS: n.files, Dir: "/log", SegmentSize: 64 << 10, CacheBytes: 1 << 20})
	n.c.must(err)
	return l
}

func (n *testNode) start() {
	n.c.t.Helper()
	n.c.must(n.tryStart())
}

func (n *testNode) tryStart() error {
	n.starts++
	n.exec = newStepper()
	n.wal = n.openLog()
	n.fatal = nil
	o := Options{
		RaiseFormat: func(v version.Number) error { n.raised = append(n.raised, v); return nil },
		Ident:       n.ident(), Engine: n.eng, Log: n.wal, Files: n.files, SnapshotDir: "/snapshots",
		Clock:     hlc.NewClock(func() time.Time { return n.wall }, 0),
		Monotonic: func() time.Duration { return n.mono }, Machine: uint64(n.id),
		Executor: n.exec, Transport: testTransport{n}, Evaluator: n.c, Rand: rand.New(rand.NewPCG(uint64(n.id), n.starts)),
		OnFatal: func(err error) { n.fatal = err }, Carry: n.c.carry,
	}
	// With this, followers have applied everything once the cluster is at rest, and may be ahead of their leader.
	o.commitAtOnce = true
	if n.tune != nil {
		n.tune(&o)
	}
	s, err := Open(o)
	n.Store = s
	return err
}

// crash ends the process. Everything that was not synced is lost, except for the engine's data if keepEngine is true.
func (n *testNode) crash(keepEngine bool) {
	if keepEngine {
		n.crashWith(&scriptedRandom{numbers: []uint64{1}})
	} else {
		n.crashWith(nil)
	}
}

// crashWith ends the process. rng decides which of the engine's batches that were not synced survive.
func (n *testNode) crashWith(rng engine.Random) {
	n.exec.dead = true
	n.Store = nil
	n.files = n.files.CrashClean()
	n.eng = n.eng.CrashTorn(rng)
}

// scriptedRandom returns its first number, and then the others in turn, again and again. A single number is repeated.
// To engine.Memory.Crash, a first number of 1 means that everything survives. After a 3, the next numbers decide the
// fate of each batch: batchKept or batchLost.
type scriptedRandom struct {
	numbers []uint64
	n       int // numbers returned so far
}

// An even number keeps a batch, and its bits choose which of the batch's operations are kept.
const batchKept, batchLost = ^uint64(1), uint64(1)

func (d *scriptedRandom) Uint64() uint64 {
	v := d.numbers[0]
	if d.n > 0 && len(d.numbers) > 1 {
		v = d.numbers[1+(d.n-1)%(len(d.numbers)-1)]
	}
	d.n++
	return v
}

// Evaluate implements Evaluator.
func (c *testCluster) Evaluate(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
	if c.eval == nil {
		return nil, &api.FunctionNotFoundError{Name: call.Function}
	}
	return c.eval(call, tx)
}

// testTransport is a store's Transport. It queues messages until the test delivers them.
type testTransport struct{ n *testNode }

func (m testTransport) Send(to ids.StoreID, envs []*locuspb.RaftEnvelope) {
	for _, e := range envs {
		m.n.c.messages = append(m.n.c.messages, testMessage{from: m.n.id, to: to, env: proto.Clone(e).(*locuspb.RaftEnvelope)})
	}
}

func (m testTransport) SendSnapshot(to ids.StoreID, h *locuspb.SnapshotHeader, r SnapshotReader, done func(error)) {
	m.n.c.messages = append(m.n.c.messages, testMessage{from: m.n.id, to: to, env: h.Envelope, snap: &sentSnapshot{h, r, done}})
}

// addNode starts another store, which has no replicas.
func (c *testCluster) addNode() *testNode {
	n := &testNode{c: c, id: ids.StoreID(len(c.nodes) + 1), files: vfs.NewMemory(), eng: engine.NewMemory(engine.Limits{})}
	n.wall, n.tune = c.node(1).wall, c.node(1).tune
	l := n.openLog()
	c.must(WriteIdent(l, n.ident()))
	c.must(l.Close())
	c.nodes = append(c.nodes, n)
	n.start()
	c.settle()
	return n
}

func (c *testCluster) node(id ids.StoreID) *testNode { return c.nodes[id-1] }

// deliver hands one message to its receiver, unless it is lost.
func (c *testCluster) deliver(l testMessage) {
	lost := c.drop[[2]ids.StoreID{l.from, l.to}] || (c.lose != nil && c.lose(l))
	n := c.node(l.to)
	if l.snap == nil {
		if !lost && n.Store != nil {
			n.HandleRaft(l.from, []*locuspb.RaftEnvelope{l.env})
		}
		return
	}
	defer l.snap.r.Close()
	if lost || n.Store == nil {
		l.snap.done(errors.New("lost"))
		return
	}
	l.snap.done(streamSnapshot(n.Store, l.snap.header, l.snap.r))
}

func streamSnapshot(s *Store, h *locuspb.SnapshotHeader, r SnapshotReader) error {
	sink, err := s.BeginSnapshot(proto.Clone(h).(*locuspb.SnapshotHeader))
	if err != nil {
		return err
	}
	for {
		chunk, err := r.Next()
		if err == io.EOF {
			return sink.Finish()
		}
		if err == nil {
			err = sink.Write(chunk)
		}
		if err != nil {
			sink.Abort()
			return err
		}
	}
}

// settle runs steps and delivers messages until there are none left.
func (c *testCluster) settle() {
	for round := 0; ; round++ {
		if round == 100_000 {
			c.t.Helper()
			c.t.Fatal("the cluster does not come to rest")
		}
		moved := false
		for _, n := range c.nodes {
			if n.Store != nil && n.exec.run() {
				moved = true
			}
		}
		messages := c.messages
		c.messages = nil
		for _, l := range messages {
			c.deliver(l)
		}
		if !moved && len(messages) == 0 {
			return
		}
	}
}

// run runs steps until there are none left. It delivers no messages.
func (c *testCluster) run() {
	for _, n := range c.nodes {
		if n.Store != nil {
			n.exec.run()
		}
	}
}

// healthy fails the test if a store has stopped.
func (c *testCluster) healthy() {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.fatal != nil {
			c.t.Fatalf("store %s stopped: %v", n.id, n.fatal)
		}
	}
}

// tick advances all clocks by one tick, as many times as given, and calls Tick on the given stores, or on all if none
// is given. It settles after each tick.
func (c *testCluster) tick(times int, stores ...ids.StoreID) {
	c.t.Helper()
	for range times {
		c.elapse(testTick)
		for _, n := range c.nodes {
			if n.Store == nil {
				continue
			}
			if len(stores) == 0 {
				n.Tick()
			}
			for _, s := range stores {
				if s == n.id {
					n.Tick()
				}
			}
		}
		c.settle()
	}
}

// elapse advances the wall clocks and monotonic clocks of all stores. It does not call Tick.
func (c *testCluster) elapse(d time.Duration) {
	for _, n := range c.nodes {
		n.mono += d
		n.wall = n.wall.Add(d)
	}
}

// testTick and testTimeout are the defaults of Options.TickInterval and the election timeout.
const (
	testTick    = 100 * time.Millisecond
	testTimeout = 10 * testTick
)

// pass advances only the wall clocks of all stores.
func (c *testCluster) pass(d time.Duration) {
	for _, n := range c.nodes {
		n.wall = n.wall.Add(d)
	}
}

// cut makes all messages from and to a store get lost, until heal is called.
func (c *testCluster) cut(id ids.StoreID) {
	for _, n := range c.nodes {
		if n.id != id {
			c.drop[[2]ids.StoreID{id, n.id}] = true
			c.drop[[2]ids.StoreID{n.id, id}] = true
		}
	}
}

func (c *testCluster) heal() { clear(c.drop) }

// elect makes a store's replica of a range the leaseholder. It lets the current leader's lease run out first.
func (c *testCluster) elect(id ids.RangeID, store ids.StoreID) {
	c.t.Helper()
	c.campaign(id, store)
	c.settle()
	if info, ok := c.node(store).Range(id); !ok || !info.Leaseholder {
		c.t.Fatalf("store %s did not become leaseholder of range %s: %+v", store, id, info)
	}
}

// campaign lets the lease of a range run out and makes a store's replica campaign. It does not settle.
func (c *testCluster) campaign(id ids.RangeID, store ids.StoreID) {
	c.elapse(testTimeout)
	r := c.node(store).replica(id)
	r.post(raftInput{run: func() {
		r.step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: new(uint64(r.snapshot().leader)), To: new(uint64(r.self)), Term: new(r.raft.node.BasicStatus().GetTerm())})
	}})
}

// leaseholder returns the leaseholder of a range. A deposed one may still believe that it is: the highest term counts.
func (c *testCluster) leaseholder(id ids.RangeID) *testNode {
	c.t.Helper()
	var best *testNode
	var term ids.Term
	for _, n := range c.nodes {
		if n.Store == nil {
			continue
		}
		if i, ok := n.Range(id); ok && i.Leaseholder && i.Term > term {
			best, term = n, i.Term
		}
	}
	if best == nil {
		c.t.Fatalf("range %s has no leaseholder", id)
	}
	return best
}

func (c *testCluster) info(id ids.RangeID, store ids.StoreID) RangeInfo {
	c.t.Helper()
	i, ok := c.node(store).Range(id)
	if !ok {
		c.t.Fatalf("store %s has no range %s", store, id)
	}
	return i
}

// operator returns the leaseholder of a range, and an operator without a step at the range's current epoch.
func (c *testCluster) operator(id ids.RangeID) (*testNode, *locuspb.Operator) {
	c.t.Helper()
	n := c.leaseholder(id)
	e := c.info(id, n.id).Descriptor.Epoch
	return n, &locuspb.Operator{RangeId: uint64(id), ConfEpoch: e.Conf, BoundsEpoch: e.Bounds}
}

// operate runs an operator, settles, and returns its result.
func (c *testCluster) operate(n *testNode, op *locuspb.Operator) error {
	var err error = errors.New("not answered")
	n.RunOperator(op, func(e error) { err = e })
	c.settle()
	return err
}

func (c *testCluster) addLearner(id ids.RangeID, store ids.StoreID) ids.ReplicaID {
	c.t.Helper()
	n, op := c.operator(id)
	op.Step = &locuspb.Operator_AddLearner{AddLearner: &locuspb.AddLearner{StoreId: uint64(store)}}
	c.must(c.operate(n, op))
	// The new replica refuses the leader's first append and gets a snapshot. The leader may need a tick or two for
	// that.
	for range 20 {
		if i, ok := c.node(store).Range(id); ok && i.Applied == c.info(id, n.id).Applied {
			break
		}
		c.tick(1)
	}
	rep, ok := c.info(id, n.id).Descriptor.On(store)
	if i, has := c.node(store).Range(id); !ok || !has || i.Replica != rep.ID {
		c.t.Fatalf("store %s did not get its replica of range %s", store, id)
	}
	return rep.ID
}

func (c *testCluster) addVoter(id ids.RangeID, store ids.StoreID) ids.ReplicaID {
	c.t.Helper()
	rep := c.addLearner(id, store)
	c.must(c.replace(id, []uint64{uint64(rep)}, nil))
	return rep
}

func (c *testCluster) replace(id ids.RangeID, promote, remove []uint64) error {
	c.t.Helper()
	if len(remove) > 0 {
		c.reportOldest(id)
	}
	n, op := c.operator(id)
	op.Step = &locuspb.Operator_Replace{Replace: &locuspb.ReplaceVoters{Promote: promote, Remove: remove}}
	err := c.operate(n, op)
	for range 20 {
		if !c.info(id, n.id).Descriptor.Joint() {
			break
		}
		c.tick(1)
	}
	return err
}

// reportOldest tells a range's leader how far back each follower can be read. Otherwise it refuses to remove one (rule
// C9).
func (c *testCluster) reportOldest(id ids.RangeID) {
	c.t.Helper()
	lead := c.leaseholder(id).replica(id)
	for _, n := range c.nodes {
		if n.Store == nil {
			continue
		}
		if r := n.replica(id); r != nil && r != lead && r.snapshot().desc != nil {
			lead.update(func(st *replicaState) {
				st.noteOldest(&locuspb.RaftEnvelope{FromReplica: uint64(r.self), Oldest: uint64(r.oldestHere())})
			})
		}
	}
}

func (c *testCluster) removeOn(id ids.RangeID, store ids.StoreID) {
	c.t.Helper()
	c.reportOldest(id)
	n, op := c.operator(id)
	rep, ok := c.info(id, n.id).Descriptor.On(store)
	if !ok {
		c.t.Fatalf("range %s has no replica on store %s", id, store)
	}
	op.Step = &locuspb.Operator_Remove{Remove: &locuspb.RemoveReplica{ReplicaId: uint64(rep.ID)}}
	c.must(c.operate(n, op))
}

// beginSplit proposes a split at a user key, and does not settle. The result is set once the split is applied or
// refused.
func (c *testCluster) beginSplit(id ids.RangeID, at string, child ids.RangeID) *error {
	c.t.Helper()
	n, op := c.operator(id)
	op.Step = &locuspb.Operator_Split{Split: &locuspb.SplitAt{Key: key(at), NewRangeId: uint64(child)}}
	err := errors.New("not answered")
	n.RunOperator(op, func(e error) { err = e })
	return &err
}

func (c *testCluster) split(id ids.RangeID, at string, child ids.RangeID) {
	c.t.Helper()
	err := c.beginSplit(id, at, child)
	c.settle()
	c.must(*err)
	c.awaitLeaseholder(child)
}

// awaitLeaseholder ticks until a range has a leaseholder. A split's child may need that, because its first campaign
// fails if the other replicas do not exist yet.
func (c *testCluster) awaitLeaseholder(id ids.RangeID) {
	c.t.Helper()
	for range 100 {
		for _, n := range c.nodes {
			if n.Store == nil {
				continue
			}
			if i, ok := n.Range(id); ok && i.Leaseholder {
				return
			}
		}
		c.tick(1)
	}
	c.t.Fatalf("range %s elects no leader", id)
}

// takeCheckpoint takes a checkpoint on a store.
func (n *testNode) takeCheckpoint() {
	n.c.t.Helper()
	done := false
	n.checkpoint(raftlog.Batch{}, func() { done = true })
	n.c.settle()
	if !done {
		n.c.t.Fatalf("store %s: no checkpoint", n.id)
	}
}

// lastCheckpoint returns the newest checkpoint in the log.
func (n *testNode) lastCheckpoint() *locuspb.Checkpoint {
	n.c.t.Helper()
	cut, err := readCheckpoint(n.wal)
	n.c.must(err)
	return cut
}

// equal fails the test if replicas of a range differ.
func (c *testCluster) equal(id ids.RangeID) {
	c.t.Helper()
	var first []byte
	for _, rep := range c.info(id, c.leaseholder(id).id).Descriptor.Replicas {
		sum, err := c.node(rep.Store).Digest(id)
		c.must(err)
		if first == nil {
			first = sum
		} else if !bytes.Equal(first, sum) {
			c.t.Fatalf("I2: replicas of range %s differ on store %s", id, rep.Store)
		}
	}
}

// Requests.

func key(user string) []byte { return keys.Layout{ID: 1}.Encode([]byte(user)) }

// pending is a request that was sent, and its response.
type pending struct {
	resp     *locuspb.Response
	calls    int
	timeline *timeline.Timeline
}

func (p *pending) answered() bool { return p.calls > 0 }
func (p *pending) err() error {
	if p.calls == 0 {
		return errors.New("not answered")
	}
	return api.FromProto(p.resp.Error)
}
func (p *pending) ts() hlc.Timestamp { return hlc.Timestamp(p.resp.GetTimestamp()) }

// send hands a request to a store and does not settle. If the request has no bounds epoch, it gets the store's.
// If it has no witness, it gets that of a caller on another machine whose clock agrees with the store's.
func (n *testNode) send(id ids.RangeID, req *locuspb.Request) *pending {
	tl, answered := n.newTimeline()
	p := &pending{timeline: tl}
	req = proto.Clone(req).(*locuspb.Request)
	req.RangeId = uint64(id)
	if i, ok := n.Range(id); ok && req.BoundsEpoch == 0 {
		req.BoundsEpoch = i.Descriptor.Epoch.Bounds
	}
	req.Witness = cmp.Or(req.Witness, n.witness())
	n.DoWith(req, RequestOptions{Timeline: tl}, func(r *locuspb.Response) {
		answered()
		p.resp = r
		p.calls++
		if p.calls > 1 {
			n.c.t.Errorf("a request was answered %d times: %v", p.calls, r)
		}
	})
	return p
}

func (n *testNode) witness() *locuspb.Witness { return &locuspb.Witness{At: int64(n.mono), Since: -1} }

// do sends a request and settles. It fails the test if there is no response.
func (c *testCluster) do(n *testNode, id ids.RangeID, req *locuspb.Request) *pending {
	c.t.Helper()
	p := n.send(id, req)
	c.settle()
	if !p.answered() {
		c.t.Fatalf("not answered: %v", req)
	}
	return p
}

// ok sends a request to the leaseholder and settles. It fails the test if the response is an error.
func (c *testCluster) ok(id ids.RangeID, req *locuspb.Request) *pending {
	c.t.Helper()
	p := c.do(c.leaseholder(id), id, req)
	if err := p.err(); err != nil {
		c.t.Fatalf("%v: %v", req, err)
	}
	return p
}

func put(k, v string) *locuspb.Request {
	return write(&locuspb.Mutation{Key: key(k), Value: []byte(v)})
}

func write(m *locuspb.Mutation, conds ...*locuspb.Condition) *locuspb.Request {
	return &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{m}, Conditions: conds}}}
}

func cas(k, old, v string) *locuspb.Request {
	cond := &locuspb.Condition{Key: key(k), Kind: locuspb.Condition_VALUE, Value: []byte(old)}
	if old == "" {
		cond = &locuspb.Condition{Key: key(k), Kind: locuspb.Condition_ABSENT}
	}
	return write(&locuspb.Mutation{Key: key(k), Value: []byte(v)}, cond)
}

func call(fn, k string, arg string) *locuspb.Request {
	return &locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Function: fn, Key: key(k), Argument: []byte(arg)}}}
}

func get(k string) *locuspb.Request {
	return &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key(k)}}}
}

func getAt(k string, ts hlc.Timestamp) *locuspb.Request {
	r := get(k)
	r.Consistency = &locuspb.Consistency{Level: locuspb.ConsistencyLevel_SNAPSHOT, Timestamp: uint64(ts)}
	return r
}

func scan(from, to string) *locuspb.Request {
	return &locuspb.Request{Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: api.SpanToProto(keys.Span{Start: key(from), End: key(to)})}}}
}

// value returns the value that a get has found; "" if there is no record.
func (p *pending) value() string { return string(p.resp.GetGet().GetValue()) }

// records returns the records that a scan has found, each as key=value.
func (p *pending) records(t testing.TB) []string {
	t.Helper()
	var out []string
	for _, b := range p.resp.GetScan().GetBatches() {
		r := packed.NewReader(b)
		for r.Next() {
			out = append(out, string(r.Key()[4:])+"="+string(r.Value()))
		}
		if r.Err() != nil {
			t.Fatal(r.Err())
		}
	}
	return out
}

// testSession adds session fields to requests.
type testSession struct {
	id    [16]byte
	first hlc.Timestamp
	floor uint64
}

func newTestSession(name byte, first hlc.Timestamp) *testSession {
	return &testSession{id: [16]byte{name}, first: first, floor: 1}
}

func (s *testSession) with(number uint64, req *locuspb.Request) *locuspb.Request {
	req = proto.Clone(req).(*locuspb.Request)
	req.Session = &locuspb.Session{Id: s.id[:], Number: number, Floor: s.floor, FirstAttempt: uint64(s.first)}
	return req
}

// addOne is a function that adds 1 to a number and returns the sum.
func addOne(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
	raw, _, err := tx.Get(call.Key)
	if err != nil {
		return nil, err
	}
	var n uint64
	if len(raw) == 8 {
		n = binary.BigEndian.Uint64(raw)
	}
	sum := binary.BigEndian.AppendUint64(nil, n+1)
	return &locuspb.CallResponse{Result: sum}, tx.Put(call.Key, sum, 0)
}

func number(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(b)
}

// want fails unless the error is of type E.
func want[E error](t testing.TB, what string, err error) E {
	t.Helper()
	var e E
	if !errors.As(err, &e) {
		t.Fatalf("%s: got %v (%T), want %T", what, err, err, e)
	}
	return e
}

// forge proposes an entry without the sequencer and its checks.
func (c *testCluster) forge(n *testNode, id ids.RangeID, e *entry.Batch) {
	c.t.Helper()
	r := n.replica(id)
	r.post(raftInput{run: func() { c.must(r.raft.node.Propose(entry.Append(nil, e))) }})
	c.settle()
}

// nextEntry returns an entry that the range would accept next.
func (n *testNode) nextEntry(id ids.RangeID, writes ...entry.DataWrite) *entry.Batch {
	s := n.replica(id).snapshot()
	return &entry.Batch{
		Kind: entry.KindBatch, Term: s.term, Base: s.applied.Count, Bounds: s.desc.Epoch.Bounds,
		TS: max(n.clock.Now(), s.applied.TS.Next()), Closed: s.applied.Closed, Data: writes,
	}
}

func kv(k, v string) entry.DataWrite { return entry.DataWrite{Key: key(k), Value: []byte(v)} }

// deliverBetween delivers the queued messages from one store to another.
func (c *testCluster) deliverBetween(from, to ids.StoreID) {
	messages := c.messages
	c.messages = nil
	for _, l := range messages {
		if l.from == from && l.to == to {
			c.deliver(l)
		} else {
			c.messages = append(c.messages, l)
		}
	}
}

func messageType(t testing.TB, l testMessage) string {
	t.Helper()
	m, err := decodeMessage(l.env.Message)
	if err != nil {
		t.Fatal(err)
	}
	return m.GetType().String()
}
