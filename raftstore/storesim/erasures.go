package storesim

import (
	"context"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// erase orders erasures during the faults, so that the other checks cover their log entries and truncations (rule C20).
// Half of the barriers lie before the workload. An erasure with a later barrier waits an hour for the workload's
// results to expire before it truncates any log.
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
