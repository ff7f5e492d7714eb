package client

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
)

// held returns how many holds were made, and how many of them were not released.
func (f *fake) held() (made, left int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.holds), len(f.holds) - len(f.released)
}

// TestRunsHold: a run with Hold holds its timestamp before it begins, and releases it however it ends. A run without
// Hold makes none.
func TestRunsHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, want := withKeys(t)
		count := NewRangeFunc[struct{}, int]("count")
		is := func(wantMade int) {
			t.Helper()
			made, left := f.held()
			require.Equal(t, wantMade, made)
			require.Zero(t, left)
		}
		_, err := count.Run(ctx, ks.All(), struct{}{})
		require.NoError(t, err)
		is(0)
		r, err := count.Do(ctx, ks.All(), struct{}{}, Hold(30*time.Minute))
		require.NoError(t, err)
		require.Equal(t, len(want), r.Value)
		is(1)
		h := f.holds[0]
		require.EqualValues(t, r.Timestamp, h.Timestamp)
		require.Equal(t, 30*time.Minute.Milliseconds(), h.DurationMs)
		require.Equal(t, "function count", h.Owner)
		require.Equal(t, string(h.Id), f.released[0])

		at := Timestamp(ks.db.Token())
		require.Len(t, collect(t, ks, AtTimestamp(at), Hold(time.Minute)), len(want))
		is(2)
		require.EqualValues(t, at, f.holds[1].Timestamp)
		require.NotEqual(t, h.Id, f.holds[1].Id)
		for range streamKeys.Stream(ctx, ks.All(), struct{}{}, Hold(time.Minute)) {
			break
		}
		is(3)
		cut, cancel := context.WithCancel(ctx)
		defer cancel()
		for range streamKeys.Stream(cut, ks.All(), struct{}{}, Hold(time.Minute)) {
			cancel()
			break
		}
		is(4)
		_, err = NewRangeFunc[struct{}, int]("unknown").Run(ctx, ks.All(), struct{}{}, Hold(time.Minute))
		require.Error(t, err)
		is(5)
	})
}

// TestARunWithoutItsHold: a run does not begin if its timestamp can't be held.
func TestARunWithoutItsHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, _ := withKeys(t)
		f.noHolds = &api.TimestampUnavailableError{Timestamp: 5, Oldest: 7, Reason: "gone"}
		progress := 0
		_, err := NewRangeFunc[struct{}, int]("count").Run(ctx, ks.All(), struct{}{}, AtTimestamp(5), Hold(time.Minute), OnProgress(func(Progress) { progress++ }))
		var gone *TimestampUnavailableError
		require.True(t, errors.As(err, &gone) && gone.Oldest == 7, "%v", err)
		require.Zero(t, progress)
		_, err = ks.db.Snapshot(ctx, AtTimestamp(5), Hold(time.Minute))
		require.True(t, errors.As(err, &gone) && gone.Oldest == 7, "%v", err)
	})
}

// TestCloseWaitsForReleases: a hold whose making has failed may exist all the same, so Close returns when it is released.
func TestCloseWaitsForReleases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, _ := withKeys(t)
		f.noHolds = &api.TimestampUnavailableError{Timestamp: 5, Oldest: 7, Reason: "gone"}
		answer := make(chan struct{})
		f.onRelease = func() { <-answer }
		_, err := ks.db.Snapshot(ctx, AtTimestamp(5), Hold(time.Minute))
		require.Error(t, err)
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			_ = ks.db.Close()
		}()
		select {
		case <-closed:
			t.Error("Close did not wait")
		case <-time.After(500 * time.Millisecond): // Close waits for other answers up to 100 ms
		}
		close(answer)
		<-closed
		_, left := f.held()
		require.Equal(t, -1, left) // released, and never made
	})
}

func TestSnapshotsHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, _ := withKeys(t)
		free, err := ks.db.Snapshot(ctx)
		require.NoError(t, err)
		require.NoError(t, free.Close())
		made, _ := f.held()
		require.Zero(t, made)

		s, err := ks.db.Snapshot(ctx, Hold(time.Minute))
		require.NoError(t, err)
		made, left := f.held()
		require.Equal(t, 1, made)
		require.Equal(t, 1, left)
		require.EqualValues(t, s.Timestamp(), f.holds[0].Timestamp)
		require.NoError(t, s.Close())
		_, left = f.held()
		require.Zero(t, left)
	})
}

