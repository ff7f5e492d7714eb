//go:build integration

package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	loadgen "github.com/locuskv/locus/bench/load"
)

func TestBench(t *testing.T) {
	t.Parallel()
	env := node(t)
	a := locus(t, env, "bench", "load", "-k", "bench", "--ranges", "3", "--keys", "500")
	require.Empty(t, a.err)
	require.Regexp(t, `^loaded 500 keys with values of 128 B into bench in .*/s\n$`, a.out)

	a = locus(t, env, "bench", "load", "-k", "bench", "--keys", "500", "-o", "json")
	var l loadgen.Loaded
	require.NoError(t, json.Unmarshal([]byte(a.out), &l), a.out)
	require.Equal(t, 500, l.Keys)

	run := []string{"bench", "run", "-k", "bench", "--keys", "500", "--clients", "4", "--duration", "100ms", "--warmup", "0s", "--workload"}
	a = locus(t, env, append(run, "mix")...)
	require.Empty(t, a.err)
	require.Contains(t, a.out, "mix on locus: 4 clients, closed loop, 500 keys chosen uniform, values of 128 B; 100 ms measured after 0 µs\n"+
		"durability: acknowledged after fsync")
	require.Regexp(t, `(?m)^ +ops +ops/s +mean +p50 `, a.out)
	require.Contains(t, a.out, "\nerrors: none\n")

	a = locus(t, env, append(run, "counter", "-o", "json")...)
	var r loadgen.Report
	require.NoError(t, json.Unmarshal([]byte(a.out), &r), a.out)
	require.Equal(t, "locus", r.Target)
	require.True(t, r.Counter.Exact)

	t.Run("missing keys are told", func(t *testing.T) {
		a := locus(t, env, append(run, "get", "--keys", "100000", "--duration", "1s")...) // the keyspace holds one of 200 keys
		require.Zero(t, a.code)
		require.Contains(t, a.out, "× get: not found, for example: a loaded key is not there")
	})
	t.Run("missing keyspace", func(t *testing.T) {
		locus(t, env, "bench", "run", "-k", "nowhere", "--workload", "get").fails(t, "nowhere")
		locus(t, env, "bench", "load", "-k", "nowhere", "--keys", "1").fails(t, "nowhere")
	})
}

func TestBenchWrongUse(t *testing.T) {
	for line, want := range map[string]string{
		"bench bogus":                              `unknown command "bogus" for "locus bench"`,
		"bench run":                                "--workload is required: put, get, scan, mix, counter, transfer, keyed-put",
		"bench run --workload x":                   `--workload "x" is none of put`,
		"bench run --workload put --target x":      `invalid --target "x": must be locus or etcd`,
		"bench run --workload put --clients 0":     "--clients 0 is not between 1 and",
		"bench run --workload put --keys 0":        "--keys 0 is not between 1 and",
		"bench load --ranges -1":                   "--ranges -1 is not between 0 and",
		"bench load --value-size -1":               "--value-size -1 is not between 0 and",
		"bench load --target x":                    `invalid --target "x": must be locus or etcd`,
		"bench functions --records 5":              "--records 5 is not between 1000 and",
		"bench functions --rows json,x":            `--rows: "x" is none of json, fixed,`,
		"bench functions --quick --rounds 0":       "--rounds 0 is not between 1 and",
		"bench functions --dir /nonexistent":       "/nonexistent",
		"bench peers --rounds 0":                   "--rounds 0 is not between 1 and",
		"bench peers --rows put":                   `--rows: "put" is not WORKLOAD/CLIENTS`,
		"bench peers --rows x/1":                   `--workload "x" is none of`,
		"bench peers --ranges 0":                   "--ranges 0 is not between 1 and",
		"bench peers --clients 0":                  "--clients 0 is not between 1 and",
		"bench peers --dir /nonexistent":           "/nonexistent",
		"bench run --workload put --addr 1.2.3.4x": "1.2.3.4x",
	} {
		t.Run(line, func(t *testing.T) {
			args := append(strings.Fields(line), "--timeout", "100ms")
			if !strings.Contains(line, "--addr") {
				args = append(args, "--addr", "127.0.0.1:1")
			}
			a := locus(t, nil, args...)
			require.NotZero(t, a.code)
			require.Empty(t, a.out)
			require.Contains(t, a.err, want)
		})
	}
}
