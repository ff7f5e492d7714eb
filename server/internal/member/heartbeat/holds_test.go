package heartbeat

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/raftstore"
)

// retainer is a store that records the holds that it receives.
type retainer struct {
	holds     []raftstore.Hold
	from      hlc.Timestamp
	confirmed bool
}

func (r *retainer) ConfirmHolds() { r.confirmed = true }

func (r *retainer) Retain(holds []raftstore.Hold) hlc.Timestamp {
	r.holds = holds
	return r.from
}

// TestHolder: the heartbeat names the holds that the store observes, and nothing while there are none. An answer from
// a driver that was replaced removes no holds.
func TestHolder(t *testing.T) {
	s := &retainer{from: 5}
	var h holdTracker
	reported := func() (version, from uint64) {
		var req locuspb.HeartbeatRequest
		h.report(&req)
		return req.HoldsVersion, req.ReadableFrom
	}
	is := func(wantVersion, wantFrom uint64, holds ...raftstore.Hold) {
		t.Helper()
		version, from := reported()
		require.Equal(t, wantVersion, version)
		require.Equal(t, wantFrom, from)
		require.ElementsMatch(t, holds, s.holds)
	}
	h.update(s, nil)
	is(0, 0)
	h.update(s, &locuspb.Holds{Version: 2<<32 | 1, Held: []*locuspb.Held{{Timestamp: 7, Deadline: 9}}})
	is(2<<32|1, 5, raftstore.Hold{Timestamp: 7, Deadline: 9})
	h.update(s, nil)
	h.update(s, &locuspb.Holds{Version: 1<<32 | 9})
	is(2<<32|1, 5, raftstore.Hold{Timestamp: 7, Deadline: 9})
	h.update(s, &locuspb.Holds{Version: 2<<32 | 2})
	is(0, 0)
	h.update(s, &locuspb.Holds{Version: 1<<32 | 9, Held: []*locuspb.Held{{Timestamp: 7, Deadline: 9}}})
	is(0, 0)
}

// TestHolderConfirms: the first answers after a start may come from a replaced driver, so only later ones confirm the holds.
func TestHolderConfirms(t *testing.T) {
	s := &retainer{}
	var h holdTracker
	h.answered(s, time.Minute)
	h.answered(s, time.Minute+time.Second)
	require.False(t, s.confirmed)
	h.answered(s, time.Minute+confirmHoldsAfter)
	require.True(t, s.confirmed)
}
