package turn

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// probe is a step that counts the calls of its methods.
type probe struct {
	work       func() // may be nil
	ran, woken atomic.Int32
}

func (p *probe) Run() {
	p.ran.Add(1)
	if p.work != nil {
		p.work()
	}
}

func (p *probe) Wake() { p.woken.Add(1) }

// calls are the counts of a probe.
type calls struct{ ran, woken int32 }

func (p *probe) calls() calls { return calls{p.ran.Load(), p.woken.Load()} }

func noSpare(t *testing.T) func() { return func() { t.Error("a spare has started") } }

func sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestATurnRunsItsStepsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := New()
		var order []string
		step := func(name string) *probe { return &probe{work: func() { order = append(order, name) }} }

		u := turns.Begin()
		turns.Defer(&probe{work: func() { turns.Defer(step("deferred by a step")) }})
		turns.Defer(step("first"))
		turns.Defer(step("second"))
		require.Empty(t, order, "Defer runs nothing")
		require.True(t, u.Finish(noSpare(t)))
		require.Equal(t, []string{"first", "second", "deferred by a step"}, order)

		late := new(probe)
		turns.Defer(late)
		sleep(2 * Limit) // the alarm finds no turn
		require.Equal(t, calls{woken: 1}, late.calls())
	})
}

func TestASlowStepIsTakenOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns, release := New(), make(chan struct{})
		slow, behind := &probe{work: func() { <-release }}, new(probe)
		var spares atomic.Int32
		kept := make(chan bool, 1)
		go func() {
			u := turns.Begin()
			turns.Defer(slow)
			turns.Defer(behind)
			kept <- u.Finish(func() { spares.Add(1) })
		}()

		sleep(Limit - 1)
		assert.Equal(t, calls{}, behind.calls())
		assert.Zero(t, spares.Load())
		sleep(1)
		assert.Equal(t, calls{woken: 1}, behind.calls())
		assert.EqualValues(t, 1, spares.Load())

		// The slow step ends during a later turn, whose steps it must leave alone.
		next, other := turns.Begin(), new(probe)
		turns.Defer(other)
		close(release)
		require.False(t, <-kept)
		require.Equal(t, calls{}, other.calls())
		require.True(t, next.Finish(noSpare(t)))
		require.Equal(t, calls{ran: 1}, other.calls())

		sleep(2 * Limit)
		require.Equal(t, calls{ran: 1}, slow.calls())
		require.Equal(t, calls{woken: 1}, behind.calls())
		require.EqualValues(t, 1, spares.Load())
	})
}

// A handler may wait for a step that it has deferred, such as the sending of answers that frees room for a request. Its
// task is not interrupted, so it needs no spare.
func TestABlockedHandlerLosesItsSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := New()
		for range 2 { // the alarm works again after it has rung
			u, step := turns.Begin(), new(probe)
			turns.Defer(step)
			sleep(Limit)
			require.Equal(t, calls{woken: 1}, step.calls())
			require.True(t, u.Finish(noSpare(t)))
			require.Equal(t, calls{woken: 1}, step.calls())
		}
	})
}

func TestStepsBeyondTheBudgetGoToWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		turns := New()
		for range 2 { // each turn has a budget of its own
			endless := new(probe)
			endless.work = func() {
				require.LessOrEqual(t, endless.ran.Load(), int32(budget))
				turns.Defer(endless)
			}
			u := turns.Begin()
			turns.Defer(endless)
			require.True(t, u.Finish(noSpare(t)))
			require.Equal(t, calls{ran: budget, woken: 1}, endless.calls())
		}
	})
}

func TestATurnBeginsOnlyOnAnIdleNode(t *testing.T) {
	busy := New()
	busy.Working.Add(1)
	for name, turns := range map[string]*Turns{"busy workers": busy, "nil": nil} {
		u, step := turns.Begin(), new(probe)
		turns.Defer(step)
		require.True(t, u.Finish(noSpare(t)), name)
		require.Equal(t, calls{woken: 1}, step.calls(), name)
	}

	busy.Working.Add(-1)
	require.NotZero(t, busy.Begin())
	require.Zero(t, busy.Begin(), "a turn is open")
}

// The alarm may ring at any moment of a turn. Here it rings all the time, while several goroutines begin turns and
// defer steps. A task must go on exactly once: on its own goroutine, or on the spare.
func TestEachStepRunsOrWakesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tasks, rounds = 3, 5000
		const perRound = 3
		turns := New()
		steps := make([]probe, tasks*rounds*perRound)
		var next, spares, abandoned atomic.Int64
		var stop atomic.Bool
		var ringer, all sync.WaitGroup
		ringer.Go(func() {
			for !stop.Load() {
				turns.alarm.Ring()
				runtime.Gosched()
			}
		})
		for range tasks {
			all.Go(func() {
				for round := range rounds {
					u := turns.Begin()
					for i := range perRound {
						step := &steps[next.Add(1)-1]
						if i == round%8 {
							step.work = runtime.Gosched
						}
						turns.Defer(step)
					}
					if !u.Finish(func() { spares.Add(1) }) {
						abandoned.Add(1)
					}
				}
			})
		}
		all.Wait()
		stop.Store(true)
		ringer.Wait()

		ran := 0
		for i := range steps {
			got := steps[i].calls()
			require.EqualValues(t, 1, got.ran+got.woken, "step %d: %+v", i, got)
			ran += int(got.ran)
		}
		require.Equal(t, abandoned.Load(), spares.Load())
		require.NotZero(t, ran, "no turn has run a step")
		require.NotZero(t, spares.Load(), "no turn was taken over")
	})
}
