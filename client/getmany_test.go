package client

import (
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// values returns the values of items, with "-" for a key that does not exist.
func values(items []Item) (out []string) {
	for _, i := range items {
		if i.Value == nil {
			out = append(out, "-")
		} else {
			out = append(out, string(i.Value))
		}
	}
	return out
}

func TestGetMany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 3)
		db := f.open()
		ks := db.Keyspace("default")
		var asked [][]byte
		var want []string
		for i := range 600 {
			key := fmt.Appendf(nil, "k%03d", i)
			if i%100 == 0 {
				f.split(ks.mustLayout(t).Encode(key))
			}
			if i%7 != 0 {
				_, err := ks.Put(ctx, key, key)
				require.NoError(t, err)
				want = append(want, string(key))
			} else {
				want = append(want, "-")
			}
			asked = append(asked, key)
		}
		empty := []byte("empty")
		_, err := ks.Put(ctx, empty, nil)
		require.NoError(t, err)
		asked, want = append(asked, empty, asked[1]), append(want, "", "k001")

		f.mu.Lock()
		frames, requests := f.frames, f.requests
		f.mu.Unlock()
		items, err := ks.GetMany(ctx, asked)
		require.NoError(t, err)
		require.Equal(t, want, values(items))
		for i, item := range items {
			require.Equal(t, asked[i], item.Key)
			require.Equal(t, item.Value != nil, item.Timestamp != 0)
		}
		f.mu.Lock()
		frames, requests = f.frames-frames, f.requests-requests
		f.mu.Unlock()
		require.LessOrEqual(t, requests, 2*len(asked)+7, "each key twice (rule C24), and each range for its clock")
		require.LessOrEqual(t, frames, 3*3*transport.PointStreams, "three rounds to three nodes, each of them one frame a stream")

		f.mu.Lock()
		requests = f.requests
		f.mu.Unlock()
		items, err = ks.GetMany(ctx, asked[1:2])
		require.NoError(t, err)
		require.Equal(t, want[1:2], values(items))
		f.mu.Lock()
		require.Equal(t, requests+1, f.requests, "one key is of one timestamp by itself")
		f.mu.Unlock()

		items, err = ks.GetMany(ctx, nil)
		require.NoError(t, err)
		require.Empty(t, items)
		_, err = ks.GetMany(ctx, [][]byte{[]byte("a"), nil})
		require.ErrorContains(t, err, "the key is empty")
		_, err = db.Keyspace("nothere").GetMany(ctx, asked)
		require.ErrorAs(t, err, new(*KeyspaceNotFoundError))
	})
}

// TestGetManyIsOfOneTimestamp: a transfer between two ranges, made while the keys are read, is visible on both or on
// neither.
func TestGetManyIsOfOneTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 2)
		db := f.open()
		ks := db.Keyspace("default")
		a, b := []byte("a"), []byte("b")
		f.split(ks.mustLayout(t).Encode(b))
		write := func(value string) {
			for _, key := range [][]byte{a, b} {
				_, err := ks.Put(ctx, key, []byte(value))
				require.NoError(t, err)
			}
		}
		write("old")
		first, global := ks.mustLayout(t).Encode(a), ks.mustLayout(t).Encode(b)
		written := false
		f.mu.Lock()
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			if g := r.GetGet(); g != nil && !written && string(g.Key) == string(global) {
				written = true
				version := fakeVersion{ts: f.now(), value: []byte("new")}
				f.put(first, version)
				f.put(global, version)
			}
			return nil, true
		}
		f.mu.Unlock()
		items, err := ks.GetMany(ctx, [][]byte{a, b})
		require.NoError(t, err)
		require.True(t, written)
		require.Equal(t, []string{"new", "new"}, values(items))
	})
}

