//go:build integration

package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/load/sidebyside"
)

func TestBenchTPCCOnACluster(t *testing.T) {
	t.Parallel()
	command := "bench tpcc --warehouses 1 --scale 0.01 --warmup 0s --duration 50ms --deadline 2m --addr " + node(t)["LOCUS_ADDR"]
	with := func(flags string) []string { return strings.Fields(command + " " + flags) }

	a := locus(t, nil, with("--rows plain/2")...)
	require.Zero(t, a.code, a.err)
	require.Contains(t, a.out, "all consistency conditions hold")

	a = locus(t, nil, with("--rows hinted/2 -o json")...)
	require.Contains(t, a.err, "using the data of an earlier run")
	var r sidebyside.TPCCResult
	require.NoError(t, json.Unmarshal([]byte(a.out), &r), a.err)
	require.Positive(t, r.Locus.Results[0].All.Max)
	require.Empty(t, r.Locus.Results[0].Errors)

	locus(t, nil, with("--rows native/2")...).fails(t, "--bench-functions")
}
