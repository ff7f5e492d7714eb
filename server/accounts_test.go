//go:build integration

package server

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// TestFunctionStats: any of three nodes returns how often each function was called and what it read and wrote on all
// of them, by version and by range.
func TestFunctionStats(t *testing.T) {
	t.Parallel()
	// This test runs in real time, because computing takes no fake time.
	c, db := threeNodes(t)
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	ks, _ := loadRecords(t, db, client.KeyspaceOptions{SplitAt: [][]byte{[]byte("k00100"), []byte("k00200")}}, 300)
	registerVersions(t, db, 2, "vcall")
	count, square := client.NewFunc[int, int]("count"), client.NewFunc[int, int]("square")
	for i := range 5 {
		_, err := count.Call(ctx, ks.Key([]byte("n")), 1)
		require.NoError(t, err)
		_, err = square.Call(ctx, db, i)
		require.NoError(t, err)
	}
	_, err := count.Call(ctx, ks.Key([]byte("n")), 1, client.DryRun())
	require.NoError(t, err)
	_, err = client.NewFunc[int, int]("stray").Call(ctx, ks.Key([]byte("n")), 1)
	require.ErrorIs(t, err, client.ErrNotOneGroup)
	_, err = client.NewFunc[int, int]("nothere").Call(ctx, db, 1)
	require.Error(t, err)
	_, err = client.NewFunc[string, string]("vcall", client.Raw, client.Version(1)).Call(ctx, db, "")
	require.NoError(t, err)
	rows, err := client.NewRangeFunc[int, int]("rows").Run(ctx, ks.All(), 0)
	require.NoError(t, err)
	require.Equal(t, 301, rows)

	want := map[string]client.FunctionStats{
		// The key and its value of one digit: there are five reads of it, one of which is the dry run's.
		"count 0":  {Calls: 6, RecordsRead: 5, BytesRead: 10, RecordsWritten: 5, BytesWritten: 10},
		"square 0": {Calls: 5},
		"stray 0":  {Calls: 1, Errors: map[string]uint64{"group": 1}},
		"vcall 1":  {Calls: 1},
		"rows 0":   {Calls: 1, Parts: 3, RecordsRead: 301},
	}
	for _, n := range c.nodes() { // every node returns the same
		report, err := on(t, n).FunctionStats(ctx, "")
		require.NoError(t, err)
		require.Empty(t, report.Silent)
		require.Len(t, report.Functions, len(want))
		for _, got := range report.Functions {
			name := fmt.Sprint(got.Name, " ", got.Version)
			require.Positive(t, got.Time, name)
			if got.Name == "rows" {
				require.Greater(t, got.BytesRead, uint64(300<<10))
				got.BytesRead = 0
			}
			require.Contains(t, want, name)
			require.Equal(t, want[name], client.FunctionStats{
				Calls: got.Calls, Parts: got.Parts, Errors: got.Errors, RecordsRead: got.RecordsRead, BytesRead: got.BytesRead,
				RecordsWritten: got.RecordsWritten, BytesWritten: got.BytesWritten,
			}, name)
		}
	}
	report, err := db.FunctionStats(ctx, "rows", client.ByRange())
	require.NoError(t, err)
	require.Len(t, report.Functions, 4, "the gateway's part, and three ranges")
	var records, parts uint64
	for i, f := range report.Functions {
		require.Equal(t, i == 0, f.Range == 0)
		records, parts = records+f.RecordsRead, parts+f.Parts
	}
	require.Equal(t, []uint64{301, 3}, []uint64{records, parts})

	// The metrics of all nodes together say the same.
	var lines []string
	for _, n := range c.nodes() {
		resp, err := simnet.HTTPClient(t).Get("http://" + n.HTTPAddr() + "/metrics")
		require.NoError(t, err)
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		for line := range strings.SplitSeq(string(text), "\n") {
			if strings.HasPrefix(line, "locus_function_") {
				lines = append(lines, line)
			}
		}
	}
	require.Contains(t, lines, `locus_function_errors_total{function="stray",kind="group",version="0"} 1`)
	require.Contains(t, lines, `locus_function_calls_total{function="vcall",version="1"} 1`)

	// A node that does not answer is listed as silent.
	gone := c.nodes()[0]
	c.set(gone.o.Data, nil)
	stopNode(t, gone)
	other := on(t, c.nodes()[0])
	eventually(t, "the others say who is silent", func() bool {
		report, err := other.FunctionStats(t.Context(), "")
		return err == nil && len(report.Silent) == 1 && uint64(report.Silent[0]) == gone.StoreID()
	})
}

// resultStream calls done before it sends the result of a run.
type resultStream struct {
	grpc.ServerStreamingServer[locuspb.RunResponse]
	ctx  context.Context
	done func()
}

func (s *resultStream) Context() context.Context { return s.ctx }

func (s *resultStream) Send(m *locuspb.RunResponse) error {
	if m.Done {
		s.done()
	}
	return nil
}

// TestRunIsCountedBeforeItsResult: a caller that has the result of a run finds the run in the counters.
func TestRunIsCountedBeforeItsResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, filepath.Join(t.TempDir(), "data")))
		var calls []uint64
		stream := &resultStream{ctx: t.Context(), done: func() {
			for _, s := range n.functions.State(&locuspb.FunctionStateRequest{Name: "rows"}).Stats {
				calls = append(calls, s.Calls)
			}
		}}
		for range 2 {
			require.NoError(t, (&locusService{n: n}).Run(&locuspb.RunRequest{
				Function: "rows", Argument: []byte("0"), Codec: locuspb.Codec_JSON, Span: api.SpanToProto(defaultLayout.All()),
			}, stream))
		}
		require.Equal(t, []uint64{1, 2}, calls)
	})
}
