package retention

import (
	"slices"
	"sort"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

const (
	// savedPerWindow is the number of samples that a checkpoint saves for each retention window. Versions from before a
	// restart are kept up to this fraction of a window longer than necessary.
	savedPerWindow = 20
	// maxSaved bounds the saved samples when a hold keeps many windows.
	maxSaved = 256
	// maxWindow bounds the samples in memory, which take 3 MiB then. Those of the last day are never thinned.
	maxWindow = 1 << 17
)

// SavedSamples returns the samples for a checkpoint: the last one of each period of the clock. The periods are the same
// in every process, so repeated restarts don't thin the samples any further.
func (h *Holds) SavedSamples(retention time.Duration) []*locuspb.SeqSample {
	h.mu.Lock()
	all := slices.DeleteFunc(slices.Concat(h.restored, h.window), func(s sample) bool { return s.seq <= h.permitted })
	h.mu.Unlock()
	all = thin(all, max(retention/savedPerWindow, time.Millisecond))
	saved := make([]*locuspb.SeqSample, len(all))
	for i, s := range all {
		saved[i] = &locuspb.SeqSample{Clock: uint64(s.ts), Seq: uint64(s.seq), Written: s.written}
	}
	return saved
}

// thin applies lastOfEach, and doubles the period until at most maxSaved samples are left.
func thin(samples []sample, period time.Duration) []sample {
	for samples = lastOfEach(samples, period); len(samples) > maxSaved; samples = lastOfEach(samples, period) {
		period *= 2
	}
	return samples
}

// lastOfEach keeps the last sample of each period, in place.
func lastOfEach(samples []sample, period time.Duration) []sample {
	kept := samples[:0]
	for i, s := range samples {
		if i+1 == len(samples) || s.ts.Sub(0)/period < samples[i+1].ts.Sub(0)/period {
			kept = append(kept, s)
		}
	}
	return kept
}

// AwaitResume makes WindowStart keep all history within the budget until Resume, because the store does not know yet
// what sinks and backups need (rule Y4).
func (h *Holds) AwaitResume() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unsure = true
}

// Resume lets WindowStart use the samples from before the restart, and reports whether there are any.
//
// REQUIRES: the current holds and frontiers, if there are any, were passed to Retain and KeepUnread (rules C9 and Y4).
func (h *Holds) Resume() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	// If the clock was set back, samples from its future would block the newer ones.
	older := slices.DeleteFunc(h.restored, func(s sample) bool { return len(h.window) > 0 && s.ts > h.window[0].ts })
	h.window, h.restored = append(older, h.window...), nil
	h.unsure = false
	return len(older) > 0
}

// SeqAt returns the sequence of the last sample at or before a time; 0 if there is none.
func (h *Holds) SeqAt(t hlc.Timestamp) (seq ids.Seq) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, samples := range [][]sample{h.restored, h.window} {
		if i := sort.Search(len(samples), func(i int) bool { return samples[i].ts > t }); i > 0 {
			seq = samples[i-1].seq
		}
	}
	return ClampUndone(seq, h.undone)
}

// TimeOf returns the time of the first sample that WindowStart can use at or above a sequence, or now if there is none.
func (h *Holds) TimeOf(seq ids.Seq, now hlc.Timestamp) hlc.Timestamp {
	h.mu.Lock()
	defer h.mu.Unlock()
	if i := sort.Search(len(h.window), func(i int) bool { return h.window[i].seq >= seq }); i < len(h.window) {
		return h.window[i].ts
	}
	return now
}
