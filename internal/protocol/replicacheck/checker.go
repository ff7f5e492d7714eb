package replicacheck

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// Host is the node on which a Checker runs. Its methods don't block, except for Save. A callback is called once, on any
// goroutine, unless the node stops.
type Host interface {
	// Ranges returns a page of the replicas of this node's store: the first ones with an id above after. next is the
	// highest id that the page covers, or 0 if it is the last page.
	Ranges(after ids.RangeID) (page []Range, next ids.RangeID)
	// ClosedTimestamp gives a range's descriptor, and a timestamp above another that is closed on this node's store.
	ClosedTimestamp(id ids.RangeID, above hlc.Timestamp, done func(*topology.Descriptor, hlc.Timestamp, error))
	// Ask sends a request to a store, which may be this node's own. The Host bounds the time until the answer.
	Ask(store ids.StoreID, req *locuspb.DigestRangeRequest, done func(*locuspb.DigestRangeResponse, error))
	// Save keeps a report, and returns the name of its file. It is called from a callback of Ask.
	Save(*Report) (file string, err error)
}

// Range is a replica on the Checker's store.
type Range struct {
	Descriptor  *topology.Descriptor
	Leaseholder bool
}

// DefaultPeriod is the default of Options.Period.
const DefaultPeriod = 24 * time.Hour

// Options configure a Checker. Store, Host and Now are required.
type Options struct {
	Store ids.StoreID
	Host  Host
	// Now reads a clock that is never set.
	Now func() time.Duration
	// Period is the time between two checks of a range. A shorter one finds damage earlier, and reads all data more often.
	// 0: DefaultPeriod. Below 0: only Check compares replicas.
	Period time.Duration
	Logger *slog.Logger // nil: nothing is logged
}

// A range is checked earlier than after a period in some cases. No delay is longer than a quarter of the period.
const (
	// firstDelay is for a range that is new on this store. Many that are new are still being filled or split.
	firstDelay = time.Hour
	// restartDelay lets a store that has started catch up before its replicas are compared.
	restartDelay = 30 * time.Second
	// A check that ends without a verdict is repeated after firstRetry. The delay doubles each time, up to lastRetry.
	firstRetry = 10 * time.Second
	lastRetry  = time.Hour
	// damageEpisode is the time for which further damage on a store does not make its other ranges due again.
	damageEpisode = time.Hour

	// Tick wants to be called after busyPause while it has ranges to check, and after idlePause otherwise.
	busyPause = 500 * time.Millisecond
	idlePause = 5 * time.Second
)

// Checker checks the ranges that one store leads, one at a time. It also remembers the verdicts of other nodes about
// ranges that have a replica here, so that no check is repeated because a lease has moved. It is safe for concurrent use.
type Checker struct {
	o Options

	mu struct {
		sync.Mutex
		ranges ordered.Map[ids.RangeID, *rangeState] // of the replicas here, each as of the last Tick that had its page
		// cursor is where the next page begins. paged says that the last round had several pages.
		cursor ids.RangeID
		paged  bool
		due    []*rangeState // the most urgent ones of the earlier pages
		// counting is the State of this round's pages so far, and counted that of the last round.
		counting, counted *locuspb.Checks
		stores            map[ids.StoreID]*storeState
		// running: the check that Tick has begun has not ended.
		running bool
		ticked  bool
		counts  map[locuspb.CheckResult]uint64
	}
}

// rangeState is what a Checker knows of one range. All times are of Options.Now.
type rangeState struct {
	Range
	id ids.RangeID
	// result is the last verdict; UNCHECKED if there is none. A check without a verdict does not replace it.
	result locuspb.CheckResult
	// since is when the check with that verdict began, or else when the range was first seen here.
	since time.Duration
	// damaged are the replicas that the verdict names.
	damaged []uint64
	// failures counts the checks since the last EQUAL or DAMAGED. The next one does not begin before retryAt.
	failures int
	retryAt  time.Duration
	urgency  urgency // as of the last rankLocked
}

