package placement

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/placement/internal/erasure"
	"github.com/locuskv/locus/placement/internal/slowness"
)

// Driver is the placement driver for one driver term. It is safe for concurrent use. It starts no goroutine, has no
// clocks but those of its Options, and does I/O only through Options.Records and Options.Eraser.
//
// Methods with a done parameter call it exactly once: before they return, or when the records have been written, on the
// goroutine that completes the write, or when the term ends, with *api.NotDriverError. Await makes such a method
// blocking.
type Driver struct {
	mu   sync.Mutex
	core core
}

// phase is the stage of a driver's life.
type phase uint8

const (
	loading phase = iota // claiming the term, then reading the records
	serving
	lost // the term has ended; the driver never serves again
)

// core is the state machine behind Driver's lock. I/O and callbacks are collected as effects, which run in order after
// the lock has been released.
type core struct {
	o       Options
	locked  func(f func()) // runs f as Driver.step does; for callbacks
	effects []func()

	phase   phase
	err     error
	since   time.Duration // when the driver began to serve
	planned time.Duration // when the last plan was made
	// plannedFor is the cluster's version that the last plan saw. replan is set when reports have arrived since that
	// plan.
	plannedFor uint64
	replan     bool
	began      time.Duration // when the newest operator began; 0: there was none
	// advancedFor is the cluster's version that advanceRequests last saw, or 0 if an operator was requested since.
	advancedFor uint64

	cat     catalog
	cl      cluster
	census  census
	batch   int                         // defaultBatch, but for tests
	running map[ids.RangeID]*rangeState // ranges with an operator under way

	jobs    []job
	writing bool
	writes  *job // the job whose write is under way; nil: no write, or one that belongs to no job

	pool      idPool
	creations map[ids.KeyspaceID]*creation
	deletion  deletion
	erasures  erasure.Tracker
	quotas    quotas
	pending   []*pendingOperator
	lost      lostRanges

	priorSilences *locuspb.Silences // the latest that an earlier driver told the nodes; nil: no node has reported any

	clock       hlc.Timestamp // the highest clock of all heartbeats and hold requests
	holdsChange uint64        // counts changes of the holds in this term
	// unconfirmed has, by hold id, the propagations of holds that some store has not confirmed yet.
	unconfirmed  map[string]*propagation
	propagations []*propagation // of the map, for AwaitMap
	drops        []*propagation // of the drops that some node has not learned of, by version
	notices      notices
	speeds       slowness.Judge
	speedsDue    time.Duration // when findSlow compares them next
	// unannounced is the state before the cluster version was raised, until every live node uses the new version.
	unannounced *clusterVersion
	names       pendingNames
}

// NewDriver makes a driver. It does nothing before Start.
func NewDriver(o Options) (*Driver, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	d := &Driver{}
	d.core = core{
		o: o.withDefaults(), cat: newCatalog(), cl: newCluster(), census: census{stores: map[ids.StoreID]storeFacts{}}, batch: defaultBatch,
		running: map[ids.RangeID]*rangeState{}, creations: map[ids.KeyspaceID]*creation{},
		quotas:      quotas{due: map[ids.KeyspaceID]bool{}, near: map[ids.KeyspaceID]bool{}},
		unconfirmed: map[string]*propagation{},
	}
	d.core.locked = func(f func()) { d.step(func(*core) { f() }) }
	return d, nil
}

// step runs f under the lock, and then the effects that f has added.
func (d *Driver) step(f func(*core)) {
	d.mu.Lock()
	f(&d.core)
	effects := d.core.effects
	d.core.effects = nil
	d.mu.Unlock()
	for _, e := range effects {
		e()
	}
}

// effect makes f run after the lock has been released.
func (d *core) effect(f func()) { d.effects = append(d.effects, f) }

// Start claims the next term number, which shuts out every earlier driver, and only then reads the records, so that it
// misses nothing that an earlier driver still wrote. Until that is done every method answers *api.UnavailableError.
func (d *Driver) Start() { d.step((*core).beginTerm) }

// Stop ends the term: all waiting callers get *api.NotDriverError. Writes under way may still take effect; the next
// driver finds them.
func (d *Driver) Stop() { d.step((*core).endTerm) }

// Serving says whether the driver has begun a term and not lost it.
func (d *Driver) Serving() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.core.phase == serving
}

// Err is why the driver can't go on; nil while it can.
func (d *Driver) Err() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.core.err
}

