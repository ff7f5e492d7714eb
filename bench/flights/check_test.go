//go:build integration

package flights

import (
	"encoding/json"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

var file = flag.String("flights.file", "", "also check this file of flights (CSV, gzipped or not)")

// independent returns the result of the independent program for a file.
func independent(t *testing.T, path string) []flights.Airport {
	t.Helper()
	cmd := exec.Command(testflag.Program(t, "python3"), "check.py", path)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	require.NoError(t, err)
	var answer []flights.Airport
	require.NoError(t, json.Unmarshal(out, &answer))
	return answer
}

// job returns the result of the job's own code for the records that it gets in a cluster.
func job(t *testing.T, r io.Reader) []flights.Airport {
	t.Helper()
	var a flights.Accumulator
	var keys flights.Numberer
	require.NoError(t, flights.Read(r, func(r flights.Record) error {
		return a.Add(keys.Key(r), flights.Value(r))
	}))
	return a.Airports()
}

func TestSample(t *testing.T) { check(t, sampleFile(t), 100_000) }

// sampleFile writes the bundled flights to a file.
func sampleFile(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "sample.csv.gz")
	sample := flights.Sample()
	defer sample.Close()
	text, err := io.ReadAll(sample)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, text, 0o600))
	return path
}

func TestFile(t *testing.T) {
	if *file == "" {
		t.Skip("no -flights.file")
	}
	check(t, *file, 0)
}

// check requires that both results are exactly equal and cover the given number of flights (0: any number).
func check(t *testing.T, path string, want int64) {
	t.Helper()
	other := independent(t, path)
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	mine := job(t, f)
	require.Equal(t, other, mine)
	var sum int64
	for _, a := range mine {
		sum += a.Flights
	}
	require.NotZero(t, sum)
	if want != 0 {
		require.Equal(t, want, sum)
	}
	t.Logf("%d flights from %d origins, equal to the last bit", sum, len(mine))
}