// storeState is what a Checker knows of one store.
type storeState struct {
	started uint64 // NodeInfo.started
	down    bool
	damaged bool
	// restart and damage are the last times at which the store was seen to have restarted, and to have new damage.
	restart, damage moment
}

// moment is a time at which something has happened, if it has.
type moment struct {
	at       time.Duration
	happened bool
}

// voids says whether a verdict from a time says nothing about the state after the moment.
func (m moment) voids(since time.Duration) bool { return m.happened && since <= m.at }

// New returns a Checker. It does nothing before the first Tick or Check.
func New(o Options) *Checker {
	o.Period = cmp.Or(o.Period, DefaultPeriod)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	c := &Checker{o: o}
	c.mu.counting, c.mu.counted = &locuspb.Checks{}, &locuspb.Checks{}
	c.mu.stores = make(map[ids.StoreID]*storeState)
	c.mu.counts = make(map[locuspb.CheckResult]uint64)
	return c
}

// Tick begins the check of the range that is most urgent, if one is due and no check of an earlier Tick runs. nodes are
// the cluster's nodes as this one knows them. It returns the time after which it should be called again. Each call
// reads one page of the replicas.
func (c *Checker) Tick(nodes []*locuspb.NodeInfo) time.Duration {
	c.mu.Lock()
	after := c.mu.cursor
	c.mu.Unlock()
	ranges, upTo := c.o.Host.Ranges(after)
	c.mu.Lock()
	now := c.o.Now()
	page := c.noteRangesLocked(ranges, after, upTo, now)
	c.countLocked(page, after, upTo, now)
	c.noteNodesLocked(nodes, now)
	running := c.mu.running
	var next ids.RangeID
	c.rankLocked(page, now)
	if !running && c.o.Period > 0 && len(c.mu.due) > 0 {
		next, c.mu.running = c.mu.due[0].id, true
	}
	c.mu.Unlock()
	if next != 0 {
		c.Check(next, func(*locuspb.CheckRangeResponse) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.mu.running = false
		})
	}
	if running || next != 0 || upTo != 0 {
		return c.delay(busyPause)
	}
	return c.delay(idlePause)
}

// delay shortens a delay to what the period allows.
func (c *Checker) delay(d time.Duration) time.Duration {
	if c.o.Period < 0 {
		return d
	}
	return min(d, c.o.Period/4)
}

// noteRangesLocked takes a page of the replicas, forgets those that it lacks, and returns the states of the others.
func (c *Checker) noteRangesLocked(ranges []Range, after, upTo ids.RangeID, now time.Duration) (page []*rangeState) {
	var before []*rangeState
	ordered.AsMap(&c.mu.ranges).Ascend(after+1, func(id ids.RangeID, st *rangeState) bool {
		if upTo != 0 && id > upTo {
			return false
		}
		st.Range, before = Range{}, append(before, st)
		return true
	})
	for _, r := range ranges {
		st := c.rangeLocked(r.Descriptor.ID, now)
		st.Range, page = r, append(page, st)
		present := func(id uint64) bool { _, ok := r.Descriptor.Replica(ids.ReplicaID(id)); return ok }
		if st.result == locuspb.CheckResult_CHECK_RESULT_DAMAGED && !slices.ContainsFunc(st.damaged, present) {
			// The range was repaired. It is checked again once the new replica has had time to catch up.
			st.result, st.damaged = locuspb.CheckResult_CHECK_RESULT_UNCHECKED, nil
			st.failures, st.retryAt = 1, now+c.delay(restartDelay)
		}
	}
	for _, st := range before {
		if st.Descriptor == nil {
			ordered.AsMap(&c.mu.ranges).Delete(st.id)
		}
	}
	return page
}

// countLocked adds a page to the State of its round, and moves the cursor behind it.
func (c *Checker) countLocked(page []*rangeState, after, upTo ids.RangeID, now time.Duration) {
	count(c.mu.counting, page, now)
	c.mu.cursor, c.mu.paged = upTo, after != 0 || upTo != 0
	if upTo == 0 {
		c.mu.counted, c.mu.counting = c.mu.counting, &locuspb.Checks{}
	}
}

