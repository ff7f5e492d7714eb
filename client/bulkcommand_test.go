package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
)

func TestGroupWrites(t *testing.T) {
	// Each first letter is a range, but there is no route to x.
	rangeOf := func(key []byte) (keys.Span, bool) {
		return keys.Span{Start: key[:1], End: []byte{key[0] + 1}}, key[0] != 'x'
	}
	group := func(names string) string {
		var writes []*bulkWrite
		for name := range strings.FieldsSeq(names) {
			m := &writeMessages{}
			m.mutation.Key = []byte(name)
			b := &bulkWrite{req: m.request(), mutation: &m.mutation}
			switch _, kind, _ := strings.Cut(name, "-"); kind {
			case "absent":
				m.write.Conditions = []*locuspb.Condition{{Kind: locuspb.Condition_ABSENT}}
			case "value":
				m.write.Conditions = []*locuspb.Condition{{Kind: locuspb.Condition_VALUE}}
			case "new":
				m.write.PresumedNew = true
			case "delete":
				m.mutation.Delete = true
			case "skipped":
				b.skipped = true
			case "large":
				b.size = maxCommandBytes / 2
			}
			writes = append(writes, b)
		}
		var out []string
		for _, c := range groupWrites(writes, rangeOf) {
			req := c.request()
			require.True(t, req.Bulk)
			text := string(message.RoutingKey(req))
			for _, m := range req.GetWrite().Extra {
				text += "," + string(m.Key)
				require.Equal(t, strings.HasSuffix(text, "absent"), req.GetWrite().ExtraIfAbsent)
				require.Equal(t, strings.HasSuffix(text, "new"), req.GetWrite().PresumedNew)
			}
			out = append(out, text)
		}
		return strings.Join(out, " ")
	}
	for names, want := range map[string]string{
		"b2 a2 x2 b1 x1 a1":           "a1,a2 b1,b2 x1 x2",
		"a1 a2-absent a3 a4-absent":   "a1,a3 a2-absent,a4-absent",
		"a1-new a2 a3-new a4-delete":  "a1-new,a3-new a2 a4-delete",
		"a1-value a2 a3-value a4":     "a1-value a2,a4 a3-value",
		"a1-skipped a2 a3-skipped a4": "a1-skipped a2,a4 a3-skipped",
		"a1-large a2-large a3-large":  "a1-large,a2-large a3-large",
	} {
		require.Equal(t, want, group(names))
	}
	var many strings.Builder
	for i := range message.MaxExtra + 2 {
		fmt.Fprintf(&many, "a%03d ", i)
	}
	require.Equal(t, []string{"a256"}, strings.Fields(group(many.String()))[1:])
}

// Rule B7: each record is written once, and reports what it replaced, although answers are lost, ranges split before the
// retries, and some attempts reach nodes that ignore extra mutations.
func TestBulkCommandsTakeEffectOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 4000
		f := newFake(t, 3)
		ks := f.open().Keyspace("default")
		name := func(i int) []byte { return fmt.Appendf(nil, "k%04d", i) }
		rng := rand.New(rand.NewPCG(1, 2))
		want := map[string]Timestamp{}
		splits := 0
		f.mu.Lock()
		for i := 0; i < n; i += 3 {
			f.put(keys.Layout{ID: 1}.Encode(name(i)), fakeVersion{ts: f.now()})
			want[string(name(i))] = Timestamp(f.ts)
		}
		clear(f.applied)
		f.intercept = func(store ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			extra := r.GetWrite().GetExtra()
			f.noExtra = splits > 8 && rng.IntN(8) == 0
			if len(extra) == 0 || r.Session.Retry || splits == 40 {
				return nil, true
			}
			if splits%2 == 0 { // otherwise the request itself is lost
				f.execute(store, r)
			}
			f.splitLocked(extra[len(extra)/2].Key)
			splits++
			return refuse(&api.RetryError{Reason: "the outcome is unknown"}), true
		}
		f.mu.Unlock()

		got := map[string]Timestamp{}
		w := ks.BulkWriter(ctx, BulkOptions{Events: &BulkEvents{Replaced: func(r BulkReplaced) { got[string(r.Key)] = r.Timestamp }}})
		for _, i := range rand.New(rand.NewPCG(3, 4)).Perm(n) {
			require.NoError(t, w.Put(name(i), nil))
		}
		require.NoError(t, w.Close())
		require.EqualValues(t, n, w.Written())
		require.Zero(t, w.Untold())
		f.mu.Lock()
		defer f.mu.Unlock()
		require.Greater(t, splits, 1)
		require.Equal(t, n, len(f.applied))
		for key, times := range f.applied {
			require.Equal(t, 1, times, "%q", key)
		}
		require.Equal(t, want, got)
	})
}

// Nodes of earlier releases ignore extra mutations. The writer must not keep sending every record twice.
func TestBulkWriterStopsGroupingForOldNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 5000
		f := newFake(t, 1)
		ignored := 0
		f.noExtra, f.intercept = true, func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			ignored += len(r.GetWrite().GetExtra())
			return nil, true
		}
		w := f.open().Keyspace("default").BulkWriter(ctx, BulkOptions{MaxInFlight: 64})
		for i := range n {
			require.NoError(t, w.Put(fmt.Append(nil, i), nil))
		}
		require.NoError(t, w.Close())
		f.mu.Lock()
		defer f.mu.Unlock()
		require.Equal(t, n, len(f.applied))
		require.Less(t, ignored, n/10)
		require.Greater(t, f.requests, 3*f.frames, "requests do not share frames")
	})
}

// The records of a slow stream are written without a Flush, even while an earlier write gets no answer.
func TestBulkWriterDoesNotHoldWritesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		f.intercept = func(_ ids.StoreID, r *locuspb.Request) (*locuspb.Response, bool) {
			return nil, !strings.HasSuffix(string(message.RoutingKey(r)), "unanswered")
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		w := f.open().Keyspace("default").BulkWriter(ctx, BulkOptions{})
		require.NoError(t, w.Put([]byte("unanswered"), nil))
		for i := range uint64(2) {
			require.NoError(t, w.Put(fmt.Append(nil, i), nil))
			require.Eventually(t, func() bool { return w.Written() == i+1 }, 20*time.Second, time.Millisecond)
		}
	})
}
