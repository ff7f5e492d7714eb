package e2e

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/backupcmd"
)

// TestRestoreCommand restores a backup as users do: to a new cluster, as a trial, and over what is there.
func TestRestoreCommand(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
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
	})
}
