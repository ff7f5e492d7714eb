package raftstore

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// clockLines is a log handler that keeps the lines about the store's wall clock.
type clockLines struct {
	slog.Handler
	mu    sync.Mutex
	lines []string // level and message
}

func (l *clockLines) Enabled(context.Context, slog.Level) bool { return true }

func (l *clockLines) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "wall clock") {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.lines = append(l.lines, r.Level.String()+" "+r.Message)
	}
	return nil
}

func (l *clockLines) WithAttrs([]slog.Attr) slog.Handler { return l }

// take returns the levels of the lines since the last call.
func (l *clockLines) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []string
	for _, line := range l.lines {
		out = append(out, strings.Fields(line)[0])
	}
	l.lines = nil
	return out
}

// Rule C4: a store logs an error about its wall clock only if two others agree on another time. While it waits for
// others to confirm its clock, that is no error: after a stop of the whole cluster some store is always the first.
func TestC4OnlyAWrongClockIsLoggedAsAnError(t *testing.T) {
	c := newSteadyCluster(t, 3)
	logged := &clockLines{}
	first := c.node(1)
	first.tune = func(o *Options) {
		steadily(first)(o)
		o.Logger = slog.New(logged)
	}
	expect := func(when string, levels ...string) {
		t.Helper()
		if got := logged.take(); !slices.Equal(got, levels) {
			t.Fatalf("%s: the log has lines of levels %v, not %v", when, got, levels)
		}
	}
	for _, n := range c.nodes {
		n.crash(true)
	}
	first.start()
	c.tick(60)
	expect("the only store that has started", "INFO")
	if st := first.ClockState(); !st.Off || st.Wrong {
		t.Fatalf("nobody has confirmed its clock, and nobody disagrees: %+v", st)
	}

	second, third := c.node(2), c.node(3)
	second.wall = second.wall.Add(time.Hour)
	second.start()
	c.tick(60)
	expect("one of two clocks is wrong", "WARN")

	third.start()
	c.tick(60)
	expect("the third store agrees with the first", "INFO")
	c.awaitLeaseholder(testRange)

	first.wall, second.wall = first.wall.Add(time.Hour), second.wall.Add(-time.Hour)
	c.tick(60)
	expect("two others agree that its clock is wrong", "ERROR")
	if st := first.ClockState(); !st.Off || !st.Wrong {
		t.Fatalf("its clock is wrong: %+v", st)
	}
	first.wall = first.wall.Add(-time.Hour)
	c.tick(60)
	expect("its clock was set right", "INFO")
	c.healthy()
}