// TestRenew: a renewal names the hold and the timestamp of the snapshot. There is none without a hold, nor after Close.
func TestRenew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, _ := withKeys(t)
		var invalid *InvalidArgumentError
		free, err := ks.db.Snapshot(ctx)
		require.NoError(t, err)
		require.ErrorAs(t, free.Renew(ctx, time.Minute), &invalid)

		s, err := ks.db.Snapshot(ctx, Hold(time.Minute))
		require.NoError(t, err)
		require.NoError(t, s.Renew(ctx, time.Hour))
		require.Equal(t, f.holds[0].Id, f.holds[1].Id)
		require.Equal(t, f.holds[0].Timestamp, f.holds[1].Timestamp)
		require.Equal(t, time.Hour.Milliseconds(), f.holds[1].DurationMs)

		// Otherwise the release could overtake a renewal, and the hold would stay for an hour.
		waits := false
		f.onHold = func() {
			if waits = !s.mu.TryLock(); !waits {
				s.mu.Unlock()
			}
		}
		require.NoError(t, s.Renew(ctx, time.Minute))
		require.True(t, waits, "Close does not wait for a renewal")
		require.NoError(t, s.Close())
		require.Equal(t, []string{string(f.holds[0].Id)}, f.released)
		require.ErrorAs(t, s.Renew(ctx, time.Minute), &invalid)
		require.Len(t, f.holds, 3)
	})
}

// TestRenewOfAnEarlierRelease: a driver of an earlier release ends a hold after an hour, and says that the timestamp is
// gone or the limit reached. The error tells why.
func TestRenewOfAnEarlierRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, _ := withKeys(t)
		gone := &api.TimestampUnavailableError{Timestamp: 5, Oldest: 7, Reason: "let go"}
		for _, c := range []struct {
			renewableUntil uint64
			age            time.Duration
			refusal        error
			earlier        bool
		}{
			{0, time.Hour, gone, true},
			{0, time.Hour, &api.LimitError{What: "seconds that a hold can be renewed for", Limit: 3600, Got: 3601}, true},
			{0, 0, gone, false},
			{9, time.Hour, gone, false},
		} {
			f.noHolds, f.renewableUntil = nil, c.renewableUntil
			s, err := ks.db.Snapshot(ctx, Hold(time.Minute))
			require.NoError(t, err)
			s.hold.made = s.hold.made.Add(-c.age)
			require.NoError(t, s.Renew(ctx, time.Minute))
			f.noHolds = c.refusal
			err = s.Renew(ctx, time.Minute)
			require.True(t, errors.As(err, new(*TimestampUnavailableError)) || errors.As(err, new(*LimitError)), "%v", err)
			require.Equal(t, c.earlier, strings.Contains(err.Error(), "the cluster has nodes of an earlier release, which hold a timestamp for at most an hour"), "%v", err)
			require.NoError(t, s.Close())
		}
	})
}

// TestAHeldStreamFailsOver: if the gateway of a held stream fails, another one continues it at the same timestamp and
// with the same version.
func TestAHeldStreamFailsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, want := withKeys(t)
		var attempts []*locuspb.RunRequest
		f.mu.Lock()
		f.onPage = func(_ *fakeNode, r *locuspb.RunRequest, i int, _ *locuspb.RunResponse) error {
			if i == 0 {
				attempts = append(attempts, r)
			}
			if i == 3 {
				return status.Error(codes.Unavailable, "the gateway is gone")
			}
			return nil
		}
		f.mu.Unlock()
		require.Equal(t, want, collect(t, ks, KeyOrder(), Hold(time.Minute)))
		require.Greater(t, len(attempts), 3)
		require.Zero(t, attempts[0].Version)
		for _, a := range attempts[1:] {
			require.Equal(t, f.holds[0].Timestamp, a.Timestamp)
			require.Equal(t, uint32(3), a.Version)
		}
		made, left := f.held()
		require.Equal(t, 1, made)
		require.Zero(t, left)
	})
}

// refuseHolds makes the cluster answer requests for holds with an error, or grant them again.
func (f *fake) refuseHolds(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.noHolds = err
}

func TestWatchesAndSinksReportARefusedHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var answered atomic.Bool
		f, ks := feedFake(t, func(op *locuspb.ChangesRequest) *locuspb.Response {
			if answered.Swap(true) {
				return nil
			}
			return emptyPage(op, uint64(hlc.FromTime(time.Now())))
		})
		ks.db.watchHoldEvery = time.Second
		w, err := ks.Watch(ctx, ks.All(), From(100), Hold(time.Hour))
		require.NoError(t, err)
		defer w.Close()
		full := &LimitError{What: "the number of holds"}
		f.refuseHolds(full)
		go func() { _, _ = w.next() }()
		time.Sleep(5 * time.Second)
		require.Equal(t, full, w.HoldError())
		process := func() *Sink {
			s := &Sink{ks: ks, id: "crm", created: 7, lease: time.Minute, saved: w.Position()}
			s.holdSaved(ctx)
			return s
		}
		require.Equal(t, full, process().notHeld)

		f.refuseHolds(nil)
		time.Sleep(5 * time.Second)
		require.NoError(t, errors.Join(w.HoldError(), process().notHeld, process().notHeld))
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, h := range f.holds[len(f.holds)-2:] {
			require.Equal(t, "crm/7", h.Name, "each process of a sink replaces the hold of the one before")
		}
	})
}
