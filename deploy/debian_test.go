//go:build integration

package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// needrestart evaluates the file as Perl after its own settings, and matches the keys of override_rc against the full
// names of units. It restarts a unit unless a key with the value 0 matches.
func TestNeedrestartLeavesTheServicesRunning(t *testing.T) {
	const program = `
		use strict;
		my %nrconf = (override_rc => {qr(^dbus) => 0});
		eval $ENV{SETTINGS};
		die $@ if $@;
		my $rules = $nrconf{override_rc};
		for my $unit (@ARGV) {
			print "$unit\n" unless grep { $unit =~ /$_/ && !$rules->{$_} } keys %$rules;
		}`
	units, err := filepath.Glob("systemd/*.service")
	require.NoError(t, err)
	require.NotEmpty(t, units)
	args := []string{"-e", program, "dbus.service", "ssh.service", "locust.service"}
	for _, unit := range units {
		args = append(args, filepath.Base(unit))
	}
	restarted := run(t, []string{"SETTINGS=" + read(t, "systemd/needrestart.conf")}, "perl", args...)
	require.Equal(t, "ssh.service\nlocust.service\n", restarted)
}

func TestInstallationRaisesTheLimitOfMappings(t *testing.T) {
	setting := regexp.MustCompile(`(?m)^vm\.max_map_count = (\d+\n)`).FindStringSubmatch(read(t, "systemd/sysctl.conf"))
	require.NotNil(t, setting)

	// The script gets a directory in place of the machine's, and functions in place of the programs that would change it.
	root := t.TempDir()
	script := `getent() { :; }; id() { :; }; install() { :; }; systemctl() { echo "systemctl $*"; }` + "\n" +
		regexp.MustCompile(`/(proc|run|var)/`).ReplaceAllString(read(t, "packages/postinst"), root+"$0")
	configure := func(before string) string { return run(t, nil, "sh", "-c", before+script, "postinst", "configure") }
	limit := filepath.Join(root, "proc/sys/vm/max_map_count")
	require.NoError(t, os.MkdirAll(filepath.Dir(limit), 0o700))
	after := func(value string) string {
		require.NoError(t, os.WriteFile(limit, []byte(value), 0o600))
		require.Empty(t, strings.TrimPrefix(configure(""), "systemctl daemon-reload\n"), "it starts nothing")
		return read(t, limit)
	}

	require.Equal(t, "65530\n", after("65530\n"), "without systemd, it may be building an image for another machine")
	require.NoError(t, os.MkdirAll(filepath.Join(root, "run/systemd/system"), 0o700))
	require.Equal(t, setting[1], after("65530\n"))
	require.Equal(t, "2147483642\n", after("2147483642\n"))

	// As in a container, the limit can be read but not written.
	require.NoError(t, os.Remove(limit))
	require.NoError(t, os.Mkdir(limit, 0o700))
	require.Contains(t, configure("cat() { echo 65530; }\n"), "could not raise vm.max_map_count")
}
