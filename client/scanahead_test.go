package client

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

func globalKey(i int) []byte { return keys.Layout{ID: 1}.Encode(fmt.Appendf(nil, "%04d", i)) }

// withRanges returns a keyspace of ranges with two records each, and its keys. The client knows all routes.
func withRanges(t *testing.T, ranges int, change ...func(*Options)) (f *fake, ks *Keyspace, all []string) {
	f = newFake(t, 3)
	for i := range 2 * ranges {
		all = append(all, fmt.Sprintf("%04d", i))
		f.put(globalKey(i), fakeVersion{ts: f.now(), value: []byte("old")})
		if i > 0 && i%2 == 0 {
			f.split(globalKey(i))
		}
	}
	ks = f.open(change...).Keyspace("default")
	require.Equal(t, all, scanAll(t, ks, ks.All()))
	return f, ks, all
}

func (f *fake) setIntercept(intercept func(ids.StoreID, *locuspb.Request) (*locuspb.Response, bool)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.intercept = intercept
}

// TestScanWhileRangesChange: splits and merges under the requests that are ahead leave no gap and no duplicate (rule
// L26), and a loop that ends early leaves no request.
func TestScanWhileRangesChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, all := withRanges(t, 20)
		rnd := rand.New(rand.NewPCG(1, 2))
		f.setIntercept(func(ids.StoreID, *locuspb.Request) (*locuspb.Response, bool) {
			i := 1 + rnd.IntN(len(f.ranges)-2)
			switch rnd.IntN(20) {
			case 0:
				f.splitLocked(globalKey(rnd.IntN(len(all))))
			case 1:
				if left, right := f.ranges[i], f.ranges[i+1]; right != f.tail() {
					left.desc = left.desc.Clone()
					left.desc.Span.End, left.desc.Epoch.Bounds = right.desc.Span.End, max(left.desc.Epoch.Bounds, right.desc.Epoch.Bounds)+1
					f.ranges = slices.Delete(f.ranges, i+1, i+2)
				}
			}
			return nil, true
		})
		for i := range 96 {
			want, limit := slices.Clone(all), []int{0, 3, 17, 300}[i%4]
			opts := []ReadOption{Limit(limit), PageBytes([]int{0, 1, 200}[i%3])}
			if i/12%2 == 0 {
				opts = append(opts, Reverse())
				slices.Reverse(want)
			}
			if i/24%2 == 0 {
				opts = append(opts, AtTimestamp(Timestamp(ks.db.Token())))
			}
			if limit > 0 {
				want = want[:min(limit, len(want))]
			}
			require.Equal(t, want, scanAll(t, ks, ks.All(), opts...), i)
			for range ks.Scan(ctx, ks.All(), opts...) {
				break
			}
			_, live := ks.db.driver.Stats()
			require.Zero(t, live)
		}
	})
}

// TestScanNeedsOnlyTheRangesThatItReaches: a range that does not answer neither fails nor delays a scan that ends
// before it.
func TestScanNeedsOnlyTheRangesThatItReaches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, all := withRanges(t, 20)
		at := AtTimestamp(Timestamp(ks.db.Token()))
		silent := f.ranges[1+5].desc.ID
		began := time.Now()
		f.setIntercept(func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			return nil, r.RangeId != uint64(silent)
		})
		require.Equal(t, all[:10], scanAll(t, ks, ks.All(), at, Limit(10)))
		require.Equal(t, all[:5], scanAll(t, ks, ks.All(), Limit(5)))
		require.Less(t, time.Since(began), time.Second)

		var got []string
		var failed error
		for item, err := range ks.Scan(ctx, ks.All(), at) {
			failed = err
			if err == nil {
				got = append(got, string(item.Key))
			}
		}
		require.Equal(t, all[:10], got)
		require.ErrorAs(t, failed, new(*DeadlineError))
	})
}

