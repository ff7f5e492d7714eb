package clientcore

import "time"

// The number of unanswered requests shows that a store is slow only while many requests wait for it. A client with few
// callers would send it a third of its gets. So LeastOutstanding also measures how long each store takes for the gets that
// any replica may answer. Other requests are not measured: their time depends on what they ask for.

const (
	// A store counts as slower than another if it takes more than slowFactor times as long, plus slowMargin. Smaller
	// differences are mostly noise, and following them would put all load on one store.
	slowFactor = 2
	slowMargin = time.Millisecond
	// A store that was not asked for probeFactor times its latency, or for maxProbeInterval, is treated like the others
	// until it gets one request. So a single caller spends about 2% of its time on noticing that a slow store has recovered.
	probeFactor      = 50
	maxProbeInterval = 10 * time.Second
	// smoothing: a new measurement moves the average by one part in smoothing.
	smoothing = 4
)

// If a request that several nodes could serve takes longer than SlowAnswer, the client asks for the list of nodes, at most once
// in AskNodesEvery. It chooses those that the list calls slow last, for AvoidSlowFor.
const (
	SlowAnswer    = 100 * time.Millisecond
	AskNodesEvery = 5 * time.Second
	AvoidSlowFor  = time.Minute
)

// latency is a moving average of the time that a store takes for a get.
type latency struct {
	average    time.Duration // 0: not measured
	askedAt    Instant       // when the last get was sent
	answeredAt Instant
}

// outdated says whether a time is too long ago to rely on the average.
func (l *latency) outdated(then, now Instant) bool {
	return now-then >= min(probeFactor*l.average, maxProbeInterval)
}

// measure records the answer to a get.
func (l *latency) measure(sentAt, now Instant) {
	took := now - sentAt
	if l.outdated(l.answeredAt, now) {
		l.average = took
	} else {
		l.average += (took - l.average) / smoothing
	}
	l.answeredAt = now
}

// slower says whether a store is known to be much slower than another.
func (l *latency) slower(than *latency, now Instant) bool {
	return l.average > slowFactor*than.average+slowMargin && !l.outdated(l.askedAt, now)
}

// quicker chooses one of two stores for a get. If one is much slower, it takes the one that would need less time for its
// unanswered requests and this one.
func quicker(now Instant, a, b *store) *store {
	s := lessBusy(a, b)
	if a.latency.slower(&b.latency, now) || b.latency.slower(&a.latency, now) {
		s = a
		if b.backlog() < a.backlog() {
			s = b
		}
	}
	s.latency.askedAt = now
	return s
}

// backlog estimates the time for a store's unanswered requests and one more, in seconds for each unit of its weight. A
// store that was not measured yet counts as quick, but not as infinitely quick.
func (s *store) backlog() float64 {
	each := s.latency.average
	if each == 0 {
		each = slowMargin
	}
	return float64(s.outstanding+1) * each.Seconds() / float64(s.weight)
}
