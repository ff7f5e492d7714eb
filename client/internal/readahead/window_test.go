package readahead

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/keys"
)

const roundTrip = time.Second

// model has the records 0 to records-1, by default of one byte each, in ranges. Tests run in bubbles, which report a goroutine
// that is left.
type model struct {
	records int
	reverse bool
	pool    Pool

	mu          sync.Mutex
	edges, hint []int // the first records of all ranges but the first: as they are, and as the reader believes
	// before is called with the lock when a request arrives.
	before   func(first int) error
	delay    func() time.Duration
	requests int
	served   int // bytes
	size     func(record int) int
}

func newModel(ranges, perRange int) *model {
	m := &model{records: ranges * perRange, pool: Pool{MaxRequests: 1000, MaxBytes: 1 << 30}}
	for r := 1; r < ranges; r++ {
		m.edges = append(m.edges, r*perRange)
	}
	m.hint, m.size = m.edges, func(int) int { return 1 }
	m.before, m.delay = func(int) error { return nil }, func() time.Duration { return roundTrip }
	return m
}

func key(i int) []byte    { return []byte{byte(i >> 24), byte(i >> 16), byte(i >> 8), byte(i)} }
func number(k []byte) int { return int(k[0])<<24 | int(k[1])<<16 | int(k[2])<<8 | int(k[3]) }

// first returns the first record of a read of a span, and the bounds of its range.
func (m *model) first(edges []int, span keys.Span) (record, start, end int) {
	record = number(span.Start)
	if m.reverse {
		record = number(span.End) - 1
	}
	i, _ := slices.BinarySearch(edges, record+1)
	bounds := slices.Concat([]int{0}, edges, []int{m.records})
	return record, bounds[i], bounds[i+1]
}

func (m *model) fetch(ctx context.Context, r Request[[]int]) (p Page[[]int], _ error) {
	m.mu.Lock()
	m.requests++
	delay := m.delay()
	m.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return p, ctx.Err()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	at, start, end := m.first(m.edges, r.Span)
	if err := m.before(at); err != nil {
		return p, err
	}
	step := 1
	if m.reverse {
		step = -1
	}
	for ; at >= start && at < end && r.Span.Contains(key(at)) && p.Bytes < r.Bytes && (r.Limit == 0 || p.Records < r.Limit); at += step {
		p.Data = append(p.Data, at)
		p.Bytes = p.Bytes + m.size(at)
		p.Records = p.Records + 1
	}
	m.served += p.Bytes
	if at >= 0 && r.Span.Contains(key(at)) && (r.Limit == 0 || p.Records < r.Limit) {
		p.Next = key(at)
		if m.reverse {
			p.Next = key(at + 1)
		}
	}
	return p, nil
}

func (m *model) open(ctx context.Context, page, width int, limit uint64) *Window[[]int] {
	return Open(ctx, keys.Span{Start: key(0), End: key(m.records)}, Options[[]int]{
		Reverse: m.reverse, Limit: limit, PageBytes: page, Width: width, Pool: &m.pool, Fetch: m.fetch,
		Range: func(span keys.Span, _ bool) (keys.Span, bool) {
			m.mu.Lock()
			defer m.mu.Unlock()
			_, start, end := m.first(m.hint, span)
			return keys.Span{Start: key(start), End: key(end)}, m.hint != nil
		},
	})
}

// read calls each with the number of records so far, after each page, until that returns false.
func (m *model) read(t *testing.T, page, width int, limit uint64, each func(n int) bool) (got []int, err error) {
	w := m.open(t.Context(), page, width, limit)
	for more := true; more && err == nil && w.More(); more = each == nil || each(len(got)) {
		var records []int
		records, err = w.Next(t.Context())
		got = append(got, records...)
	}
	w.Close()
	require.Zero(t, m.pool.requests.Load())
	require.Zero(t, m.pool.bytes.Load())
	return got, err
}

// TestL26PagesTileTheSpan: each record comes once and in order, while ranges split and merge, hints are wrong, answers
// overtake each other, and the pool runs out.
func TestL26PagesTileTheSpan(t *testing.T) {
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 0))
			m := newModel(1+rnd.IntN(30), 1+rnd.IntN(20))
			m.reverse = rnd.IntN(2) == 0
			m.pool.MaxRequests = rnd.Int64N(40)
			m.pool.MaxBytes = rnd.Int64N(500)
			page := 1 + rnd.IntN(200)
			width := 1 + rnd.IntN(Wide)
			limit := rnd.IntN(2) * rnd.IntN(m.records+5)
			stop := rnd.IntN(2 * m.records)
			m.delay = func() time.Duration { return time.Duration(rnd.IntN(5)) }
			m.size = func(record int) int { return 1 + int(seed%2)*(record%3/2)*record }
			m.before = func(int) error {
				edge := rnd.IntN(m.records)
				if i, found := slices.BinarySearch(m.edges, edge); found {
					m.edges = slices.Concat(m.edges[:i], m.edges[i+1:])
				} else if edge > 0 && rnd.IntN(4) == 0 {
					m.edges = slices.Concat(m.edges[:i], []int{edge}, m.edges[i:])
				}
				m.hint = [][]int{m.hint, m.hint, m.edges, nil}[rnd.IntN(4)]
				return nil
			}
			got, err := m.read(t, page, width, uint64(limit), func(n int) bool { return n < stop })
			require.NoError(t, err, "seed %d", seed)
			want := min(m.records, stop)
			if limit > 0 {
				want = min(want, limit)
			}
			require.GreaterOrEqual(t, len(got), want, "seed %d", seed)
			for i, record := range got {
				if m.reverse {
					record = m.records - 1 - record
				}
				require.Equal(t, i, record, "seed %d", seed)
			}
		})
	}
}

