package frames

import (
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/turn"
)

// numberSource has a message for each number in a channel, with the number as its clock.
type numberSource chan uint64

func (s numberSource) Idle() bool { return len(s) == 0 }

func (s numberSource) Recv(m Message) error {
	n, ok := <-s
	if !ok {
		return io.EOF
	}
	m.(*locuspb.RaftFrame).Clock = n
	return nil
}

// turnStep is a step that does nothing unless a turn runs it.
type turnStep func()

func (s turnStep) Run()  { s() }
func (s turnStep) Wake() {}

// receiveNumbers starts Receive for messages of one item each. The channel gets its result.
func receiveNumbers(from numberSource, turns *turn.Turns, handle func(n uint64) error) <-chan error {
	ended := make(chan error, 1)
	go func() {
		one := func(*locuspb.RaftFrame) int { return 1 }
		ended <- Receive(from, turns, one, func(m *locuspb.RaftFrame) error { return handle(m.Clock) })
	}()
	return ended
}

// Steps and handlers take from nothing to twice the limit, so that the alarm finds turns in each of their states.
func TestHandlersKeepTheirOrderAcrossTakeovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const messages = 700
		turns, from := turn.New(), make(numberSource)
		var handling, slowSteps atomic.Int32
		handled := uint64(0) // the handlers share it without a lock
		ended := receiveNumbers(from, turns, func(n uint64) error {
			assert.EqualValues(t, 1, handling.Add(1), "handlers overlap")
			defer handling.Add(-1)
			assert.Equal(t, handled, n)
			handled++

			takes := time.Duration(n%5) * turn.Limit / 2
			turns.Defer(turnStep(func() {
				if takes > turn.Limit {
					slowSteps.Add(1)
				}
				time.Sleep(takes)
			}))
			time.Sleep(time.Duration(n%7) * turn.Limit / 4)
			return nil
		})

		for n := range uint64(messages) {
			began := time.Now()
			from <- n
			assert.LessOrEqual(t, time.Since(began), 3*turn.Limit/2, "the longest handler takes so long")
		}
		close(from)
		assert.Equal(t, io.EOF, <-ended)
		assert.EqualValues(t, messages, handled)
		assert.NotZero(t, slowSteps.Load())
		time.Sleep(time.Second) // for the last steps
	})
}

// If Receive waited for the step, the stream could not end while the engine stalls, and so no other would replace it.
func TestAStalledStepDoesNotKeepItsStreamOpen(t *testing.T) {
	refused := errors.New("refused")
	for name, want := range map[string]error{"the source ends": io.EOF, "the handler fails": refused} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				turns, from := turn.New(), make(numberSource)
				release := make(chan struct{})
				defer close(release)
				var stalled atomic.Bool
				ended := receiveNumbers(from, turns, func(uint64) error {
					turns.Defer(turnStep(func() {
						stalled.Store(true)
						<-release
					}))
					if want == refused {
						return refused
					}
					return nil
				})

				from <- 1
				close(from)
				time.Sleep(turn.Limit)
				synctest.Wait()
				require.True(t, stalled.Load())
				require.Len(t, ended, 1, "Receive has not returned")
				require.Equal(t, want, <-ended)
			})
		})
	}
}

func TestOnlyALoneMessageBeginsATurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Each number is that of the message's items. All but the last message have another behind them.
		inTurns := func(numbers ...uint64) (got []uint64) {
			turns, from := turn.New(), make(numberSource, len(numbers))
			for _, n := range numbers {
				from <- n
			}
			close(from)
			items := func(m *locuspb.RaftFrame) int { return int(m.Clock) }
			require.Equal(t, io.EOF, Receive(from, turns, items, func(m *locuspb.RaftFrame) error {
				turns.Defer(turnStep(func() { got = append(got, m.Clock) }))
				return nil
			}))
			return got
		}
		require.Equal(t, []uint64{loneItems}, inTurns(1, loneItems))
		require.Empty(t, inTurns(loneItems+1))
	})
}