// TestL27SmallScansAreFresh: a scan with a small limit sees the latest write of each range that it reaches, however far
// the clock of that range leads, and asks few others.
func TestL27SmallScansAreFresh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ranges = 200
		f, ks, _ := withRanges(t, ranges)
		for _, reverse := range []bool{false, true} {
			for limit, mostAsked := range map[int]int{2: 1, 3: 4, 8: 4, 9: 32, 64: 32, 65: ranges} {
				last, opts := globalKey(limit-1), []ReadOption{Limit(limit)}
				if reverse {
					last, opts = globalKey(2*ranges-limit), append(opts, Reverse())
				}
				f.mu.Lock()
				written := f.now()
				if limit > 2 { // the fake reads the newest data at its own clock
					written = max(written, hlc.Timestamp(ks.db.Token())).Add(time.Second)
				}
				f.put(last, fakeVersion{ts: written, value: []byte("new")})
				f.mu.Unlock()
				asked := map[uint64]bool{}
				f.setIntercept(func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
					asked[r.RangeId] = true
					if r.GetClockAt() != nil && api.SpanFromProto(r.GetClockAt().Span).Contains(last) {
						return &locuspb.Response{Result: &locuspb.Response_ClockAt{ClockAt: &locuspb.ClockResponse{Clock: uint64(written)}}}, true
					}
					return nil, true
				})
				var items []Item
				for item, err := range ks.Scan(ctx, ks.All(), opts...) {
					require.NoError(t, err)
					items = append(items, item)
				}
				f.setIntercept(nil)
				require.Len(t, items, limit)
				require.Equal(t, Timestamp(written), items[limit-1].Timestamp, "limit %d", limit)
				require.LessOrEqual(t, len(asked), mostAsked, "limit %d", limit)
				time.Sleep(2 * time.Second)
			}
		}
	})
}

// TestScanOfOneRangeIsOneRequest: reading ahead costs a scan of one page nothing.
func TestScanOfOneRangeIsOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, ks, _ := withRanges(t, 3)
		for _, consistency := range []ReadOption{Linearizable(), Eventual(), AtTimestamp(Timestamp(ks.db.Token()))} {
			before := ks.db.Stats().Requests
			require.Len(t, scanAll(t, ks, ks.Span(nil, []byte("0002")), consistency), 2)
			require.Len(t, scanAll(t, ks, ks.All(), consistency, Limit(2)), 2)
			require.Equal(t, before+2, ks.db.Stats().Requests)
		}
	})
}

// TestScanLeavesRoomInTheQueue: the requests that are ahead do not take the places that the loop's own operations need.
func TestScanLeavesRoomInTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, _ := withRanges(t, 20)
		at, first := AtTimestamp(Timestamp(ks.db.Token())), f.ranges[1].desc.ID
		ks = f.open(func(o *Options) { o.MaxInFlight = 8 }).Keyspace("default")
		scanAll(t, ks, ks.All(), at)
		f.setIntercept(func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			return nil, r.RangeId == uint64(first)
		})
		for item, err := range ks.Scan(ctx, ks.All(), at) {
			require.NoError(t, err)
			synctest.Wait()
			_, err = ks.Get(ctx, item.Key)
			require.NoError(t, err)
			break
		}
	})
}

// TestConcurrentScansShareTheQueue: a fresh timestamp takes one place in the client's queue, whatever its ranges.
func TestConcurrentScansShareTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, _ := withRanges(t, 60, func(o *Options) { o.MaxInFlight = 16 })
		f.setIntercept(func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) { return nil, r.GetClockAt() == nil })
		failed := make(chan error, 8)
		for range cap(failed) {
			go func() {
				for _, err := range ks.Scan(ctx, ks.All()) {
					failed <- err
					break
				}
			}()
			synctest.Wait()
		}
		_, err := ks.Get(ctx, []byte("0000"))
		require.NoError(t, err)
		f.setIntercept(nil)
		for range cap(failed) {
			require.NoError(t, <-failed)
		}
	})
}
