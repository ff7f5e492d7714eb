package child

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestUsageIsParsed(t *testing.T) {
	parse := func(text string) ([]int64, error) {
		file := filepath.Join(t.TempDir(), "status")
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		return Counters(file, "RssAnon", "write_bytes")
	}
	values, err := parse("RssAnon:\t    1234 kB\ncancelled_write_bytes: 7\nwrite_bytes: 5\n")
	require.NoError(t, err)
	require.Equal(t, []int64{1234, 5}, values)
	for _, bad := range []string{"", "Name:\tx\n", "RssAnon:\t1 MB\n", "RssAnon:\t x kB\n", "RssAnon:"} {
		_, err := parse("write_bytes: 5\n" + bad)
		require.ErrorContains(t, err, "RssAnon", "%q", bad)
	}

	cpu, ok := cpuTime("7 (a ) b) S 1 7 7 0 -1 4194560 1 0 0 0 150 25 0 0 20 0 8 0 100 1 1")
	require.True(t, ok)
	require.Equal(t, 1750*time.Millisecond, cpu)
	_, ok = cpuTime("7 (x) S")
	require.False(t, ok)
}
