package raftstore

import (
	"context"
	"fmt"
	"io"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore/engine"
)

const (
	marked    = "secret"
	deleting  = locuspb.StoreErasure_PHASE_DELETING
	retaining = locuspb.StoreErasure_PHASE_RETAINING
	erased    = locuspb.StoreErasure_PHASE_DONE
)

// erasingEngine keeps all versions, and notes up to which sequence an engine with files would have dropped them.
type erasingEngine struct {
	*engine.Memory
	discard, erased ids.Seq
}

func (e *erasingEngine) SetDiscard(seq ids.Seq) { e.discard = seq }

func (e *erasingEngine) Erase(_ context.Context, seq ids.Seq, _ func(int64)) error {
	e.erased = seq
	if seq > e.discard {
		return fmt.Errorf("erasing up to %d, above the discard sequence %d", seq, e.discard)
	}
	return nil
}

func withErasures(o *Options) {
	o.Engine, o.Retention = &erasingEngine{Memory: o.Engine.(*engine.Memory)}, 10*time.Second
}

func newErasingCluster(t *testing.T) *testCluster {
	c := newTestCluster(t, 3, withErasures)
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		_, err := addOne(call, tx)
		return &locuspb.CallResponse{Result: []byte(marked)}, err
	}
	c.beginSweeps()
	return c
}

// erase orders an erasure of everything so far, and gives it more time than it needs without obstacles.
func (c *testCluster) erase() {
	barrier := c.node(1).clock.Now()
	for _, n := range c.nodes {
		n.opts.Eraser.Order(barrier)
	}
	c.tick(300)
}

func (n *testNode) erasurePhase() locuspb.StoreErasure_Phase {
	return n.opts.Eraser.Progress().GetPhase()
}

// remains returns the store's log files, and all that the last erasure has spared in its engine.
func (n *testNode) remains() string {
	var text strings.Builder
	add := func(r engine.Record) bool {
		text.Write(r.Key)
		text.Write(r.Value)
		return true
	}
	from := n.engine.(*erasingEngine).erased
	it := n.eng.NewIterator(engine.IterOptions{Seq: from})
	defer it.Close()
	for ; it.Valid(); it.Next() {
		add(it.Record())
	}
	n.c.must(it.Err())
	n.c.must(n.eng.Versions(keys.Span{}, from, n.eng.MaxSeq(), add))
	names, err := n.files.List("/log")
	n.c.must(err)
	for _, name := range names {
		f, err := n.files.Open(path.Join("/log", name))
		n.c.must(err)
		_, err = io.Copy(&text, io.NewSectionReader(f, 0, 1<<30))
		n.c.must(err)
	}
	return text.String()
}

func (c *testCluster) wantErased(nodes ...*testNode) {
	c.t.Helper()
	for _, n := range nodes {
		require.Equal(c.t, erased, n.erasurePhase(), "%v", n.opts.Eraser.Progress())
		require.Zero(c.t, strings.Count(n.remains(), marked), "store %s", n.id)
	}
}

