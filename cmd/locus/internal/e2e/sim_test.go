//go:build integration

package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

// TestSim: the same seeds give the same summary, which is the last line, except for the time that it took.
//
// The test is not parallel, because the command limits the memory of the whole process. The nodes of other tests would
// count against that limit.
func TestSim(t *testing.T) {
	line := strings.Fields("sim --seeds 2 --first-seed 4 --steps 60")
	a := locus(t, nil, line...)
	require.Zero(t, a.code, a.err)
	require.Regexp(t, `^2 seeds from 4: .* simulated, steps \d+, operations 120, elections .*; in .*s, [0-9.]+ seeds a second\n$`, a.out)
	summary := func(out string) string {
		sum, _, _ := strings.Cut(out, "; in ")
		return sum
	}
	require.Equal(t, summary(a.out), summary(locus(t, nil, append(line, "--parallel", "1")...).out))
}

func TestSimWrongUse(t *testing.T) {
	for _, line := range []string{"sim --seeds 0", "sim --steps 0", "sim --parallel -1", "sim x"} {
		a := locus(t, nil, strings.Fields(line)...)
		require.Equal(t, cli.StatusUsage, a.code, line)
		require.NotEmpty(t, a.err, line)
		require.Empty(t, a.out, line)
	}
}
