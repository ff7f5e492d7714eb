package cost

import (
	"encoding/json"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
)

func TestMain(m *testing.M) { os.Exit(clustertest.Main(m)) }

func TestOptions(t *testing.T) {
	require.NoError(t, Defaults().Validate())
	require.ErrorContains(t, Options{Operations: 1}.Validate(), "--operations 1")
}

// TestRun counts a few operations on three real processes. Three replicas apply and write each put.
func TestRun(t *testing.T) {
	if testing.Short() || runtime.GOOS != "linux" {
		t.Skip("starts processes, and reads /proc")
	}
	o := Defaults()
	o.Binary, o.Parent, o.Operations, o.Keys = clustertest.Binary(t), t.TempDir(), 5000, 10_000 // puts to one key in one entry are one write
	r, err := Run(t.Context(), o)
	require.NoError(t, err)
	require.Len(t, r.Columns, len(columns))
	for _, c := range r.Columns {
		for _, row := range Counters {
			require.Positive(t, c.PerOperation[row.Name], "%s, %s", c.Name, row.Name)
		}
	}
	one := r.Column("put, 1 range, 1 client").PerOperation
	require.GreaterOrEqual(t, one["entries applied"], 2.97, "each of three replicas applies each put")
	require.Less(t, one["entries applied"], 6.0, "entries are counted twice") // the nodes write a few themselves
	require.GreaterOrEqual(t, one["frames of the Raft log"], 2.0, "a majority has written each put")
	require.GreaterOrEqual(t, r.Column("put, 1 range, 256 clients").PerOperation["keys written to the engine"], 2.9)
	left, err := os.ReadDir(o.Parent)
	require.NoError(t, err)
	require.Empty(t, left)

	file := filepath.Join(t.TempDir(), "report.json")
	text, err := json.Marshal(r)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, text, 0o600))
	again, err := Load(file)
	require.NoError(t, err)
	require.Equal(t, r, again)
}

func TestLoadRefusesOtherFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "other.json")
	require.NoError(t, os.WriteFile(file, []byte(`{"a":1}`), 0o600))
	_, err := Load(file)
	require.ErrorContains(t, err, "is no output of")
}
