//go:build !wasip1

package queue

import (
	"context"
	"errors"
	"time"

	"github.com/locuskv/locus/client"
)

// waiters are the calls of Claim that have found no job. They take turns: only the first one waits for the watch and
// the timer, and when it has a job, the next one tries. So a new job wakes one worker, and many jobs wake them all.
type waiters struct {
	ks   *client.Keyspace
	span client.Span

	closed <-chan struct{}
	stop   context.CancelFunc
	turn   chan struct{} // full while somebody has the turn
	watch  *watch        // guarded by turn; nil until somebody waits, and after it has failed
}

// maxUnheard is the number of puts after which a watch ends if nobody waits, so that busy workers cost producers nothing.
const maxUnheard = 256

// watch reports the puts in a span.
type watch struct {
	cancel context.CancelFunc
	wake   chan struct{} // holds one signal; closed when the watch has ended
	begun  chan struct{} // closed when later puts will be reported
	err    error         // why it ended
}

func newWaiters(ks *client.Keyspace, span client.Span) *waiters {
	life, stop := context.WithCancel(context.Background())
	return &waiters{ks: ks, span: span, closed: life.Done(), stop: stop, turn: make(chan struct{}, 1)}
}

// wait calls claim whenever it may succeed, until it does.
func (w *waiters) wait(ctx context.Context, claim func(context.Context) (*Job, time.Duration, error)) (*Job, error) {
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	for !w.isClosed() {
		// The watch must have begun before the claim, or a job that is enqueued between them would wake nobody.
		var begun <-chan struct{}
		var due <-chan time.Time
		if w.watch == nil {
			w.watch = startWatch(w.ks, w.span)
		}
		select {
		case <-w.watch.begun:
			job, wait, err := claim(ctx)
			if job != nil || err != nil {
				return job, err
			}
			due = time.After(wait)
		default:
			begun = w.watch.begun
		}
		select {
		case <-begun:
		case <-due:
		case <-w.closed:
		case <-ctx.Done():
			return nil, ctx.Err()
		case _, running := <-w.watch.wake:
			if running {
				continue
			}
			ended := w.watch
			w.watch = nil
			if !ended.lostItsPlace() {
				return nil, ended.err
			}
		}
	}
	return nil, ErrClosed
}

func (w *waiters) isClosed() bool { return isClosed(w.closed) }

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

func (w *waiters) close() {
	w.stop()
	w.turn <- struct{}{}
	defer func() { <-w.turn }()
	if w.watch != nil {
		w.watch.cancel()
		for range w.watch.wake { // until its goroutine has ended
		}
		w.watch = nil
	}
}

func startWatch(ks *client.Keyspace, span client.Span) *watch {
	ctx, cancel := context.WithCancel(context.Background())
	w := &watch{cancel: cancel, wake: make(chan struct{}, 1), begun: make(chan struct{})}
	go func() {
		defer close(w.wake)
		defer cancel()
		w.err = w.run(ctx, ks, span)
	}()
	return w
}

// lostItsPlace reports whether a watch has ended only because it fell behind, was not needed, was ended by somebody, or its
// keyspace is gone. A new watch then begins in the keyspace that has the name, or fails if there is none. Otherwise, ending
// the watch that all workers share would stop just one of them.
func (w *watch) lostItsPlace() bool {
	return errors.As(w.err, new(*client.TimestampUnavailableError)) || errors.As(w.err, new(*client.EndedError)) ||
		w.err == nil || isClosed(w.begun) && isMissing(w.err)
}

func (w *watch) run(ctx context.Context, ks *client.Keyspace, span client.Span) error {
	watcher, err := ks.Watch(ctx, span, client.NoExpiries())
	if err != nil {
		return err
	}
	defer watcher.Close()
	close(w.begun)
	unheard := 0
	for change, err := range watcher.Changes() {
		if err != nil {
			return err
		}
		if change.Kind == client.Put {
			select {
			case w.wake <- struct{}{}:
				unheard = 0
			default:
				unheard++
				if unheard == maxUnheard {
					return nil
				}
			}
		}
	}
	return ErrClosed
}