func (c *Checker) rangeLocked(id ids.RangeID, now time.Duration) *rangeState {
	st, _ := ordered.AsMap(&c.mu.ranges).Get(id)
	if st == nil {
		st = &rangeState{id: id, since: now}
		ordered.AsMap(&c.mu.ranges).Set(id, st)
	}
	return st
}

func (c *Checker) noteNodesLocked(nodes []*locuspb.NodeInfo, now time.Duration) {
	if !c.mu.ticked {
		c.mu.ticked = true
		c.storeLocked(c.o.Store).restart = moment{now, true}
	}
	for _, n := range nodes {
		id := ids.StoreID(n.StoreId)
		st := c.storeLocked(id)
		if id != c.o.Store && st.started != 0 && n.Started != 0 && n.Started != st.started {
			st.restart = moment{now, true}
		}
		damaged := len(n.GetChecks().GetDamaged()) > 0
		if damaged && !st.damaged {
			c.suspectLocked(id, now)
		}
		st.started, st.damaged = cmp.Or(n.Started, st.started), damaged
		st.down = id != c.o.Store && (n.State == "suspect" || n.State == "dead")
	}
}

func (c *Checker) storeLocked(id ids.StoreID) *storeState {
	st := c.mu.stores[id]
	if st == nil {
		st = &storeState{}
		c.mu.stores[id] = st
	}
	return st
}

// suspectLocked makes all ranges with a replica on a store due, because a table that is lost has keys of many (rule O15).
func (c *Checker) suspectLocked(id ids.StoreID, now time.Duration) {
	if st := c.storeLocked(id); !st.damage.happened || now-st.damage.at >= c.delay(damageEpisode) {
		st.damage = moment{now, true}
	}
}

// urgency orders the ranges that are due. Higher ones are checked first.
type urgency int

const (
	notDue urgency = iota
	routine
	restarted  // a voter's store has restarted
	nearDamage // a voter's store has damage in another range
	markIsLost // the range has a damaged replica, and a voter's store has restarted
)

// mostDue bounds the ranges that are kept as due from one page to the next.
const mostDue = 256

// rankLocked adds a page to the ranges that are due. The most urgent one comes first, and of equally urgent ones that with
// the oldest verdict.
func (c *Checker) rankLocked(page []*rangeState, now time.Duration) {
	due := slices.DeleteFunc(append(c.mu.due, page...), func(st *rangeState) bool {
		st.urgency = c.urgencyLocked(st, now)
		return st.urgency == notDue
	})
	slices.SortFunc(due, func(a, b *rangeState) int {
		return cmp.Or(cmp.Compare(b.urgency, a.urgency), cmp.Compare(a.since, b.since), cmp.Compare(a.id, b.id))
	})
	due = slices.Compact(due)
	c.mu.due = due[:min(len(due), mostDue)]
}

func (c *Checker) urgencyLocked(st *rangeState, now time.Duration) urgency {
	if !st.Leaseholder || now < st.retryAt || !st.comparable() {
		return notDue
	}
	u, age := notDue, now-st.since
	if st.failures > 0 || age >= c.o.Period || st.result == locuspb.CheckResult_CHECK_RESULT_UNCHECKED && age >= c.delay(firstDelay) {
		u = routine
	}
	damaged := st.result == locuspb.CheckResult_CHECK_RESULT_DAMAGED
	for _, rep := range st.Descriptor.Replicas {
		switch store := c.mu.stores[rep.Store]; {
		case store == nil || rep.Role == topology.Learner:
		case store.down:
			return notDue // the others would read all their data for nothing
		case damaged && store.restart.voids(st.since):
			u = markIsLost
		case !damaged && store.damage.voids(st.since):
			u = max(u, nearDamage)
		case store.restart.voids(st.since) && now-store.restart.at >= c.delay(restartDelay):
			u = max(u, restarted)
		}
	}
	return u
}

// comparable says whether the range has more than one voter.
func (st *rangeState) comparable() bool {
	voters := 0
	for _, rep := range st.Descriptor.Replicas {
		if rep.Role != topology.Learner {
			voters++
		}
	}
	return voters > 1
}