// Tick updates the liveness of nodes, ends operators that have had their effect or have taken too long, and plans if
// something has changed, or once a second. The owner calls it a few times a second. Calling it more often than
// Options.PlanInterval is of no use.
func (d *Driver) Tick() {
	d.step(func(c *core) {
		if c.phase == serving {
			now := c.o.Now()
			c.advance(now)
			c.finishPropagations(now)
			c.sweepNames(now)
			c.deleteDropped(now)
			c.forgetSaved()
			c.judgeQuotas()
			c.expire()
			c.finishPreparing()
			c.finishLeaves(now)
			c.findLost(now)
			c.beginRepairs()
			c.findSlow(now)
			c.giveNotices(now)
			c.advanceErasure()
		}
	})
}

// Heartbeat takes a node's report. It answers with the map, if the node does not have the newest, and with the
// operators for ranges that the node leads. The caller fills in the answer's Clock and Functions.
//
// Messages in the answer are shared and must not be changed.
func (d *Driver) Heartbeat(req *locuspb.HeartbeatRequest) (resp *locuspb.HeartbeatResponse, err error) {
	d.step(func(c *core) {
		if err = c.ready(); err == nil {
			resp, err = c.heartbeat(c.o.Now(), req)
		}
	})
	return resp, err
}

// TermCondition is a condition that holds for as long as this term lasts, and never again. A write to the system range
// that carries it does nothing once another driver has claimed a term. An error says that the term has ended or has not
// begun.
func (d *Driver) TermCondition() (*locuspb.Condition, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.core.ready(); err != nil {
		return nil, err
	}
	return d.core.ofThisTerm(), nil
}

// Await makes a method with a done parameter blocking:
//
//	resp, err := placement.Await(ctx, func(done func(*locuspb.JoinResponse, error)) { d.Join(req, done) })
//
// If ctx ends first, Await returns its error and the driver completes the request nevertheless.
func Await[T any](ctx context.Context, start func(done func(T, error))) (T, error) {
	type result struct {
		value T
		err   error
	}
	ch := make(chan result, 1)
	start(func(v T, err error) { ch <- result{v, err} })
	select {
	case r := <-ch:
		return r.value, r.err
	case <-ctx.Done():
		var zero T
		return zero, ctx.Err()
	}
}

// Depose ends the term. The owner calls it when it has seen that another driver has claimed a later term.
func (d *Driver) Depose() { d.step(func(c *core) { c.lose(errReplaced) }) }

var errReplaced = errors.New("placement: another driver has taken over")

// ready returns the reason why the driver can't answer, or nil.
func (d *core) ready() error {
	switch d.phase {
	case loading:
		return &api.UnavailableError{Reason: "the placement driver is starting"}
	case lost:
		return &api.NotDriverError{}
	}
	return nil
}

// lose ends the term because of an error.
func (d *core) lose(err error) {
	if d.phase == lost {
		return
	}
	d.err = err
	d.endTerm()
	if f := d.o.OnLost; f != nil {
		d.effect(func() { f(err) })
	}
}

// endTerm stops serving and answers all waiting callers with *api.NotDriverError.
func (d *core) endTerm() {
	if d.phase == lost {
		return
	}
	d.phase = lost
	notDriver := &api.NotDriverError{}
	if d.err == nil {
		d.err = notDriver
	}
	if d.writes != nil {
		d.finish(*d.writes, notDriver)
	}
	for _, j := range d.jobs {
		d.finish(j, notDriver)
	}
	d.writes, d.jobs = nil, nil
	for _, r := range d.running {
		if f := r.op; f.done != nil {
			d.effect(func() { f.done(notDriver) })
		}
	}
	for _, w := range d.pending {
		d.effect(func() { w.done(notDriver) })
	}
	for _, b := range d.creations {
		b.answer(d, nil, notDriver)
	}
	for _, p := range d.drops {
		p.answer(d, notDriver)
	}
	for _, p := range d.unconfirmed {
		p.answer(d, notDriver)
	}
	for _, p := range d.propagations {
		p.answer(d, notDriver)
	}
	d.running = nil
	d.pending = nil
	d.creations = nil
	d.propagations = nil
}

