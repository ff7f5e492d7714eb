//go:build integration

package wasm

import (
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/guestcache"
)

// TestReleasedModule: the flights guest of release 7b1e193 still gets packed batches, and computes from them what the
// current one computes from columns.
func TestReleasedModule(t *testing.T) {
	s, err := flightsSample()
	require.NoError(t, err)
	batches := s.Batches(udf.Span{})
	var results []string
	for i, module := range [][]byte{moduleFile(t, "testdata/released/flights.wasm"), flights.Module} {
		f := example(t, flights.FunctionName, module)
		a, err := f.begin(ctx, udf.KindRange, udf.CodecJSON, nil)
		require.NoError(t, err)
		_, takesBlocks := a.Needs()
		require.Equal(t, i == 1, takesBlocks)
		require.Equal(t, takesBlocks, f.HasColumns())
		if takesBlocks {
			require.NoError(t, a.AddBlock(ctx, blockOf(t, a, slices.Concat(batches...))))
		} else {
			for _, batch := range batches {
				require.NoError(t, a.Add(ctx, batch))
			}
		}
		result, err := a.fetch(ctx, &exportResult, "result")
		require.NoError(t, err)
		a.Close()
		results = append(results, string(result))
	}
	require.JSONEq(t, results[0], results[1])
}

// TestInstanceMemory: an instance takes the current size of its memory, not the maximum, and little more.
func TestInstanceMemory(t *testing.T) {
	r := newRuntime(t, Options{MaxInstances: 30, CacheDir: guestcache.Dir()})
	for _, c := range []struct {
		name    string
		module  []byte
		besides int64 // bytes above the guest's memory
	}{
		{"f", plainGuest().bytes(), 100 << 10},
		{"fieldsum", moduleFile(t, guests+"c/fieldsum.wasm"), 150 << 10},
		{flights.FunctionName, flights.Module, 2 << 20},
	} {
		f := compile(t, r, c.name, c.module)
		held := make([]*instance, 20)
		resident := func() (n int) {
			if runtime.GOOS == "linux" {
				_, n = process(t)
			}
			return n
		}
		before, residentBefore := heap(), resident()
		for n := range held {
			var err error
			held[n], err = f.instantiate(ctx)
			require.NoError(t, err)
		}
		each := (heap() - before) / int64(len(held))
		size := int64(held[0].module.Memory().Size())
		t.Logf("%s: %d KiB, of which its memory is %d KiB", c.name, each>>10, size>>10)
		if runtime.GOOS == "linux" { // its memory is not on the heap
			require.Less(t, each, c.besides)
		} else {
			require.Less(t, each, size+c.besides)
		}
		require.Less(t, int64(resident()-residentBefore)/int64(len(held)), size+c.besides+1<<20)
		for _, i := range held {
			i.close()
		}
	}
}
