package rangerun

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/udf"
)

// TestResultName: whatever can make a difference to a result is part of its name.
func TestResultName(t *testing.T) {
	runnable := func(f udf.Function) udf.Runnable {
		r, err := udf.NewRegistry(f)
		require.NoError(t, err)
		out, ok := r.Lookup("keys")
		require.True(t, ok)
		return out
	}
	fold := func([]byte) (udf.Fold, error) { return nil, nil }
	same := runnable(udf.RangeOf("keys", fold, udf.Deterministic()))
	req := func(change func(*locuspb.RunRangeRequest)) *locuspb.RunRangeRequest {
		r := &locuspb.RunRangeRequest{Function: "ab", Argument: []byte("c"), WorkBytes: MinRemembered}
		change(r)
		return r
	}
	unchanged := func(*locuspb.RunRangeRequest) {}
	names := map[string]bool{}
	for _, name := range []string{
		resultName(functions.Function{Runnable: same, Hash: "h"}, req(unchanged)),
		resultName(functions.Function{Runnable: same, Hash: "i"}, req(unchanged)),
		resultName(functions.Function{Runnable: same, Hash: "h"}, req(func(r *locuspb.RunRangeRequest) { r.Function = "a" })),
		resultName(functions.Function{Runnable: same, Hash: "bh"}, req(func(r *locuspb.RunRangeRequest) { r.Function = "a" })),
		resultName(functions.Function{Runnable: same, Hash: "h"}, req(func(r *locuspb.RunRangeRequest) { r.Argument = []byte("d") })),
		resultName(functions.Function{Runnable: same, Hash: "h"}, req(func(r *locuspb.RunRangeRequest) { r.Codec = locuspb.Codec_PROTO })),
		resultName(functions.Function{Runnable: same, Hash: "h"}, req(func(r *locuspb.RunRangeRequest) { r.Table = "seats" })),
	} {
		require.NotEmpty(t, name)
		require.False(t, names[name], "two functions or arguments have the same name")
		names[name] = true
	}
	for _, name := range []string{
		resultName(functions.Function{Runnable: runnable(udf.RangeOf("keys", fold))}, req(unchanged)),
		resultName(functions.Function{Runnable: same}, req(func(r *locuspb.RunRangeRequest) { r.PageBytes = 1 })),
		resultName(functions.Function{Runnable: same}, req(func(r *locuspb.RunRangeRequest) { r.WorkBytes = MinRemembered - 1 })),
		resultName(functions.Function{Runnable: same}, req(func(r *locuspb.RunRangeRequest) { r.WorkBytes = 0 })),
	} {
		require.Empty(t, name)
	}
}
