//go:build integration

package server

import (
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/udf"
)

// TestColumnsNeedAClusterVersion: a module with columns is refused while the cluster may have nodes that can't run it.
func TestColumnsNeedAClusterVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		module, err := os.ReadFile("../udf/wasm/testdata/columns_c.wasm")
		require.NoError(t, err)
		old := openClient(t, startCluster(t, 1, func(o *Options) { o.supports = version.Columns - 1 }).nodes())
		_, err = old.RegisterFunction(t.Context(), "columns", module)
		require.ErrorContains(t, err, "locus upgrade finish")
	})
}

// TestFunctionsWithRows runs such functions over a span and as the stage of a pipeline, while the records change.
func TestFunctionsWithRows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		type row struct {
			N int `json:"n"`
		}
		functions, err := udf.NewRegistry(udf.RangeRows("sum", udf.RowAggregate[any, row, int, int]{
			Init: func(any) (int, error) { return 0, nil },
			Add: func(_ context.Context, sum int, rows []row) (int, error) {
				for _, r := range rows {
					sum += r.N
				}
				return sum, nil
			},
			Merge:  func(a, b int) (int, error) { return a + b, nil },
			Result: func(sum int) (int, error) { return sum, nil },
		}), udf.MapRows("double", func(_ context.Context, _ any, rows []row, emit func(row) error) error {
			for _, r := range rows {
				if err := emit(row{2 * r.N}); err != nil {
					return err
				}
			}
			return nil
		}, udf.Deterministic()))
		require.NoError(t, err)
		db := openClient(t, startCluster(t, 1, func(o *Options) { o.Functions = functions }).nodes())
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		ks, want := db.Keyspace("default"), 0
		for i := 1; i <= 3; i++ {
			_, err := ks.Put(ctx, fmt.Append(nil, i), fmt.Appendf(nil, `{"n":%d}`, i))
			require.NoError(t, err)
			want += i
			for range 2 {
				sum, err := client.NewRangeFunc[any, int]("sum").Run(ctx, ks.All(), nil)
				require.NoError(t, err)
				require.Equal(t, want, sum)
			}
			var sums []any
			for row, err := range db.QueryRows(ctx, ks.All(), client.Query{Map: "double", Aggregates: []string{"sum(n)"}}) {
				require.NoError(t, err)
				sums = append(sums, row...)
			}
			require.Equal(t, []any{int64(2 * want)}, sums)
		}
	})
}
