//go:build integration

package serving

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
)

// A record has 4 kB, so a cell has about 260.
const padding = 4000

type row struct {
	ID int64  `json:"id"`
	G  string `json:"g"`
	A  int64  `json:"a"`
}

func key(i int) []byte { return fmt.Appendf(nil, "k%05d", i) }

func value(i, a int) []byte {
	return fmt.Appendf(nil, `{"id":%d,"g":"g%d","a":%d,"pad":"%d%s"}`, i, a%7, a, i, strings.Repeat("x", padding))
}

func load(t *testing.T, ks *client.Keyspace, records int) *client.Keyspace {
	w := ks.BulkWriter(t.Context(), client.BulkOptions{})
	for i := range records {
		require.NoError(t, w.Put(key(i), value(i, i%100)))
	}
	require.NoError(t, w.Close())
	return ks
}

// listIDs returns a function whose result depends on the order of the merges. It calls visit for each record.
func listIDs(visit func(context.Context, row), options ...udf.Option) udf.Function {
	return udf.RangeRows("ids", udf.RowAggregate[int, row, []int64, []int64]{
		Init: func(int) ([]int64, error) { return nil, nil },
		Add: func(ctx context.Context, ids []int64, rows []row) ([]int64, error) {
			for _, r := range rows {
				visit(ctx, r)
				ids = append(ids, r.ID)
			}
			return ids, nil
		},
		Merge:  func(a, b []int64) ([]int64, error) { return append(a, b...), nil },
		Result: func(ids []int64) ([]int64, error) { return ids, nil },
	}, options...)
}

var ids = client.NewRangeFunc[int, []int64]("ids")

func countInto(sum *client.RangeAccount) client.RunOption {
	return client.Explain(nil, func(list []client.RangeAccount) {
		for _, a := range list {
			sum.Remembered += a.Remembered
			sum.FromColumns += a.FromColumns
			sum.Decoded += a.Decoded
		}
	})
}

// The records are eight times as large as the cache.
func TestKnownFieldsAreNotDecodedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 4000
		c := locustest.New(t, locustest.Functions(listIDs(func(context.Context, row) {})),
			locustest.Configure(func(_ int, o *server.Options) { o.ScanCacheBytes = 2 << 20 }))
		ctx, ks := t.Context(), load(t, c.Keyspace(t, string(key(1000))), records)
		query := func(span client.Span, where, aggregate string) (took client.RangeAccount) {
			_, err := c.DB.Query(ctx, span, client.Query{Where: where, Aggregates: []string{aggregate}}, countInto(&took))
			require.NoError(t, err)
			return took
		}
		type account = client.RangeAccount
		require.Equal(t, account{Decoded: records}, query(ks.All(), "g != 'g1'", "sum(a)"))
		require.Equal(t, account{Remembered: records}, query(ks.All(), "g != 'g1'", "sum(a)"), "the second run")
		require.Equal(t, account{FromColumns: records}, query(ks.All(), "a > 5", "max(g)"), "another query")
		require.Equal(t, account{Remembered: records}, query(ks.All(), "a > 5", "max(g)"))
		require.Equal(t, account{FromColumns: 1234}, query(ks.Span(key(3), key(1237)), "", "min(a)"), "parts of cells")
		require.Equal(t, account{Decoded: records}, query(ks.All(), "", "sum(id)"), "a new field")
		require.Equal(t, account{Decoded: records}, query(ks.All(), "", "count(pad)"), "a field that does not fit")

		var took account
		_, err := ids.Run(ctx, ks.All(), 0, countInto(&took))
		require.NoError(t, err)
		require.Equal(t, account{FromColumns: records}, took, "a function")
		took = account{}
		for _, err := range c.DB.Select(ctx, ks.All(), client.Query{Select: []string{"a + id"}}, countInto(&took)) {
			require.NoError(t, err)
		}
		require.Equal(t, account{FromColumns: records}, took, "a map")

		_, err = ks.Put(ctx, key(2000), value(2000, 1))
		require.NoError(t, err)
		require.InDelta(t, 260, query(ks.All(), "a > 5", "max(g)").Decoded, 30, "one cell after a write")

		for _, err := range c.DB.QueryRows(ctx, ks.All(), client.Query{GroupBy: []string{"other"}, Where: "a > 1"}) {
			require.NoError(t, err)
		}
		require.Equal(t, account{FromColumns: records}, query(ks.All(), "", "count(other)"), "pipelines share the columns")
	})
}

