package heartbeat

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/raftstore"
)

// holdStore is the part of *raftstore.Store that keeps held timestamps readable.
type holdStore interface {
	Retain(holds []raftstore.Hold) (from hlc.Timestamp)
	ConfirmHolds()
}

// holdTracker passes the cluster's holds on to the store, and reports which of them the store observes. Only the
// reporter's goroutine uses it.
type holdTracker struct {
	seen uint64        // the highest version received; a lower one is from a replaced driver, which may lack holds
	kept uint64        // the version that the store observes; 0: there are no holds
	from hlc.Timestamp // older timestamps may have been dropped before the store learned of the holds
	// confirmAt is the time, on the monotonic clock, from which answers confirm the holds; 0 before the first answer.
	confirmAt time.Duration
}

// confirmHoldsAfter is longer than a replaced driver keeps answering, which is about two election timeouts. Such a driver
// may lack holds, and a node that has just started can't tell it from the current one.
const confirmHoldsAfter = 5 * time.Second

// answered is called after update, with the time at which the heartbeat was sent.
func (h *holdTracker) answered(s holdStore, sent time.Duration) {
	if h.confirmAt == 0 {
		h.confirmAt = sent + confirmHoldsAfter
	}
	if sent >= h.confirmAt {
		s.ConfirmHolds()
	}
}

// update applies the holds in an answer; nil: no change.
func (h *holdTracker) update(s holdStore, m *locuspb.Holds) {
	if m == nil || m.Version < h.seen {
		return
	}
	holds := make([]raftstore.Hold, len(m.Held))
	for i, x := range m.Held {
		holds[i] = raftstore.Hold{Timestamp: hlc.Timestamp(x.Timestamp), Deadline: hlc.Timestamp(x.Deadline), Yields: x.Yields}
	}
	h.seen, h.kept = m.Version, m.Version
	h.from = s.Retain(holds)
	if len(holds) == 0 {
		h.kept, h.from = 0, 0
	}
}

func (h *holdTracker) report(req *locuspb.HeartbeatRequest) {
	req.HoldsVersion, req.ReadableFrom = h.kept, uint64(h.from)
}
