// Package fairqueue schedules the slow function calls of a range.
//
// Commands of a range are evaluated one after another, so a call that computes for a long time delays every command
// behind it. Slow calls therefore wait in a queue of their own, which gives them a share of the sequencer's time:
//
//   - The calls of a caller are slow if they take SlowCall on average, or if one of them ended at its limit within the
//     last limitMemory. A caller without recorded calls counts as an average caller of the function.
//   - Slow calls are evaluated in rounds. A round takes SlowCall, or one call if that takes longer, and is a batch of
//     its own. If other commands arrive, they get as much time after a round as it took.
//   - The function that has used the least time goes first, and of its callers the one that has used the least. After
//     each call that took SlowCall, the choice of the caller alternates between this rule and the order of arrival, so
//     that no caller starves behind a stream of new ones.
//   - A function pauses after a call that ended at its limit: for as long as the call took, or for much longer if it
//     keeps happening. A call that waits for queueTimeout meanwhile is refused, and told the reason.
//
// Clients are promised no order of commands that are under way at the same time. A queued call is checked against its
// session, the range's bounds and its leaseholder when it is evaluated, as every command is.
//
// Slow calls get no thread of their own, because a call that runs outside the sequencer may have to be repeated.
// Callers choose that with optimistic mode.
package fairqueue

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore/internal/session"
)

const (
	// SlowCall is the average time at which calls count as slow. An ordinary call takes less than a tenth of it.
	SlowCall = time.Millisecond
	// endlessCall is the time at which a call counts as ended at its limit, whatever it returns. A function that is
	// compiled into a node can't be stopped, and may turn the end of its context into an error of its own.
	endlessCall = 500 * time.Millisecond
	// remembered is the number of calls that a caller's average covers. A busy machine delays one call in fifty, often
	// several in a row. If these made a function slow, its calls would wait for rounds, and each round is an entry to
	// replicate.
	remembered = 32
	// limitMemory is how long a caller's calls are slow after one that ended at its limit.
	limitMemory = 10 * time.Second
	// A function's calls that end at their limit may take one part in pauseFactor of all time, and tolerance on top of
	// it, before the function is slowed down by pauses of up to longestPause. With a factor of 32 they delay fewer than
	// one in a hundred of the requests that a busy client sends one after another, so that the 99th percentile of its
	// latency does not change. The tolerance is for calls that are slow only because the machine is busy, and leaves
	// time to find out which callers of the function compute little.
	pauseFactor  = 32
	tolerance    = time.Second
	longestPause = 5 * time.Second
	// queueTimeout is how long a call waits for a function that pauses. It is less than the time after which clients
	// send a command again.
	queueTimeout = time.Second
	// IdleGap is the time without other commands after which slow calls have the sequencer to themselves.
	IdleGap = 10 * time.Millisecond
	// maxCallers bounds the callers that are remembered for a function. If there are more, all are forgotten.
	maxCallers = 1024
	// maxCompared bounds the calls that are compared to find the next one.
	maxCompared = 256
)

// callerOf returns the client that sent a request, or a zero id if the request has no session.
func callerOf(req *locuspb.Request) (id session.ClientID) {
	copy(id[:], req.GetSession().GetId())
	return id
}

// callOf returns the call of a function or a procedure that a request has, or nil.
func callOf(req *locuspb.Request) *locuspb.CallRequest {
	return cmp.Or(message.Call(req), req.GetProcedure())
}

