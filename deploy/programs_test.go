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
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("prometheus")))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "prometheus.token"), nil, 0o600))
	run(t, nil, "promtool", "check", "config", filepath.Join(dir, "prometheus.yml")) // and the rules that it names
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

// Only a clean checkout of the release's tag may call itself the release.
func TestVersionOfABuild(t *testing.T) {
	testflag.Program(t, "git")
	dir := t.TempDir()
	env := []string{"GIT_CONFIG_GLOBAL=" + os.DevNull, "GIT_COMMITTER_DATE=2001-02-03T04:05:06+01:00"}
	after := func(script string) string {
		return strings.TrimSpace(run(t, env, "bash", "-ec", `cd "$0"; `+script+"; deploy/packages/version || echo failed", dir))
	}
	const commit = "git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -am change"
	require.NoError(t, os.CopyFS(filepath.Join(dir, "deploy/packages"), os.DirFS("packages")))

	untagged := after("echo 1.2.3 >VERSION; git init -q; git add .; " + commit)
	require.Regexp(t, `^1\.2\.3-dev\.20010203030506\+g[0-9a-f]{8}$`, untagged)
	require.Equal(t, "1.2.3", after("git tag v1.2.3"))
	require.Equal(t, untagged+".dirty", after("touch new.go"))
	require.Regexp(t, `(?s)already released.*failed`, after("rm new.go; "+commit))
	require.Regexp(t, `^1\.3\.0-dev\.`, after("echo 1.3.0 >VERSION; "+commit))
}
