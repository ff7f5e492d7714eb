package client

import (
	"time"

	"github.com/locuskv/locus/internal/ids"
)

// window is the number of writes of a BulkWriter that may be unacknowledged. It begins small and doubles with each
// round trip, up to most. When a range refuses writes because it is overloaded, the window is halved, and from then on
// it grows slowly. So a writer sends what the cluster can take, and if its process is killed, the results that the
// cluster keeps for it are few.
//
// Writes beyond what keeps the cluster busy only wait in its queues, in front of other clients. So the window also shrinks
// when writes take much longer than the fastest one to the same store, which stands for the network and the disk.
type window struct {
	size, most int
	steady     int    // the size from which the window grows slowly
	grown      int    // writes that were acknowledged since the window last grew slowly
	cutAt      uint64 // refusals and delays of writes up to this number belong to the last cut

	fastest map[ids.StoreID]time.Duration
	round   windowRound
}

// windowRound sums up the round trips of one window of writes.
type windowRound struct {
	writes, late  int
	took, allowed time.Duration
	ranges        map[ids.RangeID]struct{}
}

// roundTrip describes an acknowledged write.
type roundTrip struct {
	number  uint64
	rangeID ids.RangeID
	store   ids.StoreID
	took    time.Duration
}

const (
	firstWindow = 256
	leastWindow = 16
	// queueTarget is how long writes may queue on average. If the fastest round trip is longer, they may queue for that long.
	queueTarget = 100 * time.Millisecond
	// Delays do not shrink the window below writesPerRange for each range that is written, nor below firstWindow. With fewer
	// writes in a Raft entry, its fixed cost would lower the throughput instead of the delay.
	writesPerRange = 8
)

func newWindow(most int) window {
	return window{size: min(firstWindow, most), most: most, steady: most, fastest: make(map[ids.StoreID]time.Duration)}
}

// acknowledged enlarges the window after n writes were acknowledged.
func (w *window) acknowledged(n int) {
	if w.size >= w.steady {
		if w.grown += n; w.grown < w.size {
			return
		}
		n, w.grown = max(w.size/16, 1), 0
	}
	w.size = min(w.size+n, w.most)
}

// overloaded makes the window smaller after the write with the given number was refused because of overload. accepted
// is the number of the latest write. Those up to it were given to the writer before it knew, so their refusals change
// nothing more.
func (w *window) overloaded(number, accepted uint64) {
	if number <= w.cutAt {
		return
	}
	w.cut(max(w.size/2, leastWindow), accepted)
}

// measure records a round trip. After a window of them that took too long, it shrinks the window in proportion, by half at
// most. accepted is as for overloaded.
func (w *window) measure(t roundTrip, accepted uint64) {
	fastest, ok := w.fastest[t.store]
	if !ok || t.took < fastest {
		fastest, w.fastest[t.store] = t.took, t.took
	}
	if t.number <= w.cutAt {
		return
	}
	w.round.add(t, fastest+max(fastest, queueTarget))
	if w.round.writes < w.size {
		return
	}
	r := w.round
	w.round = (windowRound{})
	if r.took <= r.allowed {
		return
	}
	least := max(firstWindow, writesPerRange*len(r.ranges))
	if r.late == r.writes && w.size <= least+least/4 {
		clear(w.fastest) // a small window has not helped, so the path itself has become slower
	}
	if w.size > least {
		w.cut(max(int(float64(w.size)*r.allowed.Seconds()/r.took.Seconds()), w.size/2, least), accepted)
	}
}

func (w *window) cut(size int, accepted uint64) {
	w.size = min(size, w.most)
	w.steady = w.size
	w.grown = 0
	w.cutAt = accepted
	w.round = windowRound{}
}

func (r *windowRound) add(t roundTrip, allowed time.Duration) {
	if r.ranges == nil {
		r.ranges = make(map[ids.RangeID]struct{})
	}
	r.ranges[t.rangeID] = struct{}{}
	r.writes++
	r.took += t.took
	r.allowed += allowed
	if t.took > allowed {
		r.late++
	}
}
