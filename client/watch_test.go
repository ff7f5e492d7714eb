package client

import (
	"context"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// feedFake returns a cluster whose nodes begin watches, and answer other requests for changes with what next returns. If that
// is nil, the request stays parked.
func feedFake(t *testing.T, next func(*locuspb.ChangesRequest) *locuspb.Response) (*fake, *Keyspace) {
	f := newFake(t, 1)
	f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
		op := r.GetChanges()
		switch {
		case op == nil:
			return nil, true
		case op.Kind == locuspb.ChangesRequest_BEGIN:
			return emptyPage(op, max(op.From, 1)), true
		}
		resp := next(op)
		return resp, resp != nil
	}
	return f, f.open().Keyspace("default")
}

func emptyPage(op *locuspb.ChangesRequest, to uint64) *locuspb.Response {
	return &locuspb.Response{Result: &locuspb.Response_Changes{Changes: &locuspb.ChangesResponse{
		Span: op.Span, To: to, Expiries: op.Expiries,
	}}}
}

func (db *DB) liveOps() int {
	_, live := db.driver.Stats()
	return live
}

func awaitWatch(t *testing.T, what string, f func() bool) {
	t.Helper()
	require.Eventually(t, f, 20*time.Second, time.Millisecond, what)
}

func TestAWatchEndsWithoutLeftovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ks := feedFake(t, func(*locuspb.ChangesRequest) *locuspb.Response { return nil })
		const watchers = 100
		goroutines := runtime.NumGoroutine()
		for i := range watchers {
			watching, cancel := context.WithCancel(ctx)
			w, err := ks.Watch(watching, ks.All(), Hold(time.Minute))
			require.NoError(t, err)
			ended := make(chan error)
			go func() {
				var last error
				for _, last = range w.Changes() {
				}
				ended <- last
			}()
			if i%2 == 0 {
				w.Close()
				require.NoError(t, <-ended)
			} else {
				cancel()
				require.ErrorIs(t, <-ended, context.Canceled)
			}
			t.Cleanup(cancel)
			require.NotZero(t, w.Position().Timestamp())
		}
		awaitWatch(t, "no operations and goroutines", func() bool { return ks.db.liveOps() == 0 && runtime.NumGoroutine() < goroutines+watchers/4 })
	})
}

func TestAWatchEndsWithItsDB(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ks := feedFake(t, func(*locuspb.ChangesRequest) *locuspb.Response { return nil })
		w, err := ks.Watch(ctx, ks.All())
		require.NoError(t, err)
		require.NoError(t, ks.db.Close())
		_, err = w.next()
		require.ErrorIs(t, err, ErrClosed)
	})
}

// A watch holds newer positions, and releases each hold only when it has the next.
func TestAWatchHoldsItsPositions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pages := 0
		f, ks := feedFake(t, func(op *locuspb.ChangesRequest) *locuspb.Response {
			pages++
			if pages > 1 {
				return nil
			}
			return emptyPage(op, op.From+7)
		})
		ks.db.watchHoldEvery = 5 * time.Millisecond
		w, err := ks.Watch(ctx, ks.All(), From(100), Hold(time.Hour))
		require.NoError(t, err)
		defer w.Close()
		go func() { _, _ = w.next() }()
		awaitWatch(t, "only the newer position is held", func() bool {
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.holds[len(f.released)].Timestamp == 107
		})
		f.mu.Lock()
		defer f.mu.Unlock()
		require.EqualValues(t, 100, f.holds[0].Timestamp)
		require.Equal(t, time.Hour.Milliseconds(), f.holds[0].DurationMs)
		require.Contains(t, []int{1, 2}, len(f.holds)-len(f.released))
	})
}

// The hold followed the changes that were delivered, so it left the position that a slow caller had saved. And it was made anew
// each minute, so a caller that was stuck kept old data in the whole cluster for ever.
func TestAHoldStaysAtThePositionThatWasTaken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pages := 0
		f, ks := feedFake(t, func(op *locuspb.ChangesRequest) *locuspb.Response {
			pages++
			if pages > 1 {
				return nil
			}
			return emptyPage(op, op.From+7)
		})
		ks.db.watchHoldEvery = time.Millisecond
		w, err := ks.Watch(ctx, ks.All(), From(100), Hold(time.Hour), Resolved(minResolved))
		require.NoError(t, err)
		defer w.Close()
		w.Position()
		for c, err := range w.Changes() { // the second mark comes a hundred rounds of holds after the first
			require.NoError(t, err)
			if c.Timestamp == 107 {
				break
			}
		}
		held := func() (at []uint64) {
			f.mu.Lock()
			defer f.mu.Unlock()
			for _, h := range f.holds {
				at = append(at, h.Timestamp)
			}
			return at
		}
		require.Equal(t, []uint64{100}, held())
		w.Position()
		awaitWatch(t, "the next position is held", func() bool { return slices.Equal(held(), []uint64{100, 107}) })
	})
}

// A watch that has failed ends its requests and holds nothing newer, even if its caller does not close it.
func TestAFailedWatchEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		f, ks := feedFake(t, func(*locuspb.ChangesRequest) *locuspb.Response {
			asked++
			if asked == 2 {
				return refuse(&api.KeyspaceNotFoundError{Name: "#1"})
			}
			return nil
		})
		_, err := ks.Split(ctx, []byte("m"))
		require.NoError(t, err)
		w, err := f.open().Keyspace("default").watchAll(From(100), Hold(time.Hour))
		require.NoError(t, err)
		for range 2 {
			_, err = w.next()
			require.ErrorAs(t, err, new(*KeyspaceNotFoundError))
		}
		require.Error(t, w.ctx.Err(), "the holds are renewed until this context ends")
		require.Zero(t, w.ks.db.liveOps())
	})
}

func (k *Keyspace) watchAll(opts ...WatchOption) (*Watcher, error) {
	return k.Watch(ctx, k.All(), opts...)
}

// A released node does not know the request. Watch says which node that is, and a watch that has begun waits for a newer one.
func TestWatchOnAReleasedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unknown := func() *locuspb.Response {
			return refuse(&api.InvalidArgumentError{Reason: "the request names no operation"})
		}
		asked := 0
		f, ks := feedFake(t, func(op *locuspb.ChangesRequest) *locuspb.Response {
			asked++
			if asked != 2 {
				return unknown()
			}
			page := emptyPage(op, op.From+1)
			page.GetChanges().Changes = []*locuspb.Change{{Key: append(op.Span.Start, 'k'), Timestamp: op.From + 1}}
			return page
		})
		w, err := ks.watchAll()
		require.NoError(t, err)
		c, err := w.next()
		require.NoError(t, err)
		require.Equal(t, "k", string(c.Key))
		w.Close()

		f.mu.Lock()
		f.intercept = func(ids.StoreID, *locuspb.Request) (*locuspb.Response, bool) { return unknown(), true }
		f.mu.Unlock()
		_, err = ks.watchAll()
		require.ErrorAs(t, err, new(*UnavailableError))
		require.ErrorContains(t, err, "the node of store s1 runs an earlier release")
	})
}
