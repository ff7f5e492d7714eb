package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/lock"
	"github.com/locuskv/locus/locustest"
)

func TestLockCommand(t *testing.T) {
	t.Parallel()
	c := locustest.New(t)
	run := func(args ...string) (int, string) {
		a := locusWith(t, "input ", nil, append([]string{"lock", "--addr", c.Addrs()[0]}, args...)...)
		return a.code, a.out
	}
	status, out := run("job", "--", "sh", "-c", "cat; echo $LOCUS_LOCK_TOKEN; exit 42")
	require.Equal(t, 42, status)
	require.Regexp(t, `^input \d+\n$`, out)

	lease, err := lock.NewMutex(c.DB.Keyspace("default"), "job", lock.Options{}).TryLock(t.Context())
	require.NoError(t, err, "the command has released the lock")
	require.NoError(t, lease.Unlock(t.Context()))

	for _, args := range [][]string{{"--", "nice", "true"}, {"", "--", "true"}} { // an unset variable
		status, _ = run(args...)
		require.Equal(t, cli.StatusUsage, status)
	}

	// The holder cannot renew its lease, because the only node has stopped.
	ended, started := make(chan int), filepath.Join(t.TempDir(), "started")
	go func() {
		status, _ := run("lost", "--ttl", "5s", "--", "sh", "-c", `: > "$0"; sleep 3600`, started)
		ended <- status
	}()
	require.Eventually(t, func() bool { _, err := os.Stat(started); return err == nil }, time.Minute, time.Millisecond)
	require.NoError(t, c.Nodes[0].Stop(t.Context()))
	require.Equal(t, 1, <-ended)
}

// The status depends on whether the node answers within --wait, so the test runs in fake time. No command is started.
func TestLockCommandGivesUp(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := locustest.New(t)
		lease, err := lock.NewMutex(c.DB.Keyspace("default"), "job", lock.Options{}).TryLock(t.Context())
		require.NoError(t, err)
		for _, wait := range []string{"0", "3s"} {
			got := locus(t, nil, "lock", "--addr", c.Addrs()[0], "job", "--wait", wait, "--", "true")
			require.Equal(t, cli.StatusCondition, got.code, got.err)
		}
		require.NoError(t, lease.Unlock(t.Context()))
	})
}
