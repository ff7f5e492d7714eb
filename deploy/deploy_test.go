// Package deploy has files for running Locus: see README.md. Its tests ask the programs that the files are for. Tests
// whose program is not there are skipped; .ci/run installs all of them.
package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// run runs a program, which must succeed, and returns what it printed.
func run(t *testing.T, env []string, name string, args ...string) string {
	t.Helper()
	c := exec.CommandContext(t.Context(), name, args...)
	c.Env = append(os.Environ(), env...)
	out, err := c.CombinedOutput()
	require.NoError(t, err, "%s %s\n%s", name, strings.Join(args, " "), out)
	return string(out)
}

// need skips the test if a program is not there.
func need(t *testing.T, programs ...string) {
	t.Helper()
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			t.Skipf("needs %s", p)
		}
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(text)
}

var alert = regexp.MustCompile(`- alert: (\w+)`)

// TestAlerts: Prometheus takes the rules, and each fires when it should and not before.
func TestAlerts(t *testing.T) {
	cases, runbook := read(t, "prometheus/alerts_test.yml"), read(t, "../docs/operations/runbook.md")
	for _, m := range alert.FindAllStringSubmatch(read(t, "prometheus/alerts.yml"), -1) {
		require.True(t, strings.Contains(cases, "alertname: "+m[1]+"\n"), "%s has no test", m[1])
		require.True(t, strings.Contains(runbook, "`"+m[1]+"`"), "the runbook does not say what to do about %s", m[1])
	}
	need(t, "promtool")
	run(t, nil, "promtool", "check", "config", "prometheus/prometheus.yml") // and the rules that it names
	run(t, nil, "promtool", "test", "rules", "prometheus/alerts_test.yml")
}

func TestCompose(t *testing.T) {
	need(t, "docker-compose")
	run(t, []string{"LOCUS_GOSSIP_KEY=key"}, "docker-compose", "-f", "docker/compose.yaml", "config", "--quiet")
}

func TestService(t *testing.T) {
	need(t, "systemd-analyze")
	self, err := os.Executable()
	require.NoError(t, err)
	// The program must exist, and this one does.
	unit := strings.ReplaceAll(read(t, "systemd/locus.service"), "/usr/local/bin/locus", self)
	file := filepath.Join(t.TempDir(), "locus.service")
	require.NoError(t, os.WriteFile(file, []byte(unit), 0o600))
	require.Empty(t, run(t, nil, "systemd-analyze", "verify", file))
}

// A Go panic has the same exit status as invalid flags, so no status may prevent a restart.
func TestServiceRestartsAfterACrash(t *testing.T) {
	unit := read(t, "systemd/locus.service")
	require.Contains(t, unit, "\nRestart=on-failure\n")
	require.NotContains(t, unit, "RestartPreventExitStatus")
}
