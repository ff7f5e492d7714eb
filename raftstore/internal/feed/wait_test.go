package feed

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// wakingStore counts how often requests are woken, and does not run them.
type wakingStore struct {
	Store
	wakes int
}

func (s *wakingStore) Go(func())      { s.wakes++ }
func (s *wakingStore) Yield()         {}
func (s *wakingStore) Stopped() error { return nil }

type oneRange struct{ Range }

func (oneRange) ID() ids.RangeID { return 1 }

// A tick that is not thorough visits the parked requests of a range only when the wait of one of them ends.
func TestTicksSkipRequestsThatAreNotDue(t *testing.T) {
	now, store := time.Second, &wakingStore{}
	fs := New(Options{Store: store, Monotonic: func() time.Duration { return now }, WaitingBytes: 1 << 20})
	w := fs.Watch(oneRange{}, 1)
	w.led.Store(int64(now))
	park := func(until time.Duration) *request {
		q := &request{feeds: fs, op: &locuspb.ChangesRequest{}, span: keys.KeyspaceSpan(1), from: 1, until: until}
		q.wait(w, nil)
		return q
	}
	wakesAt := func(at time.Duration) int {
		now, store.wakes = at, 0
		fs.Tick(false)
		return store.wakes
	}
	park(30 * time.Second)
	marker := park(40 * time.Second)
	require.Zero(t, wakesAt(2*time.Second))
	marker.until = 0 // any visit would wake it
	require.Zero(t, wakesAt(3*time.Second))
	marker.until = 40 * time.Second
	park(5 * time.Second)
	for _, end := range []time.Duration{5 * time.Second, 30 * time.Second, 40 * time.Second} {
		require.Equal(t, []int{0, 1}, []int{wakesAt(end - 1), wakesAt(end)}, end)
	}
}
