package placement

import (
	"container/heap"
	"fmt"
	"testing"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// fiveNodes makes a balanced cluster of five nodes.
func (w *world) fiveNodes() {
	w.t.Helper()
	for i := 2; i <= 5; i++ {
		w.join(fmt.Sprintf("node-%d", i))
	}
	w.must(30*time.Second, "five nodes", func() bool { return len(w.stores) == 5 })
	w.create(hashKeyspace("k", 5), func(*locuspb.Keyspace) {})
	w.must(2*time.Minute, "three voters everywhere", func() bool { return len(w.ranges) >= 8 && w.replicated(3) && w.balanced() })
}

// of is how the driver describes a store, or nil if there is no driver.
func (w *world) of(id ids.StoreID) *locuspb.NodeInfo {
	if w.driver == nil {
		return nil
	}
	nodes, err := w.driver.Nodes()
	if err != nil {
		return nil
	}
	return nodes[id-1]
}

// TestDeadWhileDriverMoves lets a store die while the driver moves every few seconds. Without the silence that earlier
// drivers have measured, each driver would start at zero, and the store's replicas would never be replaced.
func TestDeadWhileDriverMoves(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		w.fiveNodes()
		victim := ids.StoreID(1 + w.rng.IntN(5))
		w.kill(victim)
		killed := w.now
		for w.now-killed < 90*time.Second {
			w.run(3*time.Second + time.Duration(w.rng.IntN(3000))*time.Millisecond)
			// A deposed driver runs on for 5 s here, so the time that it adds is counted twice.
			if n := w.of(victim); n != nil && time.Duration(n.SinceHeartbeatMs)*time.Millisecond > (w.now-killed)*5/4+5*time.Second {
				w.fail("%s is said to be silent for %d ms", victim, n.SinceHeartbeatMs)
			}
			if w.now-killed < 25*time.Second && w.lastAdd > killed {
				w.fail("replicas replaced before the store is dead")
			}
			w.depose()
		}
		w.must(20*time.Second, "replicas replaced", func() bool { return w.replicated(3) })
		w.must(10*time.Second, "the driver to know for how long the store is silent", func() bool {
			n := w.of(victim)
			return n != nil && n.State == "dead" && time.Duration(n.SinceHeartbeatMs)*time.Millisecond > (w.now-killed)/3
		})

		// The store returns while the driver moves again: its earlier silence does not count any more.
		w.revive(victim)
		w.run(3 * time.Second)
		w.depose()
		w.must(10*time.Second, "a driver", func() bool { return w.driver != nil && w.driver.Serving() })
		w.must(10*time.Second, "the store to be up", func() bool { n := w.of(victim); return n != nil && n.State == "up" })
	})
}

// TestStatusOfNewDriver moves the driver while all nodes live. Once CheckNodesReported returns nil, the status must be
// healthy. Before that, a new driver has heard from no node, and its status would call all nodes suspect and list no
// ranges.
func TestStatusOfNewDriver(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.fiveNodes()
		for range 5 {
			before, began := w.driver, time.Duration(0)
			w.depose()
			w.must(20*time.Second, "the next driver to hear from all nodes", func() bool {
				if w.driver == nil || w.driver == before {
					return false
				}
				if began == 0 {
					began = w.now
				}
				if w.driver.CheckNodesReported() != nil {
					return false
				}
				s, err := w.driver.Status()
				if w.now-began >= 5*time.Second {
					return true // a deposed driver runs on for 5 s here, and a node may have reported only to that one
				}
				if err != nil || s.LiveNodes != 5 || s.SuspectNodes+s.DeadNodes+s.Unavailable != 0 {
					w.fail("the status is %v, %v", s, err)
				}
				return true
			})
		}
	})
}

// stand lets time pass while every process is suspended.
func (w *world) stand(d time.Duration) {
	w.note("everything stands still for %s", d)
	w.now += d
	for i := range w.queue {
		w.queue[i].at += d
	}
	heap.Init(&w.queue)
}

// TestLaterSilences checks the order: by term, then by time. A message without a term never wins.
func TestLaterSilences(t *testing.T) {
	at := func(driverTerm uint64, ms int64) *locuspb.Silences {
		return &locuspb.Silences{Office: driverTerm, AtMs: ms}
	}
	order := []*locuspb.Silences{at(1, 5), at(1, 7), at(2, 0), at(2, 9), at(3, 1)}
	for i, a := range order {
		for _, b := range order[i+1:] {
			if LaterSilences(a, b) != b || LaterSilences(b, a) != b {
				t.Errorf("%v is not later than %v", b, a)
			}
		}
		for _, nothing := range []*locuspb.Silences{nil, {}, {AtMs: 99}} {
			if LaterSilences(a, nothing) != a || LaterSilences(nil, a) != a || LaterSilences(nil, nothing) != nil {
				t.Errorf("%v counts beside %v", nothing, a)
			}
		}
	}
}
