package raftstore

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore/raftlog"
)

// slowLog is a log whose next fsync calls onSync.
type slowLog struct {
	raftlog.Log
	onSync *func()
}

func (l slowLog) Sync() error {
	if f := *l.onSync; f != nil {
		*l.onSync = nil
		f()
	}
	return l.Log.Sync()
}

// TestDurationsOfSteps lets one step of 16 puts take a second. The leaseholder's histogram of this step has that second,
// and no other has.
func TestDurationsOfSteps(t *testing.T) {
	for _, test := range []struct {
		step   string
		held   QueueKind // on these stores; without any, the leaseholder's fsync is slow
		stores []ids.StoreID
		want   [4]float64 // seconds of Evaluate, Append, Commit, Apply
	}{
		{"evaluate", QueueEval, []ids.StoreID{1}, [4]float64{commandSampling, 0, 0, 0}}, // all wait, and one stands for them
		{"append", 0, nil, [4]float64{0, 1, 1, 0}},                                      // a commit includes the fsync
		{"commit", QueueLog, []ids.StoreID{2, 3}, [4]float64{0, 0, 1, 0}},
		{"apply", QueueApply, []ids.StoreID{1}, [4]float64{0, 0, 0, 1}},
	} {
		t.Run(test.step, func(t *testing.T) {
			var onSync func()
			c := newTestCluster(t, 3, func(o *Options) {
				if o.StoreID == 1 {
					o.Log = slowLog{o.Log, &onSync}
				}
			})
			c.elect(testRange, 1)
			c.ok(testRange, put("x", "1"))
			n := c.node(1)
			before := n.Collect()
			for _, s := range test.stores {
				c.node(s).exec.hold(true, test.held)
			}
			if test.stores == nil {
				onSync = func() { c.elapse(time.Second) }
			}
			var sent []*pending
			for range commandSampling {
				sent = append(sent, n.send(testRange, put(fmt.Sprint("x", len(sent)), "2")))
			}
			c.settle()
			if test.stores != nil {
				c.elapse(time.Second)
			}
			for _, s := range test.stores {
				c.node(s).exec.hold(false, test.held)
			}
			c.settle()
			for _, p := range sent {
				require.True(t, p.answered())
				require.NoError(t, p.err())
			}
			m := n.Collect()
			require.Equal(t, test.want, [4]float64{
				m.Evaluate.Seconds - before.Evaluate.Seconds, m.Append.Seconds - before.Append.Seconds,
				m.Commit.Seconds - before.Commit.Seconds, m.Apply.Seconds - before.Apply.Seconds,
			})
		})
	}
}
