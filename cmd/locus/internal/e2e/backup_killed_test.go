//go:build integration

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/commands/admincmd"
	"github.com/locuskv/locus/cmd/locus/internal/commands/backupcmd"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestKilledBackup: a process that is killed leaves no backup, and another one can go on with what it has done. If it is
// deleted instead, the cluster does not keep overwritten data for it any more.
func TestKilledBackup(t *testing.T) {
	t.Parallel()
	env, repo := node(t), filepath.Join(t.TempDir(), "repo")
	var splits []string
	for i := 100; i < 160; i++ { // a backup of more than 64 parts does not record the small ones (rule O19)
		splits = append(splits, fmt.Sprint(i))
	}
	locus(t, env, "keyspace", "create", "many", "--split-at", strings.Join(splits, ","))
	var lines strings.Builder
	for _, key := range splits {
		fmt.Fprintf(&lines, "%s\t%s\n", key, key)
	}
	locusWith(t, lines.String(), env, "put", "-", "-k", "many")
	var all []backupcmd.BackupJSON
	killed := func(flags ...string) {
		all = nil
		// With a rate, the parts are read a few at a time, and not all at once.
		create := exec.Command(os.Args[0], append([]string{"backup", "create", repo, "--rate", "100"}, flags...)...)
		create.Env = append(os.Environ(), asLocus+"=1", "LOCUS_ADDR="+env["LOCUS_ADDR"])
		require.NoError(t, create.Start())
		require.Eventually(t, func() bool {
			names, err := filepath.Glob(filepath.Join(repo, "*", "*", "parts", "*"))
			return err == nil && len(names) > 2
		}, time.Minute, time.Microsecond)
		require.NoError(t, create.Process.Kill())
		require.Error(t, create.Wait())
		require.NoError(t, json.Unmarshal([]byte(locus(t, nil, "backup", "list", repo, "-o", "json").out), &all))
		require.Len(t, all, 1)
		require.False(t, all[0].Complete)
	}
	holds := func() uint64 {
		var status admincmd.StatusJSON
		require.NoError(t, json.Unmarshal([]byte(locus(t, env, "status", "-o", "json").out), &status))
		return status.Holds
	}
	for delay := range testflag.Size(4, 15) { // a backup that is interrupted while it begins leaves nothing that can't be found
		early := filepath.Join(t.TempDir(), "early")
		create := exec.Command(os.Args[0], "backup", "create", early, "--init")
		create.Env = append(os.Environ(), asLocus+"=1", "LOCUS_ADDR="+env["LOCUS_ADDR"])
		require.NoError(t, create.Start())
		time.Sleep(time.Duration(delay) * 20 * time.Millisecond)
		require.NoError(t, create.Process.Signal(syscall.SIGTERM))
		_ = create.Wait() // it may have been complete
		if holds() > 0 {
			require.NoError(t, json.Unmarshal([]byte(locus(t, nil, "backup", "list", early, "-o", "json").out), &all))
			require.Len(t, all, 1, "interrupted after %d ms", 20*delay)
			require.Zero(t, locus(t, env, "backup", "delete", early, all[0].ID).code)
			require.Zero(t, holds())
		}
	}
	killed("--init")
	require.EqualValues(t, 1, holds())
	nowhere, err := child.FreeAddress("127.0.0.1")
	require.NoError(t, err)
	locus(t, map[string]string{"LOCUS_ADDR": nowhere}, "backup", "delete", repo, all[0].ID).fails(t, "name a node of that cluster with --addr")
	require.Zero(t, locus(t, env, "backup", "delete", repo, all[0].ID).code, "the backup is still there, and tells the hold")
	require.Zero(t, holds())
	killed()
	locus(t, nil, "backup", "verify", repo, all[0].ID).fails(t, "it is incomplete")
	var done backupcmd.BackupJSON
	got := locus(t, env, "backup", "create", repo, "--resume", all[0].ID, "-o", "json")
	require.NoError(t, json.Unmarshal([]byte(got.out), &done), got.err)
	require.Equal(t, all[0].ID, done.ID)
	require.EqualValues(t, len(splits), done.Records)
	require.Zero(t, locus(t, nil, "backup", "verify", repo, all[0].ID).code)
}

// TestKilledRestore: whenever the process dies, no client finds a part of a keyspace under its name, and the next restore
// works.
func TestKilledRestore(t *testing.T) {
	t.Parallel()
	env, repo := node(t), filepath.Join(t.TempDir(), "repo")
	locus(t, env, "keyspace", "create", "orders")
	var lines strings.Builder
	records := testflag.Size(2_000, 20_000)
	for i := range records {
		fmt.Fprintf(&lines, "%05d\tvalue\n", i)
	}
	locusWith(t, lines.String(), env, "put", "-", "-k", "orders")
	require.Zero(t, locus(t, env, "backup", "create", repo, "--init").code)
	want := locus(t, env, "scan", "-k", "orders").out
	locus(t, env, "keyspace", "drop", "orders").is(t, "")
	db, err := client.Open(t.Context(), client.Options{Addrs: []string{env["LOCUS_ADDR"]}})
	require.NoError(t, err)
	defer db.Close()
	spaces := func() (unfinished string, restored bool) {
		all, err := db.Keyspaces(t.Context())
		require.NoError(t, err)
		for _, k := range all {
			restored = restored || k.Name == "orders"
			if strings.HasPrefix(k.Name, "restoring-") {
				unfinished = k.Name
			}
		}
		return unfinished, restored
	}
	has := func(unfinished, key string) bool {
		_, err := db.Keyspace(unfinished).Get(t.Context(), []byte(key))
		return err == nil
	}
	for step, reached := range map[string]func(unfinished string) bool{
		"the keyspace exists":   func(string) bool { return true },
		"a record is written":   func(unfinished string) bool { return has(unfinished, "00000") },
		"all records are there": func(unfinished string) bool { return has(unfinished, fmt.Sprintf("%05d", records-1)) },
	} {
		restore := exec.Command(os.Args[0], "restore", repo)
		restore.Env = append(os.Environ(), asLocus+"=1", "LOCUS_ADDR="+env["LOCUS_ADDR"])
		require.NoError(t, restore.Start())
		require.Eventually(t, func() bool {
			unfinished, restored := spaces()
			return restored || unfinished != "" && reached(unfinished)
		}, time.Minute, time.Microsecond, step)
		require.NoError(t, restore.Process.Kill())
		_ = restore.Wait()
		unfinished, restored := spaces()
		if restored { // the process was faster
			locus(t, env, "scan", "-k", "orders").is(t, want)
		}
		// The nodes may still rename the keyspace, if the process has asked for that.
		require.Zero(t, locus(t, env, "restore", repo, "--replace").code, step)
		locus(t, env, "scan", "-k", "orders").is(t, want)
		require.NoError(t, db.DropKeyspace(t.Context(), "orders"))
		if unfinished != "" {
			locus(t, env, "keyspace", "drop", unfinished)
		}
	}
}
