package soak

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

func TestMain(m *testing.M) { os.Exit(clustertest.Main(m)) }

func TestRecords(t *testing.T) {
	g := newGenerator()
	for _, n := range []int64{0, 7, 4e9} {
		var got struct{ N, Amount int64 }
		require.NoError(t, json.Unmarshal(g.value(n, 1), &got))
		require.Equal(t, n, got.N)
		require.Equal(t, amount(n, 1), got.Amount)
		require.Equal(t, recordBytes, len(g.key(n))+len(g.value(n, 1)))
	}
	require.Zero(t, testing.AllocsPerRun(10, func() { g.key(1); g.value(1, 0) }))
}

func TestWrongTotals(t *testing.T) {
	answer := func(n, revision int64) *client.QueryResult {
		return &client.QueryResult{Records: 1, Rows: [][]any{{int64(1), n, amount(n, revision)}}}
	}
	var want totals
	require.ErrorIs(t, want.compare("k", answer(5, 1)), ErrWrongAnswer, "a record has not expired")
	want.add(1, 5, 1)
	require.NoError(t, want.compare("k", answer(5, 1)))
	require.ErrorIs(t, want.compare("k", answer(5, 0)), ErrWrongAnswer, "an overwrite is lost")
	require.ErrorIs(t, want.compare("k", &client.QueryResult{}), ErrWrongAnswer, "a record is lost")
}

// stuckRegister always has the value "1".
type stuckRegister struct{ putErr error }

func (r *stuckRegister) Put(context.Context, []byte, []byte, ...client.WriteOption) (client.Timestamp, error) {
	return 0, r.putErr
}

func (r *stuckRegister) Get(context.Context, []byte, ...client.ReadOption) (client.Item, error) {
	return client.Item{Value: []byte("1")}, nil
}

func TestProbeReportsFailures(t *testing.T) {
	r := &stuckRegister{putErr: errors.New("timeout")}
	p := newProbe(r)
	p.round(t.Context(), []byte("0"))
	_, err := p.failures()
	require.ErrorIs(t, err, r.putErr)
	r.putErr = nil
	p.round(t.Context(), []byte("1"))
	p.round(t.Context(), []byte("2"))
	failed, err := p.failures()
	require.ErrorIs(t, err, ErrWrongAnswer)
	require.Equal(t, 2, failed)
	l := latencyOf(p.take())
	require.Equal(t, []int{5, 2}, []int{l.Requests, l.Failures})
}

// TestTargets spoils one figure of a good run at a time. Only its own target must be missed.
func TestTargets(t *testing.T) {
	o := Defaults()
	o.MemoryTarget = 1 << 30
	for spoiled, spoil := range []func(*Report){
		func(r *Report) { r.DuringLoad.Worst = 1001 },
		func(r *Report) { r.Samples[0].Records = 499 },
		func(r *Report) { r.Samples[0].WrittenBytes = 20e6 },
		func(r *Report) { r.Samples[len(r.Samples)-1].EngineBytes += 10e6 },
		func(r *Report) { r.Samples[0].Memory = 1 << 30 },
		func(r *Report) { r.Restarts[1].Serving[0] = 1.6 },
		func(r *Report) { r.FailedRequests++ },
		func(r *Report) { r.StallWarnings++ },
		func(r *Report) { r.Samples[0].Elections.Won++ },
	} {
		load := Sample{Phase: phaseLoad, Seconds: 10, Records: 1000, WrittenBytes: 5e6, Elections: Elections{Won: 3, Splits: 2, Transfers: 1}}
		r := &Report{
			DuringLoad: Latency{Requests: 1}, TransfersKnown: true,
			Restarts: []Restart{{Serving: []float64{1, 1, 1}}, {Serving: []float64{1, 1.4, 9}}},
			// Neither a restart nor the short last sample of a phase counts against the load.
			Samples: []Sample{load, load, load, {Phase: phaseLoad, Seconds: 1}, {Phase: phaseRestart, Seconds: 10, WrittenBytes: 1e9, Elections: Elections{Won: 9}}},
		}
		for i := range int64(200) {
			r.Samples = append(r.Samples, Sample{Phase: phaseExpire, Seconds: 10, Records: 1000, EngineBytes: min(i, 70) * 1e6})
		}
		spoil(r)
		r.summarize(o, nil)
		for i, target := range r.Targets {
			require.Equal(t, verdict(i != spoiled), target.Verdict, "figure %d: %+v", spoiled, target)
		}
	}
}

func TestRefusesWithoutDiskSpace(t *testing.T) {
	o := Defaults()
	o.Parent = t.TempDir()
	o.TTLDuration = 1000 * time.Hour
	o.TTLRate = 1e6
	_, err := Run(t.Context(), o)
	require.ErrorContains(t, err, "the run needs")
}

func TestRun(t *testing.T) {
	testflag.SoakOnly(t, "restarts three processes twice")
	if runtime.GOOS != "linux" {
		t.Skip("reads /proc")
	}
	o := Defaults()
	o.Binary = clustertest.Binary(t)
	o.Parent = t.TempDir()
	o.Bytes = 2e6
	o.TTL = time.Second
	o.TTLDuration = time.Second
	r, err := Run(t.Context(), o)
	require.NoError(t, err)
	records := make(map[string]uint64)
	for _, s := range r.Samples {
		records[s.Phase] += s.Records
	}
	require.Equal(t, []uint64{2000, 40, 40}, []uint64{records[phaseLoad], records["overwrite"], records["delete"]})
	require.Positive(t, records[phaseExpire])
	require.Len(t, r.Restarts, 2)
	require.Len(t, r.Queries, 2)
	last := r.Samples[len(r.Samples)-1]
	require.Positive(t, min(last.Memory, last.EngineBytes, last.LogBytes, int64(last.OpenFiles)))
}
