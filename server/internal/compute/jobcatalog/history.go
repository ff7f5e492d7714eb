package jobcatalog

import (
	"slices"
	"time"

	"github.com/locuskv/locus/api"
)

// The history is what is kept of finished jobs.
const (
	historyTime  = 7 * 24 * time.Hour
	historyJobs  = 10_000
	historyBytes = historyJobs * 6700 // about 64 MiB
	// entryFactor bounds the entries of the history to 8 MiB, which fit in the response to a request without pages.
	entryFactor = 8
	// grace is how long any finished job is kept, so that a program that waits for it learns how it has ended.
	grace = time.Minute
)

// weightOf returns how much of historyBytes a finished job takes, from the sizes of its record and of its entry.
func weightOf(record, entry int) int64 {
	return int64(max(historyBytes/historyJobs, record, entryFactor*entry))
}

// history says whether Outdated has to visit the finished jobs.
type history struct {
	weight int64
	due    int64 // Unix milliseconds before which no job expires
}

func (h *history) count(e *Entry, n int64) {
	h.weight += n * e.weight
	h.due = min(h.due, e.expires())
}

// expires returns the Unix milliseconds at which a finished job is removed, however much room there is.
func (e *Entry) expires() int64 {
	if e.hidden() {
		return e.Job.EndedMs + grace.Milliseconds()
	}
	return e.Job.EndedMs + historyTime.Milliseconds()
}

func (e *Entry) removable(now time.Time) bool {
	return e.Job.Forgotten && now.Sub(time.UnixMilli(e.Job.EndedMs)) >= grace
}

// EndedBy returns those jobs that had ended by a time and may be removed now. none reports that no job had ended by then.
// Continuous jobs count only if they are deleted, because their records tell alerts and later sinks of lost changes.
func (c *Catalog) EndedBy(t, now time.Time) (removable []*Entry, none bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ended := slices.DeleteFunc(c.ended(), func(e *Entry) bool { return e.Job.EndedMs > t.UnixMilli() || api.Standing(e.Job.Work) && !e.hidden() })
	return slices.DeleteFunc(ended, func(e *Entry) bool { return !e.removable(now) }), len(ended) == 0
}

// Outdated returns up to most finished jobs whose records are to be removed: those that have expired and, while the
// history is too large, the oldest of whichever owner has the most of it. It leaves out jobs that still have progress
// in the ranges (rule R13), but does not choose another owner's in their place.
func (c *Catalog) Outdated(now time.Time, most int) (out []*Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := &c.history
	if h.weight <= historyBytes && now.UnixMilli() < h.due {
		return nil
	}
	excess := h.weight - historyBytes
	remove := func(e *Entry) {
		excess -= e.weight
		if len(out) < most && e.removable(now) {
			out = append(out, e)
		}
	}
	ended := c.ended()
	slices.SortFunc(ended, newestFirst)
	owned, weights := make(map[string][]*Entry), make(map[string]int64)
	h.due = now.Add(historyTime).UnixMilli()
	for _, e := range slices.Backward(ended) {
		h.due = min(h.due, e.expires())
		if e.expires() <= now.UnixMilli() {
			remove(e)
			continue
		}
		owned[e.Job.Owner] = append(owned[e.Job.Owner], e)
		weights[e.Job.Owner] += e.weight
	}
	for excess > 0 && len(out) < most {
		top := heaviest(weights)
		oldest := owned[top][0]
		owned[top], weights[top] = owned[top][1:], weights[top]-oldest.weight
		remove(oldest)
	}
	return out
}

// heaviest breaks ties by name, so that all nodes choose the same jobs.
func heaviest(weights map[string]int64) (top string) {
	most := int64(0)
	for owner, w := range weights {
		if w > most || w == most && owner < top {
			top, most = owner, w
		}
	}
	return top
}
