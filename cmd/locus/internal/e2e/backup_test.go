package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/commands/backupcmd"
)

// TestBackupCommands makes, lists, checks and deletes backups as users do.
func TestBackupCommands(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env, repo := node(t), filepath.Join(t.TempDir(), "my backups")
		key := filepath.Join(t.TempDir(), "key")
		require.NoError(t, os.WriteFile(key, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600))
		locus(t, env, "keyspace", "create", "orders")
		locus(t, env, "put", "a", "1", "-k", "orders").is(t, "")
		locus(t, env, "put", "b", "22").is(t, "")
		create := func(args ...string) (made backupcmd.BackupJSON) {
			t.Helper()
			got := locus(t, env, append([]string{"backup", "create", repo, "-o", "json"}, args...)...)
			require.Zero(t, got.code, got.err)
			require.NoError(t, json.Unmarshal([]byte(got.out), &made))
			return made
		}

		first := create("--init")
		require.True(t, first.Complete)
		require.Equal(t, []string{"default", "orders"}, first.Keyspaces)
		require.EqualValues(t, 2, first.Records)
		require.EqualValues(t, 5, first.Bytes)
		require.Equal(t, []string{"orders"}, create("-k", "orders").Keyspaces)
		env["LOCUS_KEYSPACE"] = "orders" // is no choice for a backup
		second := create("--keep", "1")
		require.Equal(t, first.Keyspaces, second.Keyspaces)
		require.Equal(t, []string{first.ID}, second.Deleted)
		delete(env, "LOCUS_KEYSPACE")
		require.Equal(t, []string{"default", "orders"}, create("-k", "orders", "-k", "default").Keyspaces)

		got := locus(t, env, "backup", "create", repo, "--key-file", key)
		require.Regexp(t, `^backup \S+ of default, orders is complete: 2 records \(5 B\) at timestamp \S+, \d+ B in `+repo+`, in .*/s\n$`, got.out)
		sealed := strings.Fields(got.out)[1]

		got = locus(t, nil, "backup", "list", repo)
		require.Equal(t, 5, strings.Count(got.out, "\n"), got.out)
		require.Contains(t, got.out, sealed)
		require.Contains(t, got.out, "unreadable")
		require.Contains(t, got.err, "manifest: it is encrypted, and no key file was given\n")
		got = locus(t, nil, "backup", "verify", repo, second.ID)
		require.Regexp(t, `^backup `+second.ID+` is whole: 2 records \(5 B\) in \d+ B, read in .*/s\n$`, got.out)
		for _, line := range [][]string{{"verify", repo, second.ID[:20]}, {"create", repo, "--resume", second.ID[:20]}} {
			require.Contains(t, locus(t, nil, append([]string{cobraComplete, "backup"}, line...)...).out, second.ID+"\n")
		}
		locus(t, nil, "backup", "verify", repo, sealed).fails(t, "no key file was given")
		require.Contains(t, locus(t, nil, "backup", "verify", repo, "--key-file", key).out, "backup "+sealed+" is whole", "the newest")
		require.Zero(t, locus(t, nil, "backup", "verify", repo, sealed, "--key-file", key).code)
		locus(t, nil, "backup", "delete", repo, sealed, second.ID).is(t, "")
		locus(t, nil, "backup", "delete", repo, second.ID).fails(t, "has no backup "+second.ID)
		var left []backupcmd.BackupJSON
		require.NoError(t, json.Unmarshal([]byte(locus(t, nil, "backup", "list", repo, "-o", "json").out), &left))
		require.Len(t, left, 2)
	})
}

// TestVerifyChoosesAsRestoreDoes: otherwise one backup is called whole, and another one is needed.
func TestVerifyChoosesAsRestoreDoes(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env, repo := node(t), t.TempDir()
		locus(t, env, "keyspace", "create", "orders")
		locus(t, env, "backup", "create", repo, "--init", "-k", "orders")
		locus(t, env, "restore", repo).fails(t, "no complete backup of all keyspaces; the newest has orders only")
		all := strings.Fields(locus(t, env, "backup", "create", repo).out)[1]
		part := strings.Fields(locus(t, env, "backup", "create", repo, "-k", "orders").out)[1]

		got := locus(t, nil, "backup", "verify", repo)
		require.Contains(t, got.out, part)
		require.Contains(t, got.err, "has orders only")
		require.Contains(t, locus(t, nil, "backup", "verify", repo, "-k", "default").out, all)
		locus(t, nil, "backup", "verify", repo, part, "-k", "default").fails(t, `no keyspace "default"`)
		locus(t, nil, "backup", "verify", repo, "-k", "users").fails(t, "no complete backup of users")
	})
}

