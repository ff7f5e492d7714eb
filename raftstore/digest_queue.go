package raftstore

import (
	"sync"
	"time"

	"github.com/locuskv/locus/api"
)

// All digests of a store together take less than a tenth of a core, however many nodes ask for one. They take their
// steps in turns, one at a time, and each step is followed by a pause.

const (
	// digestPause is the length of the pause after a step, as a multiple of the time that the step took. It leaves some of
	// the tenth for the requests themselves.
	digestPause = 11
	// slowestDigestStep bounds the time that counts for the pause. A step that takes longer has waited for the disk or for a
	// processor.
	slowestDigestStep = 20 * time.Millisecond
	// digestTimeout is how long a request waits until its timestamp is closed here.
	digestTimeout = 10 * time.Second
	// maxDigests bounds the requests that wait or are being answered. Further ones are refused.
	maxDigests = 32
)

var errDigestCanceled = &api.RetryError{Reason: "the digest was canceled"}

// digests has the requests for digests that a store is answering.
type digests struct {
	mu struct {
		sync.Mutex
		count   int          // of all requests that are not answered
		waiting []*digesting // for their timestamps
		ready   []*digesting // for their next steps, in order
		busy    bool         // a step is queued or runs
		// notBefore is the end of the pause, on the store's monotonic clock.
		notBefore time.Duration
	}
}

// addDigest begins to answer a request, or refuses it.
func (s *Store) addDigest(d *digesting) {
	q := &s.digests
	q.mu.Lock()
	full := q.mu.count >= maxDigests
	if !full {
		q.mu.count++
	}
	q.mu.Unlock()
	if full {
		d.finish(&api.OverloadedError{What: "the replica check queue", RetryAfter: time.Second})
		return
	}
	s.exec.Go(QueueRead, func() { s.openDigest(d) })
}

// openDigest fixes the read point of a request and queues its first step, or lets it wait for the next tick.
func (s *Store) openDigest(d *digesting) {
	if s.stopped() {
		s.finishDigest(d, errStopping)
		return
	}
	opened, err := d.open()
	switch {
	case err != nil:
		s.finishDigest(d, err)
		return
	case !opened && (d.canceled.Load() || s.opts.Monotonic() >= d.deadline):
		s.finishDigest(d, &api.RetryError{Reason: "the replica has not caught up in " + digestTimeout.String()})
		return
	}
	q := &s.digests
	q.mu.Lock()
	if opened {
		q.mu.ready = append(q.mu.ready, d)
	} else {
		q.mu.waiting = append(q.mu.waiting, d)
	}
	q.mu.Unlock()
	s.scheduleDigest()
}

// tickDigests tries again to open the requests that wait. It also ends a pause, for an Executor that has no Timer.
func (s *Store) tickDigests() {
	q := &s.digests
	q.mu.Lock()
	waiting := q.mu.waiting
	q.mu.waiting = nil
	q.mu.Unlock()
	for _, d := range waiting {
		s.exec.Go(QueueRead, func() { s.openDigest(d) })
	}
	s.scheduleDigest()
}

// scheduleDigest queues the next step, if there is one and the pause is over.
func (s *Store) scheduleDigest() {
	q := &s.digests
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mu.busy || len(q.mu.ready) == 0 || s.opts.Monotonic() < q.mu.notBefore {
		return
	}
	d := q.mu.ready[0]
	q.mu.ready[0] = nil
	q.mu.ready = q.mu.ready[1:]
	q.mu.busy = true
	s.exec.Go(QueueDisk, func() { s.stepDigest(d) })
}

// stepDigest takes one step of a request, and begins the pause after it.
func (s *Store) stepDigest(d *digesting) {
	timer := s.timer()
	began := timer.Elapsed()
	var complete bool
	var err error
	switch {
	case s.stopped():
		err = errStopping
	case d.canceled.Load():
		err = errDigestCanceled
	default:
		if complete, err = d.step(); err != nil {
			s.fatal(err)
		}
	}
	pause := digestPause * min(timer.Elapsed()-began, slowestDigestStep)
	ended := complete || err != nil
	q := &s.digests
	q.mu.Lock()
	q.mu.busy, q.mu.notBefore = false, s.opts.Monotonic()+pause
	if !ended {
		q.mu.ready = append(q.mu.ready, d)
	}
	q.mu.Unlock()
	if ended {
		s.finishDigest(d, err)
	}
	if pause == 0 {
		s.scheduleDigest()
		return
	}
	timer.After(pause, s.scheduleDigest)
}

func (s *Store) finishDigest(d *digesting, err error) {
	s.digests.mu.Lock()
	s.digests.mu.count--
	s.digests.mu.Unlock()
	d.finish(err)
}
