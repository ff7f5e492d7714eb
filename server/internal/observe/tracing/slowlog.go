package tracing

import (
	"cmp"
	"context"
	"encoding/hex"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/base/traceparent"
)

const (
	// The log takes logBurst lines at once, and then logRate lines per second.
	logBurst = 20
	logRate  = 2
	// stuckFactor times the threshold is the age at which a request is logged although it has not ended. Most slow requests
	// end before that, and so get only one line.
	stuckFactor = 3
	// checkInterval is the time between two searches for such requests.
	checkInterval = 500 * time.Millisecond
)

// slowLog passes lines to the goroutine of Run, because writing to the log may block.
type slowLog struct {
	log        *slog.Logger
	limit      *rate.Limiter
	lines      chan line
	suppressed atomic.Uint64 // since the last line
	ended      atomic.Uint64 // slow requests, logged or not
}

type line struct {
	message string
	attrs   []slog.Attr
}

func newSlowLog(log *slog.Logger) slowLog {
	return slowLog{log: log, limit: rate.NewLimiter(logRate, logBurst), lines: make(chan line, logBurst)}
}

// SlowRequests returns how many requests have ended after the threshold, including those that were not logged.
func (t *Tracker) SlowRequests() uint64 { return t.slow.ended.Load() }

// Run writes the slow-request log until ctx ends.
func (t *Tracker) Run(ctx context.Context) {
	if t.c.Threshold <= 0 {
		return
	}
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		select {
		case l := <-t.slow.lines:
			t.slow.write(l)
		case <-ticker.C:
			t.check()
		case <-ctx.Done():
			t.check()
			return
		}
	}
}

// check logs the requests that are stuck, and reports suppressed lines if no other line does.
func (t *Tracker) check() {
	t.logStuck()
	for len(t.slow.lines) > 0 {
		t.slow.write(<-t.slow.lines)
	}
	if t.slow.suppressed.Load() > 0 {
		t.slow.write(line{message: "more slow requests were not logged"})
	}
}

func (t *Tracker) logEnded(r *Request, now time.Duration, code api.Code) {
	totals := r.timeline.Totals(now)
	if now-r.began-totals[timeline.Client] < t.c.Threshold {
		return
	}
	t.slow.ended.Add(1)
	t.slow.offer(func() line {
		onNode := totals[:timeline.Client]
		longest, outcome := timeline.Stage(slices.Index(onNode, slices.Max(onNode))), "ok"
		if code != 0 {
			outcome = code.Name()
		}
		return line{"slow request", append(r.attrs(now, longest), slog.String("outcome", outcome))}
	})
}

// logStuck logs each request once that has run for too long. The oldest come first, because the others may be waiting for them.
func (t *Tracker) logStuck() {
	// A request can't end, and be reused, while its shard is locked.
	for i := range t.running {
		t.running[i].mu.Lock()
		defer t.running[i].mu.Unlock()
	}
	var stuck []*Request
	now := t.c.Clock()
	for i := range t.running {
		for r := t.running[i].first; r != nil; r = r.next {
			if !r.reported && r.stuck(now) {
				r.reported, stuck = true, append(stuck, r)
			}
		}
	}
	slices.SortFunc(stuck, func(a, b *Request) int { return cmp.Compare(a.began, b.began) })
	for _, r := range stuck {
		t.slow.offer(func() line {
			stage, _ := r.timeline.Current()
			return line{"slow request is still running", r.attrs(now, stage)}
		})
	}
}

func (r *Request) stuck(now time.Duration) bool {
	age, threshold := now-r.began, r.tracker.c.Threshold
	return age >= threshold && (age-r.timeline.Totals(now)[timeline.Client])/stuckFactor >= threshold
}

// attrs describes a request. stage is the one to look at first.
func (r *Request) attrs(now time.Duration, stage timeline.Stage) []slog.Attr {
	attrs := []slog.Attr{slog.String("op", r.what.Operation)}
	optional := func(key, value string) {
		if value != "" {
			attrs = append(attrs, slog.String(key, value))
		}
	}
	l := r.labels()
	optional("keyspace", l.keyspace)
	if r.what.Range != 0 {
		attrs = append(attrs, slog.Uint64("range", r.what.Range))
	}
	optional("function", l.function)
	optional("user", l.user)
	if p, ok := traceparent.Parse(r.timeline.Traceparent()); ok {
		optional("trace_id", hex.EncodeToString(p.Trace[:]))
	}
	var stages []slog.Attr
	for s, d := range r.timeline.Totals(now) {
		if d > 0 {
			stages = append(stages, slog.Duration(timeline.Stage(s).String(), d.Round(time.Microsecond)))
		}
	}
	return append(attrs, slog.Duration("total", (now-r.began).Round(time.Microsecond)), slog.String("stage", stage.String()),
		slog.GroupAttrs("stages", stages...))
}

// offer queues a line if the rate limit allows it. It does not block.
func (s *slowLog) offer(build func() line) {
	if s.limit.Allow() {
		select {
		case s.lines <- build():
			return
		default:
		}
	}
	s.suppressed.Add(1)
}

func (s *slowLog) write(l line) {
	if n := s.suppressed.Swap(0); n > 0 {
		l.attrs = append(l.attrs, slog.Uint64("suppressed", n))
	}
	s.log.LogAttrs(context.Background(), slog.LevelWarn, l.message, l.attrs...)
}