// TestL26FailuresAhead: a range fails a read only if it is unavailable when the reader needs it.
func TestL26FailuresAhead(t *testing.T) {
	down := errors.New("down")
	for _, c := range []struct {
		name           string
		limit, healsAt int
		want           int
		err            error
	}{
		{name: "never reached", limit: 30, healsAt: 1000, want: 30},
		{name: "healed in time", healsAt: 20, want: 100},
		{name: "reached", healsAt: 1000, want: 30, err: down},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(10, 10)
				healed := false
				refused := false
				m.before = func(first int) error {
					if first/10 != 3 || healed {
						return nil
					}
					refused = true
					return down
				}
				got, err := m.read(t, 1000, Wide, uint64(c.limit), func(n int) bool {
					synctest.Wait()
					m.mu.Lock()
					defer m.mu.Unlock()
					healed = n >= c.healsAt
					return true
				})
				require.Equal(t, c.err, err)
				require.Len(t, got, c.want)
				require.True(t, refused)
			})
		})
	}
}

// TestL26LateFailure: a request that was sent ahead is repeated also if it fails while the reader waits for it. Most of
// its time may have passed before the reader got there.
func TestL26LateFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, attempts := newModel(2, 10), 0
		m.before = func(first int) error {
			if first < 10 {
				return nil
			}
			m.mu.Unlock()
			time.Sleep(roundTrip)
			m.mu.Lock()
			attempts++
			if attempts == 1 {
				return context.DeadlineExceeded
			}
			return nil
		}
		got, err := m.read(t, 1000, Narrow, 0, nil)
		require.NoError(t, err)
		require.Len(t, got, 20)
	})
}

// TestRoundTripsGrowWithBytes: however the records are divided into ranges, a read takes a few round trips for each
// page at most, and holds no more than its budget.
func TestRoundTripsGrowWithBytes(t *testing.T) {
	const page, pages = 1 << 10, 32
	for ranges := 1; ranges <= 2048; ranges *= 2 {
		synctest.Test(t, func(t *testing.T) {
			m, began := newModel(ranges, pages*page/ranges), time.Now()
			got, err := m.read(t, page, Wide, 0, func(n int) bool {
				synctest.Wait()
				m.mu.Lock()
				defer m.mu.Unlock()
				require.LessOrEqual(t, m.served-n, (1+budgetPages)*page)
				return true
			})
			require.NoError(t, err)
			require.Len(t, got, pages*page)
			require.LessOrEqual(t, time.Since(began), 3*pages*roundTrip, "%d ranges", ranges)
		})
	}
}

// TestLargeRecords: pages that exceed their requests neither stall the read, nor fill the memory, nor narrow the window
// for good.
func TestLargeRecords(t *testing.T) {
	const (
		page     = 1 << 20
		ranges   = 400
		perRange = 4
	)
	for _, c := range []struct {
		name  string
		size  int
		large func(record int) bool
	}{
		{"first in each range, after small ranges", 400 << 10, func(i int) bool { return i >= 60*perRange && i%perRange == 0 }},
		{"all, after small ranges", page, func(i int) bool { return i >= 300*perRange }},
		{"only one", 8 * page, func(i int) bool { return i == perRange }},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newModel(ranges, perRange)
				began := time.Now()
				total := 0
				most := int64(0)
				m.size = func(i int) int {
					if c.large(i) {
						return c.size
					}
					return 1
				}
				for i := range m.records {
					total += m.size(i)
				}
				got, err := m.read(t, page, Wide, 0, func(int) bool {
					synctest.Wait()
					most = max(most, m.pool.bytes.Load())
					return true
				})
				require.NoError(t, err)
				require.Len(t, got, m.records)
				t.Log(total/page, time.Since(began), most/page, m.served/page)
				assert.LessOrEqual(t, most, int64(2*budgetPages*page))
				assert.LessOrEqual(t, time.Since(began), time.Duration(15+total/page)*roundTrip)
				assert.LessOrEqual(t, m.served, 2*total)
			})
		})
	}
}

// TestLimitsWakeFewRanges: a read with a limit asks at most a multiple of the ranges that it needs.
func TestLimitsWakeFewRanges(t *testing.T) {
	for _, needed := range []int{1, 3, 10, 100} {
		synctest.Test(t, func(t *testing.T) {
			m := newModel(1000, 10)
			_, err := m.read(t, 1000, Narrow, uint64(10*needed), nil)
			require.NoError(t, err)
			require.LessOrEqual(t, m.requests, growth*needed+Narrow)
		})
	}
}

func TestCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), roundTrip/2)
		defer cancel()
		w := newModel(10, 10).open(ctx, 1000, Wide, 0)
		defer w.Close()
		_, err := w.Next(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestPagesMustMakeProgress(t *testing.T) {
	span := keys.Span{Start: key(5), End: key(9)}
	for _, next := range []int{4, 5, 9, 10} {
		for _, sameKey := range []bool{false, true} {
			w := Open(t.Context(), span, Options[string]{
				PageBytes: 1, Width: 1, Pool: new(Pool), Range: func(keys.Span, bool) (keys.Span, bool) { return span, true },
				Fetch: func(_ context.Context, r Request[string]) (Page[string], error) {
					return Page[string]{Data: fmt.Sprint(r.Before, "x"), Next: key(next), SameKey: sameKey}, nil
				},
			})
			_, err := w.Next(t.Context())
			if sameKey && bytes.Equal(key(next), span.Start) {
				second, _ := w.Next(t.Context())
				require.Equal(t, "xx", second)
			} else {
				require.ErrorIs(t, err, ErrNoProgress)
			}
			w.Close()
		}
	}
}