// The first record waits until a later part of the same range has been processed.
func TestOneRangeRunsInParallelAndMergesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 1500
		later, reached := context.WithCancel(t.Context())
		defer reached()
		c := locustest.New(t, locustest.Functions(listIDs(func(ctx context.Context, r row) {
			if r.ID > 0 {
				reached()
			}
			select {
			case <-later.Done():
			case <-ctx.Done():
			}
		})))
		ks := load(t, c.Keyspace(t), records)
		_, err := c.DB.Query(t.Context(), ks.All(), client.Query{Aggregates: []string{"count(a)"}})
		require.NoError(t, err)
		at, err := ks.Fresh(t.Context(), ks.All())
		require.NoError(t, err)
		got, err := ids.Run(t.Context(), ks.All(), 0, client.AtTimestamp(at))
		require.NoError(t, err)
		require.Len(t, got, records)
		require.IsIncreasing(t, got)
	})
}

// Each round changes the data while it reads at the newest timestamp, and at an earlier one.
func TestColumnsAgreeWithAPlainLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 2500
		rounds := testflag.Size(20, 60)
		c := locustest.New(t, locustest.Nodes(3), locustest.Functions(listIDs(func(context.Context, row) {}, udf.Deterministic())))
		ctx, ks := t.Context(), load(t, c.Keyspace(t), records)
		seed := rand.Uint64()
		t.Logf("seed %d", seed)
		reads, writes := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
		change := func(round int) (err error) {
			switch i, kind := writes.IntN(records), writes.IntN(3); {
			case round%10 == 9:
				_, err = ks.Split(ctx, fmt.Appendf(key(i), "/%d", writes.Int()))
			case kind == 0:
				_, err = ks.Delete(ctx, key(i))
			case kind == 1:
				_, err = ks.Put(ctx, key(i), value(i, writes.IntN(1000)))
			default:
				_, err = ks.Put(ctx, key(i), value(i, 1000), client.TTL(time.Duration(1+writes.IntN(300))*time.Millisecond))
			}
			return err
		}
		var took client.RangeAccount
		var history []client.Timestamp
		var writer sync.WaitGroup
		defer writer.Wait()
		for round := range rounds {
			now, err := ks.Fresh(ctx, ks.All())
			require.NoError(t, err)
			history = append(history, now)
			writer.Go(func() { assert.NoError(t, change(round)); assert.NoError(t, change(0)) })
			for _, at := range []client.Timestamp{now, history[max(0, round-reads.IntN(4))]} {
				span := ks.All()
				if from := reads.IntN(2 * records); from < records {
					span = ks.Span(key(from), key(from+1+reads.IntN(1<<reads.IntN(13))))
				}
				compare(t, c.DB, ks, span, at, reads.Int64N(3), &took)
			}
			writer.Wait()
		}
		require.Positive(t, took.FromColumns)
		require.Positive(t, took.Remembered)
		require.Greater(t, took.Decoded, uint64(records))
	})
}

// compare checks an aggregate, a pipeline, a map and a function against a scan, which does not use the scan cache.
func compare(t *testing.T, db *client.DB, ks *client.Keyspace, span client.Span, ts client.Timestamp, least int64, took *client.RangeAccount) {
	ctx := t.Context()
	at := client.AtTimestamp(ts)
	where := fmt.Sprint("a >= ", least)
	var all []int64
	var selected, groups [][]any
	counts, sums := map[string]int64{}, map[string]int64{}
	for item, err := range ks.Scan(ctx, span, at) {
		require.NoError(t, err)
		var r row
		fields, _, _ := strings.Cut(string(item.Value[:100]), `,"pad"`)
		require.NoError(t, json.Unmarshal([]byte(fields+"}"), &r))
		all = append(all, r.ID)
		if r.A >= least {
			counts[r.G]++
			sums[r.G] += r.A
			selected = append(selected, []any{string(item.Key), r.A})
		}
	}
	for g := range counts {
		groups = append(groups, []any{g, counts[g], sums[g]})
	}
	collect := func(rows func(func([]any, error) bool)) (list [][]any) {
		for r, err := range rows {
			require.NoError(t, err)
			list = append(list, r)
		}
		return list
	}

	q := client.Query{Where: where, GroupBy: []string{"g"}, Aggregates: []string{"count()", "sum(a)"}}
	result, err := db.Query(ctx, span, q, at, countInto(took))
	require.NoError(t, err)
	require.ElementsMatch(t, groups, result.Rows)
	if least == 0 {
		require.ElementsMatch(t, groups, collect(db.QueryRows(ctx, span, q, at)))
	}
	rows := collect(db.Select(ctx, span, client.Query{Where: where, Select: []string{"key", "a"}}, at, client.KeyOrder()))
	require.Equal(t, selected, rows)
	got, err := ids.Run(ctx, span, int(least), at)
	require.NoError(t, err)
	require.Equal(t, fmt.Sprint(all), fmt.Sprint(got))
}