// Queue holds the slow calls of a sequencer; T is the sequencer's handle for a call. Only Len is safe for concurrent
// use. The caller supplies all times, from one monotonic clock.
//
// Invariant: a function is tracked for as long as it has queued calls, so every call leaves the queue exactly once,
// through Next, Expire or Clear.
type Queue[T any] struct {
	// functions are those with a queued call, or with a call that took SlowCall within the last limitMemory. Usually
	// there are none, and then the times of calls are not recorded.
	functions []*functionQueue[T]
	length    atomic.Int32 // calls in all queues
	bytes     int
	// resume is when the other commands have had as much time as the last round took.
	resume time.Duration
	// LastOther is when another command was last evaluated. The sequencer sets it; EndRound adds the time of rounds.
	LastOther time.Duration
	// served is the time that the function whose call was taken last had used before that call. A new function begins
	// with this value. If it began with 0, it would go before all others until it had caught up with them.
	served time.Duration
}

// functionQueue holds the slow calls of one function, in the order of their arrival.
type functionQueue[T any] struct {
	name    string
	calls   []call[T]
	load    load // of all callers
	callers map[session.ClientID]*load
	// resume is the end of the last pause.
	resume time.Duration
	// limited is the total time of calls that ended at their limit, minus the time that was allowed for such calls
	// until limitedAt, when the last of them ended.
	limited, limitedAt time.Duration
	// slowed: limited is above the tolerance.
	slowed bool
	// forget is when the function is forgotten, unless another call takes SlowCall before.
	forget time.Duration
	// oldestFirst: the next call is the one that has waited longest, not one of the caller who has used the least time.
	oldestFirst bool
}

type call[T any] struct {
	item   T
	caller session.ClientID
	bytes  int
	queued time.Duration
}

// load is the time that calls take.
type load struct {
	mean  time.Duration // moving average of the last calls
	used  time.Duration // total of all calls
	until time.Duration // the calls are slow until then, because one of them ended at its limit
}

func (l *load) slow(now time.Duration) bool { return l.mean >= SlowCall || now < l.until }

func (l *load) add(now, took time.Duration, limited bool) {
	l.used += took
	l.mean += (min(took, 4*SlowCall) - l.mean) / remembered
	if limited {
		l.until = now + limitMemory
	}
}

func (q *Queue[T]) function(name string) *functionQueue[T] {
	for _, f := range q.functions {
		if f.name == name {
			return f
		}
	}
	return nil
}

// Len returns the number of queued calls.
func (q *Queue[T]) Len() int { return int(q.length.Load()) }

// Bytes returns the total size of the queued calls.
func (q *Queue[T]) Bytes() int { return q.bytes }

// Idle reports whether no function is tracked as slow.
func (q *Queue[T]) Idle() bool { return len(q.functions) == 0 }

// IsSlow reports whether a request is a call that has to wait in the queue.
func (q *Queue[T]) IsSlow(req *locuspb.Request, now time.Duration) bool {
	call := callOf(req)
	if call == nil {
		return false
	}
	f := q.function(call.Function)
	return f != nil && cmp.Or(f.callers[callerOf(req)], &f.load).slow(now)
}

// Add queues a call for which IsSlow has returned true.
func (q *Queue[T]) Add(item T, req *locuspb.Request, bytes int, now time.Duration) {
	f := q.function(callOf(req).Function)
	invariant.Check(f != nil, "a call is queued for a function that is not tracked")
	f.calls = append(f.calls, call[T]{item, callerOf(req), bytes, now})
	q.bytes += bytes
	q.length.Add(1)
}

func (q *Queue[T]) remove(f *functionQueue[T], i int) T {
	c := f.calls[i]
	f.calls = slices.Delete(f.calls, i, i+1)
	q.bytes -= c.bytes
	q.length.Add(-1)
	return c.item
}

// NextRound returns when the next round may begin. REQUIRES: the queue is not empty.
func (q *Queue[T]) NextRound() time.Duration {
	first := time.Duration(1<<63 - 1)
	for _, f := range q.functions {
		if len(f.calls) > 0 {
			first = min(first, f.resume)
		}
	}
	return max(first, min(q.resume, q.LastOther+IdleGap))
}

