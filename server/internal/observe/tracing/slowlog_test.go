package tracing

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// bench is a tracker with a threshold of one second and a clock that the test sets.
type bench struct {
	*Tracker
	now time.Duration
	out bytes.Buffer
}

func newBench() *bench {
	b := &bench{}
	onlyAttrs := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey || a.Key == slog.LevelKey {
			return slog.Attr{}
		}
		return a
	}
	b.Tracker = New(Config{
		Clock: func() time.Duration { return b.now }, Threshold: time.Second,
		Log:      slog.New(slog.NewTextHandler(&b.out, &slog.HandlerOptions{ReplaceAttr: onlyAttrs})),
		Keyspace: func(id ids.KeyspaceID) string { return map[ids.KeyspaceID]string{5: "orders"}[id] },
		User:     func(context.Context) string { return "ann" },
	})
	return b
}

// logged returns the lines since its last call.
func (b *bench) logged() string {
	defer b.out.Reset()
	b.check()
	return strings.TrimSpace(b.out.String())
}

func TestLines(t *testing.T) {
	b := newBench()
	quick := b.Begin(t.Context(), Description{Operation: "get"})
	r := b.Begin(t.Context(), Description{
		Operation: "call", Function: "pay\n\xff", Key: keys.Layout{ID: 5}.Encode([]byte("secret")), Range: 7,
		Traceparent: "00-0123456789abcdef0123456789abcdef-00000000000000ff-00",
	})
	b.now = time.Second - 1
	quick.End(0)
	b.now = 2500 * time.Millisecond
	r.Timeline().Enter(timeline.Function)
	require.Empty(t, b.logged())

	const what = `op=call keyspace=orders range=7 function="pay\n\\xff" user=ann trace_id=0123456789abcdef0123456789abcdef`
	b.now = 3 * time.Second
	require.Equal(t, `msg="slow request is still running" `+what+` total=3s stage=function stages.queue=2.5s stages.function=500ms`, b.logged())
	require.Empty(t, b.logged())
	r.End(api.CodeFuelExhausted)
	require.Equal(t, `msg="slow request" `+what+` total=3s stage=queue stages.queue=2.5s stages.function=500ms outcome=fuel_exhausted`, b.logged())
	require.EqualValues(t, 1, b.SlowRequests())
}

func TestASlowReaderDoesNotMakeARequestSlow(t *testing.T) {
	b := newBench()
	r := b.Begin(t.Context(), Description{Operation: "run"})
	r.Timeline().Enter(timeline.Client)
	b.now = time.Hour
	require.Empty(t, b.logged())
	r.End(0)
	require.Empty(t, b.logged())
}

// Nothing takes lines from the queue while the requests end, as if the log were blocked.
func TestSuppressedLinesAreCounted(t *testing.T) {
	for name, test := range map[string]struct {
		limit *rate.Limiter
		lines int
		count string
	}{
		"rate limit":  {rate.NewLimiter(0, 3), 3, "outcome=ok suppressed=97\n"},
		"blocked log": {rate.NewLimiter(rate.Inf, 0), logBurst, "outcome=ok suppressed=80\n"},
		"no line":     {rate.NewLimiter(0, 0), 1, `msg="more slow requests were not logged" suppressed=100`},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench()
			b.slow.limit = test.limit
			for range 100 {
				r := b.Begin(t.Context(), Description{Operation: "put"})
				b.now += time.Second
				r.End(0)
			}
			log := b.logged()
			require.Len(t, strings.Split(log, "\n"), test.lines)
			require.Contains(t, log, test.count)
			require.EqualValues(t, 100, b.SlowRequests())
		})
	}
}

func TestTheOldestStuckRequestIsLoggedFirst(t *testing.T) {
	b := newBench()
	b.slow.limit = rate.NewLimiter(0, 1)
	b.Begin(t.Context(), Description{Operation: "call"})
	for range 100 {
		b.now++
		b.Begin(t.Context(), Description{Operation: "put"})
	}
	b.now = time.Minute
	require.Regexp(t, `^msg="slow request is still running" op=call .* suppressed=100$`, b.logged())
}

func TestTheLogCanBeTurnedOff(t *testing.T) {
	b := newBench()
	b.c.Threshold = -1
	require.Nil(t, b.Begin(t.Context(), Description{Operation: "get"}))
	traced := b.Begin(t.Context(), Description{Operation: "get", Traceparent: "00-0123456789abcdef0123456789abcdef-00000000000000ff-01"})
	b.now = time.Hour
	traced.End(0)
	require.Empty(t, b.logged())
}

func TestACachedGetOfAFrameReadsNoClock(t *testing.T) {
	b := newBench()
	b.c.Clock = func() time.Duration { t.Error("the clock was read"); return 0 }
	r := b.Begin(t.Context(), Description{Operation: "get", Arrived: 1})
	r.Timeline().CacheHit()
	r.End(0)
}

func TestACachedGetIsSlowIfItHasWaited(t *testing.T) {
	b := newBench()
	r := b.Begin(t.Context(), Description{Operation: "get"})
	r.Timeline().Enter(timeline.Load)
	b.now = time.Second
	r.Timeline().Enter(timeline.Queue)
	r.Timeline().CacheHit()
	r.End(0)
	require.Contains(t, b.logged(), "total=1s stage=load")
}

func TestAnUntracedRequestAllocatesNothing(t *testing.T) {
	b, ctx := newBench(), t.Context()
	require.Zero(t, testing.AllocsPerRun(100, func() {
		r := b.Begin(ctx, Description{Operation: "put"})
		b.now++
		r.Timeline().Enter(timeline.Replication)
		r.End(0)
	}))
}

// BenchmarkUntracedRequest is what the slow-request log adds to a get that misses the row cache.
func BenchmarkUntracedRequest(b *testing.B) {
	began, ctx := time.Now(), b.Context()
	t := New(Config{Clock: func() time.Duration { return time.Since(began) }, Threshold: time.Hour})
	b.ReportAllocs()
	for b.Loop() {
		r := t.Begin(ctx, Description{Operation: "get"})
		r.Timeline().Enter(timeline.Read)
		r.End(0)
	}
}
