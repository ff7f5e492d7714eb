package functions

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/member/datadir"
)

// TestOneFetch: concurrent callers with names that share a module fetch it once.
func TestOneFetch(t *testing.T) {
	d, err := datadir.Open(filepath.Join(t.TempDir(), "n"), version.Supported)
	require.NoError(t, err)
	defer func() { require.NoError(t, d.Close()) }()
	module := make([]byte, 1<<20)
	var fetched atomic.Int64
	f := &Manager{Config: Config{FS: d.FS, Dir: d.File(datadir.ModuleDir), Fetch: func(context.Context, string) ([]byte, error) {
		fetched.Add(1)
		return module, nil
	}}}
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			got, err := f.Module(context.Background(), HashOf(module))
			require.NoError(t, err)
			require.Len(t, got, len(module))
		})
	}
	wg.Wait()
	require.Equal(t, int64(1), fetched.Load())
}
