package liveness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/ids"
)

const (
	tick   = 100 * time.Millisecond
	stores = 30
)

// network has stores that all lead a quiesced range on each other.
type network struct {
	trackers [stores]*Tracker
	now      time.Duration
	delay    func(from, to ids.StoreID) time.Duration // in whole ticks
	arrivals map[time.Duration][]func()
}

func newNetwork(seed uint64) *network {
	n := &network{arrivals: map[time.Duration][]func(){}, delay: func(_, _ ids.StoreID) time.Duration { return 0 }}
	for i := range n.trackers {
		var peers []ids.StoreID
		for j := 1; j < stores; j++ {
			peers = append(peers, ids.StoreID((i+j)%stores))
		}
		n.trackers[i] = New(Options{Interval: 4 * tick, Turn: 2 * tick, Seed: seed*stores + uint64(i)})
		n.trackers[i].SetPeers(peers, true)
	}
	n.run(30)
	return n
}

func (n *network) send(from, to ids.StoreID, then func()) {
	at := n.now + n.delay(from, to)
	n.arrivals[at] = append(n.arrivals[at], func() {
		n.trackers[to].Heard(from, 1, n.now)
		n.trackers[to].Promised(from, n.trackers[from].Promise(), true)
		then()
	})
}

func (n *network) run(ticks int) {
	for range ticks {
		n.now += tick
		for i, t := range n.trackers {
			from, asked := ids.StoreID(i), n.now
			probe, unheard := t.Tick(n.now, (int(n.now/tick)+i)%2 == 0)
			for _, to := range probe {
				t.Asked(to, asked)
				n.send(from, to, func() {
					for _, id := range unheard {
						n.trackers[to].Reported(ids.StoreID(id), n.now)
					}
					n.send(to, from, func() { t.Answered(to, n.now-asked) })
				})
			}
		}
		for i := 0; i < len(n.arrivals[n.now]); i++ {
			n.arrivals[n.now][i]()
		}
	}
}

// lost counts the ordered pairs of stores in which one would wake the followers of the other.
func (n *network) lost() (pairs int) {
	for i, t := range n.trackers {
		for j := range stores {
			if i != j && !t.Alive(ids.StoreID(j), 1, n.now-time.Second) {
				pairs++
			}
		}
	}
	return pairs
}

func (n *network) slowDown(by time.Duration, link func(from, to ids.StoreID) bool) {
	n.delay = func(from, to ids.StoreID) time.Duration {
		if link(from, to) {
			return by
		}
		return 0
	}
}

// Without reports, this would take a round of 58 ticks.
func TestD13AllStoresNoticeAPartition(t *testing.T) {
	const seeds = 20
	for _, side := range []ids.StoreID{1, 10} {
		total := 0
		for seed := range uint64(seeds) {
			n := newNetwork(seed)
			n.slowDown(time.Hour, func(from, to ids.StoreID) bool { return from < side != (to < side) })
			for ticks := 0; n.lost() != int(2*side*(stores-side)); ticks++ {
				require.Less(t, ticks, 25, "seed %d", seed) // the time until the first probe is random
				n.run(1)
				total++
			}
		}
		require.LessOrEqual(t, total/seeds, 13, "mean ticks for %d stores", side)
	}
}

func TestD13BadLinksWakeNoOtherStores(t *testing.T) {
	for name, tc := range map[string]struct {
		delay time.Duration
		link  func(from, to ids.StoreID) bool
		lost  int
	}{
		"a cut link":     {time.Hour, func(from, to ids.StoreID) bool { return from+to == 1 }, 2},
		"a one-way cut":  {time.Hour, func(from, to ids.StoreID) bool { return from == 0 && to == 1 }, 1},
		"one slow store": {7 * tick, func(from, to ids.StoreID) bool { return from == 0 || to == 0 }, 0},
	} {
		n := newNetwork(1)
		n.slowDown(tc.delay, tc.link)
		n.run(80)
		for range 200 {
			n.run(1)
			require.Equal(t, tc.lost, n.lost(), name)
		}
	}
}
