package raftstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// crowded is an engine that reports excess versions.
type crowded struct {
	rewriting
	excess, farInExcess ids.Seq
}

func (e *crowded) ExcessVersions(multiple int) ids.Seq {
	if multiple > 1 {
		return e.farInExcess
	}
	return e.excess
}

// wideCluster is a heldCluster with a window of ten minutes, which has written for a minute.
type wideCluster struct {
	*heldCluster
	engine *crowded
	full   bool
}

func newWideCluster(t *testing.T) *wideCluster {
	w := &wideCluster{engine: &crowded{rewriting: rewriting{size: 1 << 30, room: true}}}
	c := newTestCluster(t, 1, func(o *Options) {
		w.engine.Engine = o.Engine
		o.Engine = w.engine
		o.Retention = heldWindow
		o.CheckpointTicks = 20
		o.DiskNearlyFull = func() bool { return w.full }
	})
	w.heldCluster = &heldCluster{testCluster: c, n: c.node(1)}
	w.n.SetWindow(10 * time.Minute)
	w.write(60)
	w.shows("within the window", 0)
	return w
}

// Rule C18: a store that restarts keeps the history of the window, although no placement driver tells it the window.
func TestC18TheWindowSurvivesARestart(t *testing.T) {
	c := newWideCluster(t)
	c.n.crash(false)
	c.n.start()
	c.tickUntil("a leaseholder", func() bool { return c.do(c.n, testRange, get("x")).err() == nil })
	c.write(30)
	c.shows("after the restart", 0)
}

// Rule C18: an idle store drops the history, and frees its space, when the window is narrowed or the disk is nearly full.
func TestC18DroppedHistoryIsReclaimed(t *testing.T) {
	for name, narrow := range map[string]func(*wideCluster){
		"narrowed":    func(c *wideCluster) { c.n.SetWindow(2 * heldWindow) },
		"nearly full": func(c *wideCluster) { c.full = true },
	} {
		t.Run(name, func(t *testing.T) {
			c := newWideCluster(t)
			c.tick(30) // the last periodic checkpoint
			narrow(c)
			c.tick(30)
			c.refuses("beyond the window", 30)
			c.shows("within the least window", 59)
			refusal := want[*api.TimestampUnavailableError](t, name, c.do(c.n, testRange, getAt("x", c.at[30])).err())
			require.Equal(t, c.full, refusal.Elsewhere, "only a full disk makes this replica's history shorter than the others'")
			c.tick(700)
			require.Equal(t, 1, c.engine.complete)
		})
	}
}

// Rule C18: excess versions shorten the window, but never below Options.Retention.
func TestC18ExcessVersionsAreDropped(t *testing.T) {
	c := newWideCluster(t)
	c.engine.excess = c.n.holds.SeqAt(c.at[30])
	c.write(4)
	oldest := c.refuses("in excess", 25)
	c.shows("not in excess", 32)
	require.NoError(t, c.do(c.n, testRange, getAt("x", oldest)).err())

	c.engine.excess = c.engine.MaxSeq() + 1000
	c.write(4)
	c.refuses("in excess", 50)
	c.shows("within the least window", len(c.at)-9)
}

// Rule C18: a merge of some range does not keep a timestamp of the wider window from being held.
func TestC18AMergeDoesNotPreventHolds(t *testing.T) {
	c := newWideCluster(t)
	c.n.holds.RaiseMergeFloor(c.at[40])
	require.True(t, c.hold(5, time.Minute))
	c.n.SetWindow(0)
	c.write(10)
	c.shows("held, while the window is narrowed", 5)
}

// Rule Y4: a busy key shortens the history of a stopped reader only when it has too many versions. Earlier writes to
// other keys do not count.
//
// *Breaks:* a backup is stopped during an import, and loses its changes as soon as a counter has become busy.
func TestY4ABusyKeyLimitsOnlyItsOwnVersions(t *testing.T) {
	c := newWideCluster(t)
	c.n.Retain([]Hold{{Timestamp: c.at[30], Deadline: hlc.Max}})
	for i := range 100 {
		c.ok(testRange, put(fmt.Sprint("import/", i), strings.Repeat("v", 10<<10)))
	}
	c.write(30)

	c.engine.excess = c.n.holds.SeqAt(c.at[70])
	c.write(4)
	c.shows("held, beside a busy key", 30)

	c.engine.farInExcess = c.n.holds.SeqAt(c.at[65])
	c.write(4)
	c.refuses("held, but far in excess", 30)
	c.shows("held from the floor", 67)
}
