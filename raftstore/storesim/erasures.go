package storesim

import (
	"context"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// erase orders erasures during the faults, so that the other checks cover their log entries and truncations (rule C20).
// Half of the barriers precede the workload, whose results would otherwise delay the truncations by an hour.
func (r *run) erase() {
	w := r.c.W
	barrier := hlc.FromTime(epoch.Add(w.Now()))
	if w.Chance(0.5) {
		barrier = hlc.FromTime(epoch.Add(w.Between(0, time.Second)))
	}
	for _, n := range r.c.Nodes {
		if n.Up() {
			n.eraser.Order(barrier)
		}
	}
	if r.chaos {
		w.After(w.Between(time.Second, time.Minute), "erase", r.erase)
	}
}

// Erase implements engine.Eraser for an engine without files.
func (e recordingEngine) Erase(context.Context, ids.Seq, func(int64)) error {
	e.stats.Erasures++
	return nil
}
