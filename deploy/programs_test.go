//go:build integration

package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

// run runs a program, which must succeed, and returns what it printed.
func run(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	c := exec.CommandContext(t.Context(), testflag.Program(t, name), args...)
	c.Env = append(os.Environ(), env...)
	out, err := c.CombinedOutput()
	require.NoError(t, err, "%s %s\n%s", name, strings.Join(args, " "), out)
	return string(out)
}

// TestAlerts: Prometheus takes the rules, and each fires when it should and not before.
func TestAlerts(t *testing.T) {
	run(t, nil, "promtool", "check", "config", "prometheus/prometheus.yml") // and the rules that it names
	run(t, nil, "promtool", "test", "rules", "prometheus/alerts_test.yml")
}

func TestCompose(t *testing.T) {
	run(t, []string{"LOCUS_GOSSIP_KEY=key"}, "docker-compose", "-f", "docker/compose.yaml", "config", "--quiet")
	run(t, nil, "promtool", "check", "config", "--syntax-only", "docker/prometheus.yml")
}

func TestService(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	for _, name := range []string{"locus.service", "locus-backup.service"} {
		// The program must exist, and this one does.
		unit := strings.ReplaceAll(read(t, "systemd/"+name), "/usr/local/bin/locus", self)
		file := filepath.Join(t.TempDir(), name)
		require.NoError(t, os.WriteFile(file, []byte(unit), 0o600))
		require.Empty(t, run(t, nil, "systemd-analyze", "verify", file))
	}
}
