// Package deploy has files for running Locus: see README.md. Its integration tests ask the programs that the files are
// for. Tests whose program is not there are skipped; .ci/run installs all of them.
package deploy

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(text)
}

var alert = regexp.MustCompile(`- alert: (\w+)`)

func TestEachAlertHasATestAndARunbookEntry(t *testing.T) {
	cases, runbook := read(t, "prometheus/alerts_test.yml"), read(t, "../docs/operations/runbook.md")
	for _, m := range alert.FindAllStringSubmatch(read(t, "prometheus/alerts.yml"), -1) {
		require.True(t, strings.Contains(cases, "alertname: "+m[1]+"\n"), "%s has no test", m[1])
		require.True(t, strings.Contains(runbook, "`"+m[1]+"`"), "the runbook does not say what to do about %s", m[1])
	}
}

// A Go panic has the same exit status as invalid flags, so no status may prevent a restart.
func TestServiceRestartsAfterACrash(t *testing.T) {
	unit := read(t, "systemd/locus.service")
	require.Contains(t, unit, "\nRestart=on-failure\n")
	require.NotContains(t, unit, "RestartPreventExitStatus")
}

// The unit can write only to the directories that it names.
func TestAuditLogIsInTheDirectoryOfTheService(t *testing.T) {
	require.Contains(t, read(t, "systemd/locus.service"), "\nLogsDirectory=locus\n")
	for _, name := range []string{"packages/locus.env.example", "README.md"} {
		require.Regexp(t, `LOCUS_FLAGS=.* --audit-log /var/log/locus/[^/]+\n`, read(t, name), name)
	}
}

// An image that is built without arguments must not call itself a release, or have the number of an earlier one.
func TestImageHasTheNumberOfTheNextRelease(t *testing.T) {
	number := strings.TrimSpace(read(t, "../VERSION"))
	require.Contains(t, read(t, "docker/Dockerfile"), "\nARG VERSION="+number+"-dev\n")
}

// A client that is installed from a checkout takes its version from these files. make dist overwrites it in a copy.
func TestClientsHaveTheNumberOfTheNextRelease(t *testing.T) {
	number := strings.TrimSpace(read(t, "../VERSION"))
	require.Regexp(t, `^\d+\.\d+\.\d+$`, number)
	version := regexp.MustCompile(`locuskv(?:/client)?",?\s+"?version"?(?::| =) "(.*)"`)
	for _, name := range []string{
		"package.json", "client/typescript/package.json", "client/typescript/package-lock.json", "client/python/pyproject.toml",
	} {
		matches := version.FindAllStringSubmatch(read(t, "../"+name), -1)
		require.NotEmpty(t, matches, name)
		for _, m := range matches {
			require.Equal(t, number, m[1], "%s differs from the file VERSION", name)
		}
	}
}
