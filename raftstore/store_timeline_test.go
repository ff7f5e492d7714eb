package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
)

func (p *pending) waitsIn(t *testing.T, want timeline.Stage) {
	t.Helper()
	require.False(t, p.answered())
	got, _ := p.timeline.Current()
	require.Equal(t, want.String(), got.String())
}

// newTimeline returns a timeline, and a function for the moment at which its request is answered. A node then reuses the
// timeline, so the test fails if the store still advances it.
func (n *testNode) newTimeline() (_ *timeline.Timeline, answered func()) {
	tl := new(timeline.Timeline)
	tl.Start(func() time.Duration { return n.mono }, n.mono)
	return tl, func() {
		tl.Enter(timeline.Client) // a stage that the store never enters
		n.c.t.Cleanup(func() {
			if stage, _ := tl.Current(); stage != timeline.Client {
				n.c.t.Errorf("a request entered the stage %s after it was answered", stage)
			}
		})
	}
}

func TestAStuckWriteShowsItsStage(t *testing.T) {
	c := newTestCluster(t, 3)
	n := c.leaseholder(testRange)
	n.exec.hold(true, QueueEval, QueueLog, QueueApply)
	p := n.send(testRange, put("k", "v"))
	for _, step := range []struct {
		stage timeline.Stage
		held  QueueKind
	}{{timeline.Queue, QueueEval}, {timeline.Replication, QueueLog}, {timeline.Apply, QueueApply}} {
		c.settle()
		p.waitsIn(t, step.stage)
		n.exec.hold(false, step.held)
	}
	c.settle()
	require.NoError(t, p.err())
}

func TestAStuckReadShowsItsStage(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.Reads = ReadIndex })
	n := c.leaseholder(testRange)
	n.exec.hold(true, QueueRead)
	p := n.send(testRange, get("k"))
	c.run()
	p.waitsIn(t, timeline.ReadIndex)
	c.settle()
	p.waitsIn(t, timeline.Queue)
	n.exec.hold(false, QueueRead)
	c.settle()
	require.NoError(t, p.err())
}

func TestRequestsBehindALockShowIt(t *testing.T) {
	b := newBank(t)
	b.keep("Lock")
	commit := b.at("a", b.sessions.with(1, &locuspb.Request{Op: &locuspb.Request_Transact{Transact: &locuspb.TransactRequest{
		Mutations: []*locuspb.Mutation{{Key: key("a"), Value: []byte("5")}, {Key: key("p"), Value: []byte("15")}},
	}}}))
	_, answer := b.grantKept()
	write, read := b.at("p", put("p", "1")), b.at("p", get("p"))
	commit.waitsIn(t, timeline.Ranges)
	write.waitsIn(t, timeline.LockWait)
	read.waitsIn(t, timeline.LockWait)
	answer()
	b.sendKept()
	for _, p := range []*pending{commit, write, read} {
		require.NoError(t, p.err())
	}
}
