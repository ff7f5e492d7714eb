package raftstore

import (
	"encoding/binary"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// A request for a task that has not run yet may park at the leaseholder (rule Q5). A request that is woken is an
// ordinary linearizable read, so waking too often does no harm. Parked requests don't keep a range from quiescing.

const (
	// MaxTaskWaiters bounds the requests that are parked in a store. Further ones are answered at once.
	MaxTaskWaiters = 24 << 10
	// cutOffAfter is the silence after which a store counts as unreachable. Several probes go unanswered in it.
	cutOffAfter = 3 * time.Second
)

// taskWaiter is a parked request. Whoever removes it from taskWaiters answers it.
type taskWaiter struct {
	r     *Replica
	req   *locuspb.Request
	reply func(*locuspb.Response)
	until time.Duration // on the store's monotonic clock
	place string
}

// taskWaiters has the parked requests of a store.
type taskWaiters struct {
	count atomic.Int32 // of parked, so that an entry costs one load while nobody waits
	mu    sync.Mutex
	// parked is ordered by range, task and number.
	parked ordered.Map[string, *taskWaiter]
	number uint64
}

// waitersOfRange and waitersOfTask return prefixes of places in taskWaiters.parked.
func waitersOfRange(id ids.RangeID) []byte { return binary.BigEndian.AppendUint64(nil, uint64(id)) }

func waitersOfTask(id ids.RangeID, recordKey []byte) []byte {
	return entry.AppendBytes(waitersOfRange(id), recordKey)
}

// park adds a request, unless there is no room.
func (t *taskWaiters) park(w *taskWaiter) bool {
	task := w.req.GetTask()
	prefix := waitersOfTask(w.r.id, keyrecord.EncodeKey(keyrecord.Task, task.Key, task.Id))
	t.mu.Lock()
	defer t.mu.Unlock()
	if ordered.AsMap(&t.parked).Len() >= MaxTaskWaiters {
		return false
	}
	t.number++
	w.place = string(binary.BigEndian.AppendUint64(prefix, t.number))
	ordered.AsMap(&t.parked).Set(w.place, w)
	t.count.Add(1)
	return true
}

// take removes and returns the requests whose places have a prefix. If due is not nil, it takes only those for which due
// returns true.
func (t *taskWaiters) take(prefix string, due func(*taskWaiter) bool) (out []*taskWaiter) {
	if t.count.Load() == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	ordered.AsMap(&t.parked).Ascend(prefix, func(place string, w *taskWaiter) bool {
		if !strings.HasPrefix(place, prefix) {
			return false
		}
		if due == nil || due(w) {
			out = append(out, w)
		}
		return true
	})
	for _, w := range out {
		ordered.AsMap(&t.parked).Delete(w.place)
	}
	if count, parked := t.count.Add(-int32(len(out))), ordered.AsMap(&t.parked).Len(); int(count) != parked {
		invariant.Fail("Q5: %d requests are parked, but %d are counted", parked, count)
	}
	return out
}

// awaitTask answers a GET that may wait.
//
// Rule Q5: A request that waits for a task always returns.
// The leaseholder registers the waiting request before it reads the task. It responds when an entry changes the task,
// or after at most 30 seconds. It also responds if it loses leadership, the range splits, the store stops, or it has
// not heard from a majority of the range's stores for three seconds (tickWaiters).
//
// Without it: the task runs between the read and the registration, and the wakeup is lost. Or a quiesced leader is
// partitioned and never steps down, so its waiters never learn that its successor ran the task.
//
// Tests: TestQ5WaitersHaveNoDeadEnds, TestQ5AQuiescedLeaderThatIsCutOff.
func (r *Replica) awaitTask(req *locuspb.Request, reply func(*locuspb.Response)) {
	s := r.store
	w := &taskWaiter{r: r, req: req, reply: reply, until: s.opts.Monotonic() + waitOf(req)}
	if !s.waiters.park(w) {
		r.showTasks(req, reply)
		return
	}
	if s.stopped() { // since Do has looked
		s.refuseWaiters()
		return
	}
	r.showTasks(req, func(resp *locuspb.Response) {
		found := resp.GetTask().GetTasks()
		waits := len(found) > 0 && found[0].State == locuspb.Task_WAITING
		if !waits && len(s.waiters.take(w.place, nil)) > 0 {
			reply(resp)
		}
	})
}

// TaskWaiters returns the number of requests that are parked until a task changes.
func (s *Store) TaskWaiters() int { return int(s.waiters.count.Load()) }

// waitOf returns how long a request may be parked. Its answer has to arrive before the client gives up.
func waitOf(req *locuspb.Request) time.Duration {
	ms := message.Wait(req).Milliseconds()
	if req.TimeoutMs > 0 {
		ms = min(ms, req.TimeoutMs-req.TimeoutMs/10)
	}
	return time.Duration(ms) * time.Millisecond
}

// answerWaiters answers requests that were parked.
func (s *Store) answerWaiters(woken []*taskWaiter) {
	if len(woken) == 0 {
		return
	}
	s.exec.Go(QueueRead, func() {
		for _, w := range woken {
			w.r.showTasks(w.req, w.reply)
		}
	})
}

// wakeTaskWaiters wakes those who wait for the tasks that an entry has written. REQUIRES: its effects are visible.
func (r *Replica) wakeTaskWaiters(writes []entry.RecordWrite) {
	s := r.store
	if len(writes) == 0 || s.waiters.count.Load() == 0 {
		return
	}
	var woken []*taskWaiter
	for _, w := range writes {
		if keyrecord.Kind(w.Key[0]) == keyrecord.Task {
			woken = append(woken, s.waiters.take(string(waitersOfTask(r.id, w.Key)), nil)...)
		}
	}
	s.answerWaiters(woken)
}

// wakeAllWaiters wakes those who wait in this range, after it has lost its lead or a part of its keys.
func (r *Replica) wakeAllWaiters() {
	r.store.answerWaiters(r.store.waiters.take(string(waitersOfRange(r.id)), nil))
}

// tickWaiters wakes the requests whose time is over, and those in ranges that are cut off: a leader that has quiesced does
// not notice that it was replaced. The read makes it ask its followers.
func (s *Store) tickWaiters() {
	if s.waiters.count.Load() == 0 {
		return
	}
	now := s.opts.Monotonic()
	var ranges []*Replica
	s.answerWaiters(s.waiters.take("", func(w *taskWaiter) bool {
		if len(ranges) == 0 || ranges[len(ranges)-1] != w.r {
			ranges = append(ranges, w.r)
		}
		return w.until <= now
	}))
	for _, r := range ranges {
		if !r.hearsMajority(now - cutOffAfter) {
			r.wakeAllWaiters()
		}
	}
}

// hearsMajority reports whether the stores of a majority of the voters, this one included, were present since a time.
func (r *Replica) hearsMajority(since time.Duration) bool {
	desc := r.snapshot().desc
	if desc == nil {
		return false
	}
	voters, heard := desc.Voters(), 0
	for _, v := range voters {
		if v.ID == r.self || !r.store.liveness.Missing(v.Store, since) {
			heard++
		}
	}
	return heard > len(voters)/2
}

// refuseWaiters answers all parked requests of a store that has stopped.
func (s *Store) refuseWaiters() {
	s.feeds.Refuse()
	s.wakeLockWaiters(nil)
	for _, w := range s.waiters.take("", nil) {
		w.reply(&locuspb.Response{Error: api.ToProto(errStopping)})
	}
}
