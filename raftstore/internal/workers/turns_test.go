package workers

import (
	"bytes"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/turn"
)

// inTurn reports whether a turn has called the caller.
func inTurn() bool { return bytes.Contains(debug.Stack(), []byte("turn.Turn.Finish")) }

// handle runs an event in a turn, if one can begin.
func handle(turns *turn.Turns, event func()) {
	u := turns.Begin()
	event()
	u.Finish(func() {})
}

// A queue passes between turns, workers and Hand. Some steps are slow, so that their turns are taken over.
func TestAQueueKeepsItsOrderAcrossTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues, steps = 4, 300
		turns := turn.New()
		g := Start(2, turns)
		defer g.Close()
		var posters sync.WaitGroup
		var byTurns, byOthers atomic.Int32
		var got [queues][]int // each is written by the steps of one queue only, without a lock
		for i := range queues {
			q := g.NewQueue()
			posters.Go(func() {
				for n := range steps {
					step := func() {
						if inTurn() {
							byTurns.Add(1)
						} else {
							byOthers.Add(1)
						}
						if n%50 == i {
							time.Sleep(2 * turn.Limit)
						}
						got[i] = append(got[i], n)
					}
					if n%7 == 6 {
						q.Hand(step)
					} else {
						go handle(turns, func() {}) // it may get the step, too
						handle(turns, func() { q.Post(step) })
					}
					time.Sleep(time.Duration(n%3) * time.Millisecond)
				}
			})
		}
		posters.Wait()
		time.Sleep(time.Second)
		synctest.Wait()

		for i, order := range got {
			require.Len(t, order, steps, "queue %d", i)
			require.True(t, slices.IsSorted(order), "queue %d: %v", i, order)
		}
		require.NotZero(t, byTurns.Load())
		require.NotZero(t, byOthers.Load())
		require.Zero(t, turns.Working.Load())
	})
}

// This also bounds the goroutines that are stuck in turns: while one is, no other turn begins.
func TestNoTurnBeginsWhileAStepRuns(t *testing.T) {
	for name, start := range map[string]func(*turn.Turns, *Queue, func()){
		"on a worker": func(_ *turn.Turns, q *Queue, step func()) { q.Post(step) },
		"handed":      func(_ *turn.Turns, q *Queue, step func()) { q.Hand(step) },
		"taken over":  func(turns *turn.Turns, q *Queue, step func()) { handle(turns, func() { q.Post(step) }) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				turns, release := turn.New(), make(chan struct{})
				g := Start(1, turns)
				defer g.Close()
				go start(turns, g.NewQueue(), func() { <-release })
				time.Sleep(time.Second)
				assert.Zero(t, turns.Begin())

				close(release)
				synctest.Wait()
				assert.NotZero(t, turns.Begin())
			})
		})
	}
}

func TestAStepEscapesToAWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := turn.New()
		g := Start(1, turns)
		defer g.Close()
		q := g.NewQueue()
		type attempt struct{ inTurn, escaped bool }
		var attempts []attempt
		var step func()
		step = func() {
			escaped := q.Escape()
			attempts = append(attempts, attempt{inTurn(), escaped})
			if escaped && len(attempts) < 10 {
				q.Post(step)
			}
		}

		for range 2 { // after the escape, the queue takes part in turns again
			attempts = nil
			handle(turns, func() { q.Post(step) })
			synctest.Wait()
			require.Equal(t, []attempt{{true, true}, {false, false}}, attempts)
		}
	})
}

// The log writer begins a turn after a sync. If that turn stalls in the engine, the log must get its only worker back.
func TestAWorkersTurnIsTakenOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, release := turn.New(), make(chan struct{})
		logs, appliers := Start(1, nil), Start(1, turns)
		defer appliers.Close()
		defer close(release)
		log, apply := logs.NewQueue(), appliers.NewQueue()

		var stalledInTurn atomic.Bool
		var appended atomic.Int32
		log.Post(func() {
			log.BeginTurn(turns)
			apply.Post(func() {
				stalledInTurn.Store(inTurn())
				<-release
			})
			log.Post(func() { appended.Add(1) })
		})
		synctest.Wait()
		assert.True(t, stalledInTurn.Load())
		assert.Zero(t, appended.Load())
		time.Sleep(turn.Limit)
		synctest.Wait()
		require.EqualValues(t, 1, appended.Load())

		// The goroutine that was taken over must not become a second worker.
		release <- struct{}{}
		logs.NewQueue().Post(func() { time.Sleep(time.Second) })
		log.Post(func() { appended.Add(1) })
		synctest.Wait()
		assert.EqualValues(t, 1, appended.Load())
		logs.Close()
	})
}

// The owner of a group closes the engine after Close, so no turn may run a step by then.
func TestCloseWaitsForATurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, release := turn.New(), make(chan struct{})
		g := Start(1, turns)
		go handle(turns, func() { g.NewQueue().Post(func() { <-release }) })
		synctest.Wait()
		var closed atomic.Bool
		go func() {
			g.Close()
			closed.Store(true)
		}()
		time.Sleep(time.Second)
		assert.False(t, closed.Load())

		close(release)
		synctest.Wait()
		assert.True(t, closed.Load())
	})
}

func TestATurnRunsNoStepAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := turn.New()
		g := Start(1, turns)
		handle(turns, func() {
			g.NewQueue().Post(func() { t.Error("a step of a closed group has run") })
			g.Close()
		})
	})
}