// Next removes and returns the call to evaluate next. It returns the zero value if there is none, or if all functions
// with calls are paused.
func (q *Queue[T]) Next(now time.Duration) (item T) {
	var next *functionQueue[T]
	for _, f := range q.functions {
		if len(f.calls) > 0 && f.resume <= now && (next == nil || f.load.used < next.load.used) {
			next = f
		}
	}
	if next == nil {
		return item
	}
	q.served = next.load.used
	return q.remove(next, next.pick())
}

// EndRound is called after each round. The time that the round took doesn't count as time without other commands,
// because none could be evaluated meanwhile.
func (q *Queue[T]) EndRound(now, took time.Duration) {
	q.resume = now + took
	q.LastOther += took
}

// pick returns the index of the function's next call.
func (f *functionQueue[T]) pick() int {
	if f.oldestFirst {
		return 0
	}
	best, least := 0, time.Duration(1<<63-1)
	for i, c := range f.calls[:min(len(f.calls), maxCompared)] {
		used := time.Duration(0)
		if l := f.callers[c.caller]; l != nil {
			used = l.used
		}
		if used < least {
			best, least = i, used
		}
	}
	return best
}

// Evaluated records the time that a call took. limited: the call ended at its limit. The result is true if the function
// is slowed down from this call on, and was not before.
func (q *Queue[T]) Evaluated(req *locuspb.Request, now, took time.Duration, limited bool) (slowed bool) {
	limited = limited || took >= endlessCall
	f := q.function(callOf(req).GetFunction())
	if f == nil {
		if took < SlowCall && !limited {
			return false
		}
		f = &functionQueue[T]{name: callOf(req).GetFunction(), callers: make(map[session.ClientID]*load), load: load{used: q.served}}
		q.functions = append(q.functions, f)
	}
	l, before := f.caller(callerOf(req), now, took), f.slowed
	if limited {
		f.resume = now + f.pause(now, took)
	}
	if took >= SlowCall || limited {
		f.forget = now + limitMemory
		f.oldestFirst = !f.oldestFirst
	}
	f.load.add(now, took, limited)
	l.add(now, took, limited)
	return f.slowed && !before
}

// pause returns how long the function pauses after a call that ended at its limit.
func (f *functionQueue[T]) pause(now, took time.Duration) time.Duration {
	f.limited = max(0, f.limited-(now-f.limitedAt)/pauseFactor) + took
	f.limited = min(f.limited, tolerance+took) // what exceeds longestPause is not carried over to later pauses
	f.limitedAt = now
	f.slowed = f.limited > tolerance
	return max(took, min(pauseFactor*(f.limited-tolerance), longestPause))
}

// caller returns the load of a caller. took is the time of the caller's call that has just ended: if the function is
// slow, the first call of a new caller decides whether the caller is slow, too.
func (f *functionQueue[T]) caller(id session.ClientID, now, took time.Duration) *load {
	l := f.callers[id]
	if l == nil {
		if len(f.callers) >= maxCallers {
			clear(f.callers)
		}
		l = &load{}
		if f.load.slow(now) {
			l.mean = min(took, 4*SlowCall)
		}
		f.callers[id] = l
	}
	return l
}

// Expire refuses calls that have waited for queueTimeout for a function that pauses, and forgets functions that are no
// longer slow.
func (q *Queue[T]) Expire(now time.Duration, refuse func(item T, function string)) {
	for _, f := range q.functions {
		for now < f.resume && len(f.calls) > 0 && now-f.calls[0].queued >= queueTimeout {
			refuse(q.remove(f, 0), f.name)
		}
	}
	q.functions = slices.DeleteFunc(q.functions, func(f *functionQueue[T]) bool { return len(f.calls) == 0 && now >= f.forget })
}

// Clear removes and returns all calls.
func (q *Queue[T]) Clear() (calls []T) {
	for _, f := range q.functions {
		for _, c := range f.calls {
			calls = append(calls, c.item)
		}
		f.calls = nil
	}
	q.bytes = 0
	q.length.Store(0)
	return calls
}
