package raftstore

import (
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// appendTask is one group's part of a frame of the log, and what to do once the frame is durable.
type appendTask struct {
	r         *Replica // nil for the store's own records
	write     raftlog.Write
	snapshot  *raftpb.Snapshot
	responses []*raftpb.Message
	// extra has writes of other groups, and records of the store, that go into the same frame.
	extra raftlog.Batch
	// durable is called after the sync, before the responses are delivered.
	durable func()
	// sync asks for an fsync even if there are no responses and no durable.
	sync bool
}

// logWriter is the only writer of the store's log. Everything that the groups append while an fsync runs becomes the
// next frame, so that one fsync serves them all.
//
// Rule I9: Acknowledged writes are durable.
// A write is acknowledged only after a quorum has synced it to disk.
//
// The log writer therefore delivers no response to Raft before the frame that it refers to is durable.
//
// Without it: two of three replicas confirm an entry and lose power before they sync it. They elect a leader that lacks
// the acknowledged write.
//
// Tests: TestI9NothingIsAnsweredBeforeTheSync; the simulation.
type logWriter struct {
	s       *Store
	queue   Queue
	writing func() // write, as a value that is allocated once
	// began is Options.Stopwatch at the beginning of the frame that is being written.
	began time.Duration
	gap   entryGap

	mu struct {
		sync.Mutex
		pending   []*appendTask
		scheduled bool
		since     time.Duration // Options.Stopwatch when the first pending task came
	}
}

func newLogWriter(s *Store) *logWriter {
	w := &logWriter{s: s, queue: s.exec.NewQueue(QueueLog)}
	w.writing = w.write
	return w
}

func (w *logWriter) append(t *appendTask) {
	w.mu.Lock()
	if w.mu.pending = append(w.mu.pending, t); len(w.mu.pending) == 1 {
		w.mu.since = w.s.opts.Stopwatch()
	}
	if !w.mu.scheduled {
		w.mu.scheduled = true
		w.queue.Post(w.writing)
	}
	w.mu.Unlock()
}

// write appends one frame with all pending tasks.
func (w *logWriter) write() {
	w.mu.Lock()
	invariant.Check(w.mu.scheduled && len(w.mu.pending) > 0, "two frames of the log are written at a time (I9)")
	tasks, since := w.mu.pending, w.mu.since
	w.mu.pending = nil
	w.mu.Unlock()
	if w.s.stopped() {
		return
	}
	b := raftlog.Batch{Groups: make([]raftlog.Write, 0, len(tasks))}
	sync := false
	for _, t := range tasks {
		if t.r != nil {
			b.Groups = append(b.Groups, t.write)
		}
		b.Groups = append(b.Groups, t.extra.Groups...)
		b.Store = append(b.Store, t.extra.Store...)
		sync = sync || t.sync || t.durable != nil || len(t.responses) > 0
	}
	w.began = w.s.opts.Stopwatch()
	if err := w.s.log.Append(&b); err != nil {
		w.s.fatal(err)
		return
	}
	w.s.metrics.append(len(tasks))
	w.queue.Post(func() { w.sync(tasks, since, sync) })
}

// sync makes the frame durable and delivers the responses of its tasks. Crash: a frame that is not synced may be lost
// as a whole. No other replica and no client has been told of it.
func (w *logWriter) sync(tasks []*appendTask, since time.Duration, needed bool) {
	if w.s.stopped() {
		return
	}
	if needed {
		if err := w.s.log.Sync(); err != nil {
			w.s.fatal(err)
			return
		}
		now := w.s.opts.Stopwatch()
		w.s.metrics.appending.Observe(now - w.began)
		w.gap.observe(len(tasks), now-since)
	}
	if len(tasks) == 1 && !w.waits() {
		beginTurn(w.s.exec, w.queue) // it sends the responses, and applies what they commit
	}
	for _, t := range tasks {
		invariant.Check(needed || t.durable == nil && len(t.responses) == 0,
			"a frame is reported as durable without a sync (I9)")
		if t.durable != nil {
			t.durable()
		}
		if t.r != nil {
			t.r.deliver(t.responses, len(tasks) == 1 && !w.waits())
		}
	}
	w.mu.Lock()
	w.mu.scheduled = len(w.mu.pending) > 0
	if w.mu.scheduled {
		w.queue.Post(w.writing)
	}
	w.mu.Unlock()
}

// waits reports whether there is something to write.
func (w *logWriter) waits() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.mu.pending) > 0
}

// run calls f on the log writer's queue.
func (w *logWriter) run(f func()) { w.queue.Post(f) }

// maintain is run for work on the log: it is skipped once the store has stopped, and its error stops the store. Appends
// wait for f, so it must be short.
func (w *logWriter) maintain(f func() error) {
	w.run(func() {
		if w.s.stopped() {
			return
		}
		if err := f(); err != nil {
			w.s.fatal(err)
		}
	})
}
