package watchdog

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/internal/base/retry"
)

// peer answers pings after a delay, unless it hangs.
type peer struct {
	delay time.Duration
	hangs atomic.Bool
	pings atomic.Int64
}

func (p *peer) watchdog(t *testing.T) *Watchdog {
	w := New(func(ctx context.Context, _ string) bool {
		p.pings.Add(1)
		if p.hangs.Load() {
			return retry.Sleep(ctx, time.Hour) == nil
		}
		return retry.Sleep(ctx, p.delay) == nil
	})
	t.Cleanup(w.Close)
	return w
}

func taking(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error { return retry.Sleep(ctx, d) }
}

func TestSlowCallToALivePeerGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &peer{delay: time.Second}
		w := p.watchdog(t)
		require.NoError(t, w.Call(t.Context(), "a", taking(PingAfter/2)))
		time.Sleep(time.Minute)
		require.Zero(t, p.pings.Load(), "a quick call costs no ping")

		var calls sync.WaitGroup
		for range 20 {
			calls.Go(func() {
				if err := w.Call(t.Context(), "a", taking(5*time.Minute)); err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		time.Sleep(time.Minute)
		require.EqualValues(t, 5*time.Minute/(p.delay+PingAfter), p.pings.Load(), "the calls share the pings")
	})
}

func TestCallsToASilentPeerFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &peer{}
		w := p.watchdog(t)
		const hangsAfter = 10 * time.Second
		time.AfterFunc(hangsAfter, func() { p.hangs.Store(true) })
		began := time.Now()
		require.Equal(t, codes.Unavailable, status.Code(w.Call(t.Context(), "a", taking(time.Hour))))
		require.WithinRange(t, time.Now(), began.Add(hangsAfter+silentAfter), began.Add(hangsAfter+silentAfter+PingAfter))

		time.Sleep(20 * time.Second)
		err := w.Call(t.Context(), "a", func(context.Context) error { panic("a call to a silent peer is sent") })
		require.Equal(t, codes.Unavailable, status.Code(err))
		require.NoError(t, w.Check("b"))

		p.hangs.Store(false)
		time.Sleep(attemptTimeout + PingAfter)
		require.NoError(t, w.Call(t.Context(), "a", taking(time.Second)))
	})
}

// A heartbeat's timeout ends it before the verdict. The next heartbeat must not wait for the same peer.
func TestAProbeOutlivesItsCallButEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &peer{}
		p.hangs.Store(true)
		w := p.watchdog(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, w.Call(ctx, "a", taking(time.Hour)), context.DeadlineExceeded)
		time.Sleep(silentAfter)
		require.Error(t, w.Check("a"))
		time.Sleep(probeLife)
		require.NoError(t, w.Check("a"))
	})
}

// One probe lasts as long as calls wait. If they had to wake for each ping, every idle job would do so twice a second.
func TestWaitingCallsKeepOneProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := (&peer{}).watchdog(t)
		probes := make(map[*probe]bool)
		require.NoError(t, w.Call(t.Context(), "a", func(context.Context) error {
			for range 60 {
				time.Sleep(time.Second + time.Millisecond)
				w.mu.RLock()
				probes[w.mu.probes["a"]] = true
				w.mu.RUnlock()
			}
			return nil
		}))
		require.Len(t, probes, 1)
		require.False(t, probes[nil])
	})
}

// A failed dial must not make a peer silent: a reader of a pipeline's rows would wait 15 s for a node that is dead.
func TestADoubtGivesAVerdictOnlyToASlowCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &peer{}
		p.hangs.Store(true)
		w := p.watchdog(t)
		w.Doubt("a")
		for range 20 {
			time.Sleep(PingAfter)
			require.NoError(t, w.Check("a"))
		}
		require.EqualValues(t, 1, p.pings.Load())

		began := time.Now()
		w.Doubt("a")
		require.Equal(t, codes.Unavailable, status.Code(w.Call(t.Context(), "a", taking(time.Hour))))
		require.Equal(t, PingAfter+silentAfter, time.Since(began))
		require.EqualValues(t, 2, p.pings.Load(), "the call shares the ping")
	})
}

// Only an answer stands for the calls that follow it. A suspicion must not be lost in a pause after a ping that failed.
func TestASuspicionAfterAFailedPingGetsAVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := New(func(context.Context, string) bool { return false })
		defer w.Close()
		w.Doubt("a")
		time.Sleep(PingAfter / 2)
		w.Suspect("a")
		time.Sleep(silentAfter)
		synctest.Wait()
		require.Error(t, w.Check("a"))
	})
}
