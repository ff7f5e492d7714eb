package demo

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/mailbox"
	"github.com/locuskv/locus/internal/base/retry"
)

// writeEvery is the time between two writes of a writer: short enough to measure a pause to a few milliseconds, and long
// enough to leave the machine to the job that runs at the same time.
const writeEvery = 5 * time.Millisecond

// prober runs writers that each make one write after another, and measures how long each went without an acknowledged
// write.
type prober struct {
	put    func(ctx context.Context, writer int) error
	cancel context.CancelFunc
	done   sync.WaitGroup
	wake   chan struct{} // signalled when a write was acknowledged or failed

	mu struct {
		sync.Mutex
		writers []writer
		err     error
	}
}

// writer holds the measurements of one writer.
type writer struct {
	acks    int64
	last    time.Time     // time of the last acknowledgement
	longest time.Duration // longest time between two acknowledgements
}

// startProber starts n writers. The caller must call stop.
func startProber(ctx context.Context, n int, put func(context.Context, int) error) *prober {
	ctx, cancel := context.WithCancel(ctx)
	w := &prober{put: put, cancel: cancel, wake: make(chan struct{}, 1)}
	w.mu.writers = make([]writer, n)
	for i := range n {
		w.done.Go(func() { w.write(ctx, i) })
	}
	return w
}

func (w *prober) write(ctx context.Context, i int) {
	for range retry.Pace(ctx, writeEvery) {
		err := recoverPanic(func() error { return w.put(ctx, i) })
		if ctx.Err() != nil || w.note(i, err) {
			return
		}
	}
}

// note records the result of a write, and returns whether the writer must end.
func (w *prober) note(i int, err error) bool {
	now := time.Now()
	w.mu.Lock()
	if err != nil {
		w.mu.err = errors.Join(w.mu.err, fmt.Errorf("a write failed: %w", err))
	} else {
		s := &w.mu.writers[i]
		s.acks++
		if s.acks > 1 {
			s.longest = max(s.longest, now.Sub(s.last))
		}
		s.last = now
	}
	w.mu.Unlock()
	mailbox.Signal(w.wake)
	return err != nil
}

// awaitAcks waits until every writer has completed a write that began after the call: two
// acknowledgements, because the first may belong to a write that began before.
func (w *prober) awaitAcks(ctx context.Context) error {
	begun := w.counts()
	for {
		all := true
		now := w.counts()
		for i := range now {
			all = all && now[i] >= begun[i]+2
		}
		if err := w.err(); err != nil || all {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.wake:
		}
	}
}

func (w *prober) counts() []int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return lists.Map(w.mu.writers, func(s writer) int64 { return s.acks })
}

func (w *prober) err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.err
}

// stop ends the writers and waits for them. It may be called more than once.
func (w *prober) stop() {
	w.cancel()
	w.done.Wait()
}

// longest returns the longest pause among the writers that pick selects, and the number of acknowledged writes of all
// writers.
func (w *prober) longest(pick func(i int) bool) (pause time.Duration, acks int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, s := range w.mu.writers {
		acks += s.acks
		if pick(i) {
			pause = max(pause, s.longest)
		}
	}
	return pause, acks
}