// TestForgottenKeyFile: a repository that was made with a key file takes no backups without it, which anybody could read, nor
// with another one.
func TestForgottenKeyFile(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env, dir := node(t), t.TempDir()
		repo := filepath.Join(dir, "repo")
		key := filepath.Join(dir, "key")
		other := filepath.Join(dir, "other")
		require.NoError(t, os.WriteFile(key, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600))
		require.NoError(t, os.WriteFile(other, []byte(strings.Repeat("fedcba9876543210", 4)), 0o600))
		require.Zero(t, locus(t, env, "backup", "create", repo, "--init", "--key-file", key).code)
		locus(t, env, "backup", "create", repo).fails(t, "its backups are encrypted: name the key file with --key-file")
		locus(t, env, "backup", "create", repo, "--key-file", other).fails(t, "its backups are encrypted with another key file")
		require.Zero(t, locus(t, env, "backup", "create", repo, "--key-file", key).code)
		require.Equal(t, 3, strings.Count(locus(t, nil, "backup", "list", repo, "--key-file", key).out, "\n"))

		open := filepath.Join(dir, "open") // made without a key file
		require.Zero(t, locus(t, env, "backup", "create", open, "--init").code)
		sealed := strings.Fields(locus(t, env, "backup", "create", open, "--key-file", key).out)[1]
		got := locus(t, env, "backup", "create", open, "--keep", "1")
		require.Zero(t, got.code)
		require.Contains(t, got.err, "these backups can't be read, so they are neither counted nor deleted: "+sealed+"\n")
		require.Contains(t, got.err, "deleted 1 older backup")
	})
}

// TestWrongRepositories: each mistake is named, and leaves nothing behind.
func TestWrongRepositories(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env, dir := node(t), t.TempDir()
		file := filepath.Join(dir, "file")
		require.NoError(t, os.WriteFile(file, nil, 0o600))
		for _, c := range []struct {
			args string
			code int
			want string
		}{
			{"create " + dir, 1, "there is no repository in " + dir + ": mount its disk or, for the first backup, use --init"},
			{"create " + dir + "/none/repo --init", 1, "there is no directory " + dir + "/none: mount its disk, or create it"},
			{"create " + file + " --init", 1, "the repository " + file + ": not a directory"},
			{"create " + dir + " -k none --init", 1, `keyspace "none" does not exist`},
			{"create " + dir + " --keep 0", 2, "--keep 0 is less than 1"},
			{"create " + dir + " --key-file " + dir + "/none", 1, "key file: open " + dir + "/none: no such file or directory"},
			{"create " + dir + " --key-file " + file, 2, "has 0 bytes, and a key has 32 to 4096: make one with openssl rand -hex 32"},
			{"create ftp://host/x", 2, "a repository is a directory or s3://BUCKET/FOLDER, not ftp://"},
			{"create s3://id:password@x/y", 2, "without credentials or a port"},
			{"create " + dir + " --resume x", 1, "there is no repository in " + dir},
			{"list " + dir + "/none", 1, "there is no repository in " + dir + "/none"},
			{"verify " + dir + " x", 1, "there is no repository in " + dir},
			{"delete " + dir, 2, "locus backup delete REPO ID..."},
		} {
			got := locus(t, env, append([]string{"backup"}, strings.Fields(c.args)...)...)
			got.fails(t, c.want)
			require.Equal(t, c.code, got.code, c.args)
		}
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Len(t, left, 1)
	})
}

// TestVerifyInASharedRepository: the newest backup is another cluster's, which a restore would not use.
func TestVerifyInASharedRepository(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		a := node(t)
		b := node(t)
		repo := t.TempDir()
		ofA := strings.Fields(locus(t, a, "backup", "create", repo, "--init").out)[1]
		ofB := strings.Fields(locus(t, b, "backup", "create", repo).out)[1]
		require.Contains(t, locus(t, a, "backup", "verify", repo).out, ofA)
		require.Contains(t, locus(t, b, "backup", "verify", repo).out, ofB)
		locus(t, node(t), "backup", "verify", repo).fails(t, "name one by its id")
	})
}
