package storesim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/raftstore"
)

// retentions are the retention windows from which a run draws. They are short, so that runs and lulls outlast them.
var retentions = []time.Duration{3 * time.Second, 3 * time.Second, 3 * time.Second, 6 * time.Second, 20 * time.Second}

// maxHeld is the largest number of timestamps that are held at a time.
const maxHeld = 3

// holds plays the part of the placement driver for holds: the timestamps that are held beyond the retention window, and
// which stores have confirmed them. They have no deadlines, so a wrong clock is no excuse for letting go of one. A hold
// ends when it is deleted here.
type holds struct {
	confirmed map[hlc.Timestamp]map[ids.StoreID]bool
	// granted has the holds that all stores confirmed before any merge of later writes began. No merge may break them (rule
	// M6). Other holds may lose to a merge, up to mergedWrite: the last write of any range that was seen in one.
	granted     map[hlc.Timestamp]bool
	mergedWrite hlc.Timestamp
}

// holdTimestamps adds and deletes holds at random, and tells all stores.
func (r *run) holdTimestamps() {
	w, c := r.c.W, r.c
	w.After(w.Between(500*time.Millisecond, 4*time.Second), "holds", func() {
		held := slices.Sorted(maps.Keys(c.holds.confirmed))
		switch {
		case !r.chaos: // a range keeps a replica that alone can read a held timestamp, and the cluster could not settle
			clear(c.holds.confirmed)
		case len(held) > 0 && w.Chance(0.04):
			delete(c.holds.confirmed, held[w.Rand.IntN(len(held))])
		case c.lull.active && w.Now() < c.lull.begin+c.retention+5*time.Second: // the last writes may be under way
		case len(c.past) > 0 && len(held) < maxHeld && w.Chance(0.3):
			t := c.past[w.Rand.IntN(len(c.past))]
			if c.lull.active { // a hold above the last write allows merges, and has to survive them
				t = c.past[len(c.past)-1]
			}
			if c.holds.confirmed[t] == nil {
				c.holds.confirmed[t] = make(map[ids.StoreID]bool)
				delete(c.holds.granted, t)
			}
		}
		for _, n := range c.Nodes {
			if n.Up() && !n.proc.Paused() {
				n.sendHolds()
			}
		}
		r.holdTimestamps()
	})
}

// sendHolds tells a store of the holds. The store must still be able to read every timestamp that it has confirmed
// before, even if it was restarted since (rule C9).
func (n *Node) sendHolds() {
	var list []raftstore.Hold
	for _, t := range slices.Sorted(maps.Keys(n.c.holds.confirmed)) {
		list = append(list, raftstore.Hold{Timestamp: t, Deadline: hlc.Max})
	}
	from := n.Store.Retain(list)
	n.Store.ConfirmHolds()
	for _, h := range list {
		by := n.c.holds.confirmed[h.Timestamp]
		switch {
		case from <= h.Timestamp && by[n.ID]:
			if epoch.Add(n.c.W.Now()).Sub(h.Timestamp.Time()) > n.c.retention {
				n.c.Stats.HeldBeyond++
			}
		case from <= h.Timestamp:
			by[n.ID] = true
			if h.Timestamp >= n.c.holds.mergedWrite && !slices.ContainsFunc(n.c.Nodes, func(o *Node) bool { return !o.lost && !by[o.ID] }) {
				n.c.holds.granted[h.Timestamp] = true
			}
		case by[n.ID] && (n.c.holds.granted[h.Timestamp] || from > n.c.holds.mergedWrite):
			n.c.violate(fmt.Errorf("store %s confirmed the hold of %s and vouches only from %s on", n.ID, h.Timestamp, from))
		}
	}
}
