package retention

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// second returns the timestamp n seconds after 0.
func second(n int) hlc.Timestamp { return hlc.Timestamp(0).Add(time.Duration(n) * time.Second) }

// sampled returns the holds of a store that has applied ten sequences per second, up to the given one.
func sampled(seconds int) *Holds {
	h := NewHolds(&locuspb.Checkpoint{}, nil)
	for i := 1; i <= seconds; i++ {
		h.Sample(second(i), ids.Seq(10*i), int64(100*i))
	}
	return h
}

// Rule C8: the discard sequence follows the start of the window, once a checkpoint names it, and passes neither the
// checkpoint nor an open reader.
func TestAdvance(t *testing.T) {
	h := sampled(100)
	seq, kept := h.WindowStart(second(100), time.Minute, 0)
	if seq != 400 || kept != second(40) {
		t.Fatalf("the window starts at sequence %d, %s", seq, kept)
	}
	if d := h.Advance(); d != 0 {
		t.Fatalf("discards up to %d without a checkpoint", d)
	}
	if at := h.Acquire(250); at != 250 {
		t.Fatalf("reads at %d", at)
	}
	h.Checkpointed(350, seq)
	if d := h.Advance(); d != 250 {
		t.Fatalf("discards up to %d, with a reader at 250", d)
	}
	h.Release(250)
	if d := h.Advance(); d != 350 || h.Discarded() != d {
		t.Fatalf("discards up to %d, with a checkpoint at 350", d)
	}
	if h.AcquireOld(349) || !h.AcquireOld(350) {
		t.Fatal("a reader may be at the discard sequence, not below")
	}
	if at := h.Acquire(10); at != 350 {
		t.Fatalf("an idle range is read at %d", at)
	}
}

// The discard sequence is never inside an undone interval, whose versions the engine does not have.
func TestAdvanceStepsOverUndoneIntervals(t *testing.T) {
	h := NewHolds(&locuspb.Checkpoint{}, []Interval{{Lo: 100, Hi: 200}})
	h.Checkpointed(150, 150)
	if d := h.Advance(); d != 100 || len(h.Undone()) != 1 {
		t.Fatalf("discards up to %d, %d intervals are left", d, len(h.Undone()))
	}
	h.Checkpointed(200, 200)
	if d := h.Advance(); d != 200 || len(h.Undone()) != 0 {
		t.Fatalf("discards up to %d, %d intervals are left", d, len(h.Undone()))
	}
}

// Rule C9: a held timestamp keeps what is older by up to the difference between clocks, until the deadline.
func TestWindowStartWithAHold(t *testing.T) {
	h := sampled(100)
	if from := h.Retain([]Hold{{Timestamp: second(20), Deadline: second(110)}, {Timestamp: second(10), Deadline: second(50)}}); from != 0 {
		t.Fatalf("keeps everything only from %s on", from)
	}
	if n, oldest := h.Active(second(100)); n != 1 || oldest != second(20) {
		t.Fatalf("%d holds, the oldest at %s", n, oldest)
	}
	if seq, kept := h.WindowStart(second(100), time.Minute, 5*time.Second); seq != 150 || kept != second(15) {
		t.Fatalf("keeps from sequence %d, %s", seq, kept)
	}
	seq, kept := h.WindowStart(second(110), time.Minute, 5*time.Second)
	if seq != 500 || kept != second(50) {
		t.Fatalf("after the deadline: from sequence %d, %s", seq, kept)
	}
	// A hold that comes too late keeps what is left.
	if from := h.Retain([]Hold{{Timestamp: second(20), Deadline: hlc.Max}}); from != second(50) {
		t.Fatalf("a late hold is told %s", from)
	}
	if got, held := h.OldestKept(second(110)), h.OldestHeld(second(110)); got != second(50) || held != second(20) {
		t.Fatalf("keeps %s of the held %s", got, held)
	}
}

// Crash: the state that a checkpoint names is restored. A store without samples keeps what the checkpoint kept.
func TestNewHolds(t *testing.T) {
	h := NewHolds(&locuspb.Checkpoint{Seq: 90, Discard: 40, KeptFrom: uint64(second(4)), Clock: uint64(second(9))}, nil)
	if seq, kept := h.WindowStart(second(100), time.Second, 0); seq != 40 || kept != second(4) || h.Discarded() != 40 {
		t.Fatalf("keeps from sequence %d, %s", seq, kept)
	}
	h = NewHolds(&locuspb.Checkpoint{Seq: 90, Discard: 40, Clock: uint64(second(9))}, nil)
	if from := h.Retain(nil); from != second(9) {
		t.Fatalf("a checkpoint without the field keeps from %s on", from)
	}
}

// TestSavedSamples: the samples of a long hold are bounded, and restarts lose none of the saved ones.
func TestSavedSamples(t *testing.T) {
	for seconds, want := range map[int]int{600: 21, 86400: 181} {
		h := sampled(seconds)
		for range 3 {
			saved := h.SavedSamples(10 * time.Minute)
			if len(saved) != want {
				t.Fatalf("%d samples are saved for %d s, want %d", len(saved), seconds, want)
			}
			h = NewHolds(&locuspb.Checkpoint{Samples: saved}, nil)
		}
		if seq, _ := h.WindowStart(second(1080), 10*time.Minute, 0); seq != 0 {
			t.Fatalf("the window starts at %d before Resume", seq)
		}
		h.Resume()
		if seq, _ := h.WindowStart(second(1080), 10*time.Minute, 0); seq != 4790 {
			t.Fatalf("the window starts at %d", seq)
		}
	}
}

// Rule Y4: a reader that stays behind for weeks needs bounded memory, and the count of its bytes stays close.
func TestY4SamplesAreBounded(t *testing.T) {
	const seconds = 30 * 24 * 3600
	h := NewHolds(&locuspb.Checkpoint{}, nil)
	at := func(i int) hlc.Timestamp { return hlc.Timestamp(0).AddMillis(1000 * int64(i)) }
	for i := 1; i <= seconds; i++ {
		h.Sample(at(i), ids.Seq(i), int64(i))
	}
	require.LessOrEqual(t, len(h.window), maxWindow)
	for _, i := range []int{1, seconds / 2, seconds - 24*3600} {
		require.InEpsilon(t, seconds-i, h.WrittenSince(at(i)), 0.02)
	}
}

// restarted returns the holds of a store that has restarted after 100 seconds.
func restarted() *Holds {
	return NewHolds(&locuspb.Checkpoint{Seq: 1000, Samples: sampled(100).SavedSamples(time.Minute)}, nil)
}

// Rule Y4: the versions of a busy key were written before the restart, and the budget for them must count from then.
func TestY4ARestartKeepsTheAgeOfASequence(t *testing.T) {
	h := restarted()
	h.Sample(second(200), 1010, 100)
	require.InDelta(t, 5400, h.WrittenSince(h.TimeBelow(500)), 300)
}

// Rule Y4: without a placement driver, a restarted store does not know the positions of sinks and backups.
func TestY4OnlyTheBudgetLimitsHistoryUntilTheHoldsAreKnown(t *testing.T) {
	h := restarted()
	h.AwaitResume()
	for i := 101; i <= 400; i++ {
		h.Sample(second(i), ids.Seq(10*i), int64(100*(i-100)))
	}
	start := func() ids.Seq {
		seq, _ := h.WindowStart(second(400), time.Minute, 0)
		return seq
	}
	require.Zero(t, start())
	h.LimitUnread(100*200, second(340))
	require.EqualValues(t, 2000, start())
	h.Resume()
	require.EqualValues(t, 3400, start())
}
