package benchcmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	loadgen "github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/bench/load/sidebyside"
	"github.com/locuskv/locus/bench/tpcc"
)

func TestPrintTPCC(t *testing.T) {
	result := func(form tpcc.Form, terminals int, rate float64) tpcc.Result {
		return tpcc.Result{Row: tpcc.Row{Form: form, Terminals: terminals}, All: loadgen.Operations{Rate: rate}, Rates: []float64{rate}}
	}
	r := sidebyside.NewTPCCResult(tpcc.Defaults())
	r.Locus = &tpcc.Report{Version: "v1", Results: []tpcc.Result{result(tpcc.Plain, 1, 10), result(tpcc.Plain, 8, 20), result(tpcc.Native, 8, 60)}}
	require.NoError(t, tpccViolations(r))
	r.Locus.Results[1].Errors = []loadgen.Failed{{Op: "payment", Kind: loadgen.KindConflict, Count: 3}}
	r.Etcd = &tpcc.Report{
		Version: "v3", Results: []tpcc.Result{result(tpcc.Plain, 8, 5), result(tpcc.Split, 8, 40)},
		Violations: []tpcc.Violation{{Condition: 4, Count: 1}},
	}
	var b strings.Builder
	require.NoError(t, printTPCC(&b, r))
	for _, want := range []string{
		`not an audited result`, `locus plain/8 +20 .* 2.00 +- +0.50\n`, `locus native/8 +60 .* - +3.00 +1.50\n`,
		`errors of locus, plain/8: 3 × payment: conflict`, `locus v1: all consistency conditions hold\n$`,
	} {
		require.Regexp(t, want, b.String())
	}
	require.ErrorContains(t, tpccViolations(r), "etcd violates consistency condition 4")

	r.Etcd, r.Locus.Results = nil, append(r.Locus.Results, result(tpcc.Grouped, 8, 300))
	r.Postgres = &sidebyside.TPCCPostgres{Isolation: "READ COMMITTED", Report: &tpcc.Report{
		Results: []tpcc.Result{result(tpcc.Native, 8, 120)}, Violations: []tpcc.Violation{{Condition: 2, Count: 1}},
	}}
	r.Postgres.Results[0].Rates, r.Postgres.Results[0].Connections = []float64{120, 55, 130}, 4
	b.Reset()
	require.NoError(t, printTPCC(&b, r))
	for _, want := range []string{
		`at READ COMMITTED`, `× locus native +× postgres\n`, `locus grouped/8 +300 .* 5.00 +2.50\n`,
		`locus native/8 .* tie \(0.50\)\n`, `postgres native/8 +120 +\(55–130\) +4 `,
	} {
		require.Regexp(t, want, b.String())
	}
	require.ErrorContains(t, tpccViolations(r), "postgres violates consistency condition 2")
}
