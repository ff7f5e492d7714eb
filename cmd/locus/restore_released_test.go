package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestReleasedBackup restores backups that the program of commit 8f724f84 has made, with and without encryption. They have
// a keyspace with groups and two ranges, and a hash-partitioned one with two records that expire. One of them has expired.
func TestReleasedBackup(t *testing.T) {
	t.Parallel()
	const dir = "testdata/backup-8f724f84/"
	env := node(t)
	for _, repo := range [][]string{{dir + "plain"}, {dir + "encrypted", "--key-file", dir + "key"}} {
		for _, command := range [][]string{{"backup", "verify"}, {"restore"}} {
			got := locus(t, env, append(command, repo...)...)
			require.Zero(t, got.code, got.err)
		}
		locus(t, env, "scan", "-k", "orders").is(t, "ann/1\tbook\nzoe/1\t\n")
		require.Contains(t, locus(t, env, "get", "lasting", "-k", "sessions", "-o", "json").out, `"expires":"2126-12-03T11:32:`)
		locus(t, env, "get", "lasting", "-k", "sessions").is(t, "yes\n")
		require.Regexp(t, `orders +range +up to '/' number 1 +on\nsessions +hash`, locus(t, env, "keyspace", "list").out)
		locus(t, env, "scan", "-k", "sessions").is(t, "lasting\tyes\n")
		locus(t, env, "keyspace", "drop", "orders").is(t, "")
		locus(t, env, "keyspace", "drop", "sessions").is(t, "")
	}
}
