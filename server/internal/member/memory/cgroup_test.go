package memory

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestMemoryHigh: with MemoryHigh=4G on a machine of 64 GiB, a budget of 16 GiB stalls the node as its caches fill.
func TestMemoryHigh(t *testing.T) {
	const (
		unit  = "0::/db.slice/locus.service\n"
		four  = "4294967296\n"
		eight = "8589934592\n"
	)
	for name, c := range map[string]struct {
		membership string
		high       map[string]string // by cgroup
		budget     int64
	}{
		"the unit":                 {unit, map[string]string{"db.slice": "max\n", "db.slice/locus.service": four}, 2 * gib},
		"its slice":                {unit, map[string]string{"db.slice": four, "db.slice/locus.service": "max\n"}, 2 * gib},
		"a smaller slice":          {unit, map[string]string{"db.slice": four, "db.slice/locus.service": eight}, 2 * gib},
		"a larger slice":           {unit, map[string]string{"db.slice": eight, "db.slice/locus.service": four}, 2 * gib},
		"another unit":             {unit, map[string]string{"db.slice/other.service": four}, 16 * gib},
		"most of the machine":      {unit, map[string]string{"db.slice": "64424509440\n"}, 16 * gib},
		"less than the least":      {unit, map[string]string{"db.slice": "536870912\n"}, Least},
		"a container":              {"0::/\n", map[string]string{"": eight}, 4 * gib},
		"one without namespace":    {"0::/docker/1f\n", map[string]string{"": eight}, 4 * gib},
		"cgroups of version 1":     {"4:memory:/db.slice\n0::/\n", map[string]string{"db.slice": four}, 16 * gib},
		"a system without cgroups": {"", nil, 16 * gib},
	} {
		root := t.TempDir()
		write := func(text string, path ...string) {
			file := filepath.Join(root, filepath.Join(path...))
			require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
			require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		}
		write(c.membership, "proc/self/cgroup")
		for group, text := range c.high {
			write(text, "sys/fs/cgroup", group, "memory.high")
		}
		require.Equal(t, c.budget, belowThrottle(defaultFor(0, 64*gib), throttleLimit(os.DirFS(root))), name)
	}
	require.EqualValues(t, gib, belowThrottle(defaultFor(2*gib, 64*gib), 4*gib), "memory.max is smaller")
}

func TestCheckThrottle(t *testing.T) {
	require.NoError(t, checkThrottleFor(4*gib, 0))
	require.NoError(t, checkThrottleFor(4*gib, 4*gib))
	require.ErrorContains(t, checkThrottleFor(8*gib, 4*gib), "throttled above 4096 MiB")
}