func TestSpansAfterAndBefore(t *testing.T) {
	range_ := &keys.Layout{ID: 7}
	hash := &keys.Layout{ID: 7, Partition: keys.PartitionHash, Group: keys.GroupRule{Delimiter: '/', Depth: 1}}
	ks := &Keyspace{name: "k"}
	key := func(s string) []byte { return []byte(s) }
	for name, c := range map[string]struct {
		layout *keys.Layout
		span   Span
		in     []string
		out    []string
	}{
		"all":                {range_, ks.All().After(key("b")), []string{"b\x00", "c"}, []string{"a", "b"}},
		"backwards":          {range_, ks.All().Before(key("b")), []string{"a", "azz"}, []string{"b", "c"}},
		"both":               {range_, ks.All().After(key("b")).Before(key("d")), []string{"c"}, []string{"b", "d"}},
		"a prefix":           {range_, ks.Prefix(key("b")).After(key("b1")), []string{"b2"}, []string{"b1", "c"}},
		"in front of a span": {range_, ks.Span(key("b"), key("c")).After(key("a")), []string{"b"}, []string{"a1", "c"}},
		"behind a span":      {range_, ks.Span(key("b"), key("c")).After(key("d")), nil, []string{"b", "d1"}},
		"the last counts":    {range_, ks.All().After(key("a")).After(key("c")), []string{"d"}, []string{"b"}},
		"a group of hashes":  {hash, ks.Prefix(key("g/")).After(key("g/1")), []string{"g/2"}, []string{"g/1", "g/0"}},
		// Before the first page there is no key, or the empty string of a web form. In a hash-partitioned keyspace the
		// empty key would have a bucket too, and exclude all records before it.
		"to an empty end":       {range_, ks.Span(key("b"), key("")), []string{"b", "z"}, []string{"a"}},
		"after none":            {range_, ks.All().After(nil), []string{"a", "z"}, nil},
		"before none":           {range_, ks.All().Before(nil), []string{"a", "z"}, nil},
		"after none of hashes":  {hash, ks.All().After([]byte{}), []string{"a/", "b/", "c/", "d/", "e/", "f/"}, nil},
		"before none of hashes": {hash, ks.All().Before([]byte{}), []string{"a/", "b/", "c/", "d/", "e/", "f/"}, nil},
		"none after one":        {range_, ks.All().After(key("b")).After(nil), []string{"a"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			span, err := c.span.in(c.layout)
			require.NoError(t, err)
			for _, k := range c.in {
				require.True(t, span.Contains(c.layout.Encode(key(k))), "%q", k)
			}
			for _, k := range c.out {
				require.False(t, span.Contains(c.layout.Encode(key(k))), "%q", k)
			}
		})
	}
}

// TestPages: the pages together have every record exactly once, in a hash-partitioned keyspace too.
func TestPages(t *testing.T) {
	for name, partition := range map[string]keys.Partition{"range": keys.PartitionRange, "hash": keys.PartitionHash} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t, 1)
				f.createKeyspace(&locuspb.Keyspace{Name: "pages", Partition: uint32(partition), Group: &locuspb.GroupRule{}})
				ks := f.open().Keyspace("pages")
				for i := range 25 {
					_, err := ks.Put(ctx, fmt.Appendf(nil, "k%02d", i), nil)
					require.NoError(t, err)
				}
				all := collectKeys(t, ks, ks.All())
				require.Len(t, all, 25)
				var paged []string
				for last := []byte(nil); ; last = []byte(paged[len(paged)-1]) {
					page := collectKeys(t, ks, ks.All().After(last), Limit(10))
					paged = append(paged, page...)
					if len(page) < 10 {
						break
					}
				}
				require.Equal(t, all, paged)
				var back []string
				for last := []byte(nil); ; last = []byte(back[len(back)-1]) {
					page := collectKeys(t, ks, ks.All().Before(last), Limit(10), Reverse())
					back = append(back, page...)
					if len(page) < 10 {
						break
					}
				}
				require.Len(t, back, 25)
				require.Equal(t, all[0], back[24])
			})
		})
	}
}

func collectKeys(t *testing.T, ks *Keyspace, span Span, opts ...ReadOption) (out []string) {
	for item, err := range ks.Scan(ctx, span, opts...) {
		require.NoError(t, err)
		out = append(out, string(item.Key))
	}
	return out
}

func (k *Keyspace) mustLayout(t *testing.T) *keys.Layout {
	l, err := k.resolve(ctx)
	require.NoError(t, err)
	return l
}

// TestASlowScanHoldsItsTimestamp: a slow loop gets all records, because the scan holds its timestamp, renews the
// hold, and releases it at the end. A short scan makes no hold.
func TestASlowScanHoldsItsTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, want := withKeys(t)
		n := 0
		for _, err := range ks.Scan(ctx, ks.All(), PageBytes(1)) {
			require.NoError(t, err)
			n++
		}
		require.Equal(t, len(want), n)
		made, _ := f.held()
		require.Zero(t, made, "it did not take long")

		ks.db.scanHoldAfter = time.Millisecond
		n = 0
		for _, err := range ks.Scan(ctx, ks.All(), PageBytes(1)) {
			require.NoError(t, err)
			n++
			if n == 1 {
				require.Eventually(t, func() bool { made, _ := f.held(); return made >= 3 }, time.Minute, time.Millisecond)
			}
		}
		require.Equal(t, len(want), n)
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, h := range f.holds {
			require.Equal(t, f.holds[0].Id, h.Id, "renewed, not made again")
			require.Equal(t, f.holds[0].Timestamp, h.Timestamp)
		}
		require.Equal(t, []string{string(f.holds[0].Id)}, f.released)
	})
}

func TestAbandonedScanEndsItsHoldWithTheTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ks, _ := withKeys(t)
		ks.db.scanHoldAfter = time.Millisecond
		var stop func()
		_, _ = ks.db.Transact(ctx, func(tx *Tx) error {
			var next func() (Item, error, bool)
			next, stop = iter.Pull2(tx.Scan(ks.All(), PageBytes(1)))
			_, err, _ := next()
			require.Eventually(t, func() bool { made, _ := f.held(); return made > 0 }, time.Minute, time.Millisecond)
			return err
		})
		defer stop()
		require.Eventually(t, func() bool { made, left := f.held(); return left < made }, 20*time.Second, time.Millisecond)
	})
}