// Check compares the replicas of a range now, beside any other check. It can begin only on the store of a replica, and
// confirm a difference only on that of the leaseholder, unless the range is being written to.
func (c *Checker) Check(id ids.RangeID, done func(*locuspb.CheckRangeResponse)) {
	began := c.o.Now()
	k := &check{o: &c.o, id: id}
	k.done = func(resp *locuspb.CheckRangeResponse) {
		c.ended(id, began, resp)
		done(resp)
	}
	k.begin()
}

// ended records the result of a check.
func (c *Checker) ended(id ids.RangeID, began time.Duration, resp *locuspb.CheckRangeResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.o.Now()
	c.mu.counts[resp.Result]++
	for _, rep := range resp.Replicas {
		if rep.Damaged {
			c.suspectLocked(ids.StoreID(rep.StoreId), now)
		}
	}
	st := c.rangeLocked(id, now)
	if resp.Result != locuspb.CheckResult_CHECK_RESULT_UNCHECKED {
		st.result = resp.Result
		st.since = began
		st.damaged = damagedOf(resp)
	}
	// A damaged replica that has not confirmed its mark may still serve.
	unmarked := slices.ContainsFunc(resp.Replicas, func(r *locuspb.CheckedReplica) bool { return r.Damaged && r.Failure != "" })
	if resp.Result == locuspb.CheckResult_CHECK_RESULT_EQUAL || resp.Result == locuspb.CheckResult_CHECK_RESULT_DAMAGED && !unmarked {
		st.failures, st.retryAt = 0, 0
		return
	}
	st.retryAt = now + c.delay(min(firstRetry<<min(st.failures, 16), lastRetry))
	st.failures++
}

// Told records the verdict of another node, which the replica on this store has been told. It ignores other requests.
//
// REQUIRES: the request is not from this Checker.
func (c *Checker) Told(req *locuspb.DigestRangeRequest) {
	if req.Kind != locuspb.DigestRangeRequest_VERDICT || req.Result == locuspb.CheckResult_CHECK_RESULT_UNCHECKED {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.o.Now()
	st := c.rangeLocked(ids.RangeID(req.RangeId), now)
	st.result = req.Result
	st.since = now
	st.damaged = req.Damaged
	st.failures, st.retryAt = 0, 0
	if req.Result != locuspb.CheckResult_CHECK_RESULT_EQUAL {
		// If the lease comes here, the range is checked once more: this node does not know that the marks were set.
		st.failures, st.retryAt = 1, now+c.delay(firstRetry)
	}
}

// maxUnclear bounds the ranges that State lists as unclear.
const maxUnclear = 256

// State returns what is known of the ranges that the store led at the last Tick. It leaves out Checks.damaged, which the
// store knows. A range with one voter counts as unchecked, but not for the age: no check could ever end that.
// Of a store with several pages it returns what the last round has found.
func (c *Checker) State() *locuspb.Checks {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.paged {
		return proto.CloneOf(c.mu.counted)
	}
	out := &locuspb.Checks{}
	count(out, ordered.AsMap(&c.mu.ranges).Values(), c.o.Now())
	return out
}

// count adds ranges, which are ordered by id, to a State.
func count(out *locuspb.Checks, ranges []*rangeState, now time.Duration) {
	for _, st := range ranges {
		if !st.Leaseholder {
			continue
		}
		if !st.comparable() {
			out.Unchecked++
			continue
		}
		switch st.result {
		case locuspb.CheckResult_CHECK_RESULT_EQUAL:
			out.Equal++
		case locuspb.CheckResult_CHECK_RESULT_UNCLEAR:
			out.Unclear = append(out.Unclear, uint64(st.id))
		case locuspb.CheckResult_CHECK_RESULT_UNCHECKED:
			out.Unchecked++
		}
		out.OldestMs = max(out.OldestMs, (now - st.since).Milliseconds())
	}
	out.Unclear = out.Unclear[:min(len(out.Unclear), maxUnclear)]
}

// Count returns the number of checks that have ended with a result.
func (c *Checker) Count(result locuspb.CheckResult) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.counts[result]
}
