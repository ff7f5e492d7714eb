package pipeline

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/udf/operators"
)

// TestTables: a node fetches the tables of a run once, waits while those of others are in use, and then drops them.
func TestTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache, loads := newTables(100), 0
		load := func() ([]*operators.Table, error) {
			loads++
			return []*operators.Table{nil}, nil
		}
		acquire := func(run string) func() {
			_, release, err := cache.acquire(t.Context(), tablesID{run: run}, 60, load)
			require.NoError(t, err)
			return release
		}
		_, _, err := cache.acquire(t.Context(), tablesID{run: "a"}, 60, func() ([]*operators.Table, error) { return nil, errors.New("lost") })
		require.Error(t, err)
		acquire("a")()
		release := acquire("a")
		require.Equal(t, 1, loads)

		go func() { acquire("b")() }()
		synctest.Wait()
		require.Equal(t, 1, loads, "there is no room")
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		_, _, err = cache.acquire(ended, tablesID{run: "c"}, 60, load)
		require.ErrorIs(t, err, context.Canceled)
		release()
		synctest.Wait()
		require.Equal(t, 2, loads)
		require.NotContains(t, cache.mu.runs, tablesID{run: "a"})
	})
}
