package retention

import (
	"slices"
	"sort"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// The history that is kept for readers of changes is measured by the bytes that the store has applied since its
// beginning (rule Y4). That bounds by how much the engine's files have grown for it.

// WrittenSince returns the bytes that the store has applied since a time, or since its oldest sample.
func (h *Holds) WrittenSince(t hlc.Timestamp) int64 {
	all := h.samples()
	if len(all) == 0 {
		return 0
	}
	i := sort.Search(len(all), func(i int) bool { return all[i].ts > t })
	return all[len(all)-1].written - all[max(0, i-1)].written
}

// TimeBelow returns the time of the last sample below a sequence, or of the oldest; 0 if there is none. Unlike TimeOf, it
// includes the samples from before a restart, and errs towards the past.
func (h *Holds) TimeBelow(seq ids.Seq) hlc.Timestamp {
	all := h.samples()
	if len(all) == 0 {
		return 0
	}
	i := sort.Search(len(all), func(i int) bool { return all[i].seq >= seq })
	return all[max(0, i-1)].ts
}

// LimitUnread raises the floor until the bytes that were applied since are within a budget, but not above latest.
func (h *Holds) LimitUnread(budget int64, latest hlc.Timestamp) {
	all := h.samples()
	i := sort.Search(len(all), func(i int) bool { return all[len(all)-1].written-all[i].written <= budget })
	if i > 0 {
		h.RaiseFloor(min(all[i].ts, latest))
	}
}

// RaiseFloor gives up the changes below a timestamp, also if their readers need them.
func (h *Holds) RaiseFloor(to hlc.Timestamp) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.floor = max(h.floor, to)
}

// Floor returns the timestamp below which no changes are kept for their readers.
func (h *Holds) Floor() hlc.Timestamp {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.floor
}

// OldestUnread returns the oldest timestamp from which a reader of changes would continue; 0 if there is none.
func (h *Holds) OldestUnread(now hlc.Timestamp) hlc.Timestamp {
	h.mu.Lock()
	defer h.mu.Unlock()
	oldest := h.unread
	for _, p := range h.clusterHolds {
		if p.budgeted() && now < p.Deadline && (oldest == 0 || p.Timestamp < oldest) {
			oldest = p.Timestamp
		}
	}
	return oldest
}

func (h *Holds) samples() []sample {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Concat(h.restored, h.window)
}

// budgeted reports whether the hold is the position of a sink or of a continuous backup.
func (p Hold) budgeted() bool { return p.Yields || p.Deadline == hlc.Max }

// heldLocked returns the timestamp that a hold keeps.
func (h *Holds) heldLocked(p Hold) hlc.Timestamp {
	if p.budgeted() {
		return max(p.Timestamp, h.floor)
	}
	return p.Timestamp
}
