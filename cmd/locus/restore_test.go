package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/backupcmd"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/internal/testflag"
)

// TestRestoreCommand restores a backup as users do: to a new cluster, as a trial, and over what is there.
func TestRestoreCommand(t *testing.T) {
	t.Parallel()
	env, repo := node(t), filepath.Join(t.TempDir(), "repo")
	locus(t, env, "restore", repo).fails(t, "there is no repository in "+repo)
	locus(t, env, "keyspace", "create", "orders")
	locus(t, env, "put", "a", "1", "-k", "orders").is(t, "")
	made := strings.Fields(locus(t, env, "backup", "create", repo, "--init").out)[1]
	locus(t, env, "put", "b", "2", "-k", "orders").is(t, "")

	locus(t, env, "restore", repo).fails(t, `keyspace "orders" already exists`)
	locus(t, env, "restore", repo, "-k", "none").fails(t, "has no complete backup of none")
	locus(t, env, "restore", repo, made, "-k", "none").fails(t, `has no keyspace "none"`)
	for _, wrong := range [][]string{{"--as", "x"}, {"-k", "orders", "--as", "x,y"}} {
		got := locus(t, env, append([]string{"restore", repo}, wrong...)...)
		got.fails(t, "--as needs -k, with as many keyspaces as there are new names")
		require.Equal(t, cli.StatusUsage, got.code)
	}

	got := locus(t, env, "restore", repo, "-k", "orders", "--as", "orders-test")
	require.Regexp(t, `^restored orders-test: 1 record \(2 B\)\nthe data is of \S+Z, from backup `+made+`; took .*s\n$`, got.out)
	locus(t, env, "scan", "-k", "orders-test").is(t, "a\t1\n")
	locus(t, env, "scan", "-k", "orders").is(t, "a\t1\nb\t2\n")

	var done backupcmd.RestoredJSON
	got = locus(t, env, "restore", repo, made, "--replace", "-o", "json")
	require.NoError(t, json.Unmarshal([]byte(got.out), &done), got.err)
	require.Equal(t, made, done.Backup)
	require.Equal(t, []backupcmd.RestoredKeyspaceJSON{{Name: "orders", From: "orders", Records: 1, Bytes: 2}}, done.Keyspaces)
	locus(t, env, "scan", "-k", "orders").is(t, "a\t1\n")

	other := node(t)
	require.Zero(t, locus(t, other, "restore", repo).code)
	locus(t, other, "scan", "-k", "orders").is(t, "a\t1\n")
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