func TestC20NothingRemains(t *testing.T) {
	for name, leave := range map[string]func(c *testCluster){
		"an overwritten value": func(c *testCluster) {
			c.ok(testRange, put("k", marked))
			c.ok(testRange, put("k", "other"))
		},
		"the start of a gap": func(c *testCluster) {
			c.putManyFor(marked, 500, time.Second)
			c.tick(30)
		},
		"an expired record that is not worth a scan": func(c *testCluster) {
			c.putManyFor("live", 500, 0)
			c.ok(testRange, putFor(marked, "v", 10*time.Second))
			c.elect(testRange, 2)
			c.tick(150)
			require.Contains(c.t, c.node(1).storedKeys(), marked)
		},
		"a former boundary": func(c *testCluster) {
			for _, n := range c.nodes {
				n.RaiseClusterVersion(version.Merges)
				n.ConfirmHolds()
			}
			c.split(testRange, marked, mergedRange)
			c.elect(mergedRange, 1)
			c.tick(130)
			c.must(c.merge(mergedRange))
			c.tick(130)
		},
		"a result in an idle range": func(c *testCluster) {
			s := newTestSession('a', c.node(1).clock.Now().Add(2*time.Second-SessionWindow))
			c.ok(testRange, s.with(1, call("f", "n", "")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newErasingCluster(t)
			c.ok(testRange, newTestSession('b', c.node(1).clock.Now()).with(1, put("kept", "v"))) // its result has no text
			leave(c)
			require.NotZero(t, strings.Count(c.node(3).remains(), marked))
			c.erase()
			c.wantErased(c.nodes...)
			require.Equal(t, "v", c.ok(testRange, get("kept")).value())
			c.equal(testRange)
		})
	}
}

// The other stores finish, although they keep log entries for the follower.
func TestC20AFollowerLacksTheDelete(t *testing.T) {
	c := newErasingCluster(t)
	c.ok(testRange, put(marked, "v"))
	c.cut(3)
	c.ok(testRange, write(&locuspb.Mutation{Key: key(marked), Delete: true}))
	c.erase()
	c.wantErased(c.node(1), c.node(2))
	require.Equal(t, deleting, c.node(3).erasurePhase())
	c.pass(time.Hour)
	c.tick(20)
	require.Contains(t, c.node(3).opts.Eraser.Progress().Obstacle, "is unavailable")
	c.heal()
	c.tick(300)
	c.wantErased(c.nodes...)
}

// A restart does not begin the wait for the retention window again.
func TestC20AHoldAndARestart(t *testing.T) {
	c := newErasingCluster(t)
	n, at := c.node(3), c.ok(testRange, put("k", marked)).ts()
	c.ok(testRange, put("k", "other"))
	n.Retain([]Hold{{Timestamp: at, Deadline: hlc.Max}})
	c.erase()
	require.Equal(t, retaining, n.erasurePhase())
	require.Equal(t, marked, c.do(n, testRange, getAt("k", at)).value())
	c.must(n.files.SyncDir("/snapshots")) // or the crash would bring back the file of its first snapshot
	n.crash(false)
	n.start()
	n.ConfirmHolds()
	c.tick(90)
	c.wantErased(c.nodes...)
}

// The erasure's entry must not make a paused trigger on an idle range need history, which it would lose after an hour.
func TestC20APausedTriggerStaysAtRest(t *testing.T) {
	c := newTriggerCluster(t, 1, withErasures, func(o *Options) { o.PacedReplicas = 1 })
	c.beginSweeps()
	f := c.follower(testRange, "one")
	c.ok(testRange, put("z", ""))
	for range 3 {
		f.catchUp()
		c.busy(3)
	}
	c.erase()
	c.wantErased(c.nodes...)
	require.Equal(t, c.node(1).replica(testRange).snapshot().applied.TS, c.follower(testRange, "one").saved.Frontier.Resolved())
}

func TestC21ASnapshotWithLeftovers(t *testing.T) {
	for _, crash := range []bool{false, true} {
		c := newErasingCluster(t)
		n := c.addNode()
		c.addVoter(ids.SystemRange, n.id)
		c.ok(testRange, keyed("once", call("f", "n", "")))
		c.erase()
		c.wantErased(n)
		waiting := c.node(1).opts.Eraser.Progress()
		require.Equal(t, deleting, waiting.Phase)
		require.InDelta(t, time.Hour, hlc.Timestamp(waiting.Until).Sub(hlc.Timestamp(waiting.Barrier)), float64(time.Second))

		if crash { // before the checkpoint that would save the new beginning
			n.disk.(*stepQueue).held = true
			lead, op := c.operator(testRange)
			op.Step = &locuspb.Operator_AddLearner{AddLearner: &locuspb.AddLearner{StoreId: uint64(n.id)}}
			c.must(c.operate(lead, op))
			c.tick(20)
			require.NotZero(t, strings.Count(n.remains(), marked))
			c.cut(n.id)
			c.must(n.eng.Sync())
			for range 2 {
				n.crash(true)
				n.start()
			}
			n.opts.Eraser.Order(hlc.Timestamp(waiting.Barrier))
			c.tick(300)
			c.wantErased(n)
			continue
		}
		c.addVoter(testRange, n.id)
		c.tick(30)
		require.Equal(t, deleting, n.erasurePhase())
		c.pass(59 * time.Minute)
		c.tick(1000)
		c.wantErased(c.nodes...)
	}
}