// beginTerm reads the term number, claims the next one, and reads the records.
func (d *core) beginTerm() {
	key := recordKey(keyDriverTerm)
	d.load(keys.Span{Start: key, End: keys.Next(key)}, func() {
		absent := &locuspb.Condition{Key: key, Kind: locuspb.Condition_ABSENT}
		condition := absent
		if d.cat.driverTerm > 0 {
			condition = d.ofThisTerm()
		}
		mine := d.cat.driverTerm + 1
		w := &locuspb.WriteRequest{
			Mutations:  []*locuspb.Mutation{putNumber(keyDriverTerm, mine)},
			Conditions: []*locuspb.Condition{condition},
		}
		d.effect(func() { d.o.Records.Write(w, d.loaded(func() { d.loadAll(mine, loadedSpans) })) })
	})
}

// loaded wraps a continuation of the loading phase. An error ends the term before the driver has served.
func (d *core) loaded(then func()) func(error) {
	return func(err error) {
		d.locked(func() {
			switch {
			case d.phase == lost:
			case err != nil:
				d.lose(err)
			default:
				then()
			}
		})
	}
}

// load reads the records of a span into the catalog and continues with then.
func (d *core) load(span keys.Span, then func()) {
	d.effect(func() {
		d.o.Records.Load(span, func(records []Record, err error) {
			for part := range slices.Chunk(records, batchesPerStep*defaultBatch) {
				d.locked(func() {
					for _, r := range part {
						if err == nil {
							err = d.cat.read(r)
						}
					}
				})
			}
			d.loaded(then)(err)
		})
	})
}

// loadAll reads the records in the remaining spans one after another, and then begins to serve. mine is the
// claimed term number.
func (d *core) loadAll(mine uint64, rest []keys.Span) {
	switch {
	case len(rest) > 0:
		d.load(rest[0], func() { d.loadAll(mine, rest[1:]) })
	case d.cat.driverTerm != mine:
		d.lose(&api.NotDriverError{}) // deposed between the claim and here
	case d.cat.nextRange == 0:
		d.write(d.firstRecords(), d.firstRecordsWritten)
	default:
		d.serve()
	}
}

// Bootstrapping the first node takes ranges 1 to 3 and keyspaces 0 and 1, before there is a driver.
const (
	firstFreeRange    = 4
	firstFreeKeyspace = 2
	defaultKeyspaceID = 1
	defaultKeyspace   = "default"
)

// firstRecords are the records of a new cluster.
func (d *core) firstRecords() []*locuspb.Mutation {
	self := d.o.Self
	records := []*locuspb.Mutation{
		putNumber(keyNextRange, firstFreeRange),
		putNumber(keyNextStore, self.StoreId+1),
		putNumber(keyNextKeyspace, firstFreeKeyspace),
		putMessage(storeKey(self.StoreId), durableInfo(self)),
		putMessage(spaceKey(defaultKeyspace), firstKeyspace(self)),
	}
	if v := firstVersion(self); v.at > version.First {
		records = append(records, putMessage(recordKey(keyVersion), v.toProto()))
	}
	return records
}

func firstKeyspace(self *locuspb.NodeInfo) *locuspb.Keyspace {
	return &locuspb.Keyspace{Name: defaultKeyspace, Id: defaultKeyspaceID, Merge: initialMerge(0, firstVersion(self).at)}
}

// firstVersion is the version of a new cluster: the one for which its first node's data directory was made.
func firstVersion(self *locuspb.NodeInfo) clusterVersion {
	return clusterVersion{at: numberOf(self.Ready)}
}

func (d *core) firstRecordsWritten(err error) {
	if err != nil {
		d.lose(err)
		return
	}
	d.cat.nextRange = firstFreeRange
	d.cat.nextStore = d.o.Self.StoreId + 1
	d.cat.nextKeyspace = firstFreeKeyspace
	d.cat.putStore(durableInfo(d.o.Self))
	d.cat.version = firstVersion(d.o.Self)
	d.cat.putSpace(firstKeyspace(d.o.Self))
	d.serve()
}

// serve begins to serve, and resumes what the previous driver left half done: the creation of keyspaces, and the
// deletion of the data of dropped ones.
func (d *core) serve() {
	now := d.o.Now()
	d.phase = serving
	d.since = now
	d.planned = now
	for _, info := range d.cat.stores {
		d.cl.admit(now, info)
	}
	for id, record := range d.cat.leaves {
		d.setLeave(id, record)
	}
	d.cl.updateLiveness(now, now, &d.o)
	d.cat.changed = nil // the first recount classifies all tiles
	d.recount(now)
	for id, ks := range d.cat.unfinished {
		if ks.Creating {
			d.creations[id] = &creation{}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(d.cat.dropped)) {
		d.beginGC(d.cat.dropped[id], now)
	}
}
