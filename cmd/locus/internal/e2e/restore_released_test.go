//go:build integration

package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestReleasedBackup restores backups that the binaries of releases have made, with and without encryption. They have a
// keyspace with groups and two ranges, and a hash-partitioned one with two records that expire. One of them has expired.
// From 4295ca58 on, they also have a schedule and a user. From dd860307 on, they are continuous, and have a protected
// table whose second row is only in a segment of changes. From fd907e0f on, they have an app with two sales.
// Those of c1aa586b have a queue whose job has an inline payload.
func TestReleasedBackup(t *testing.T) {
	t.Parallel()
	for commit, expires := range map[string]string{
		"8f724f84": "2126-12-03T11:32:", "4295ca58": "2126-12-06T05:12:", "dd860307": "2126-12-08T16:",
		"fd907e0f": "2126-12-11T04:17:", "c1aa586b": "2126-12-11T04:17:",
	} {
		dir := "testdata/backup-" + commit + "/"
		for _, repo := range [][]string{{dir + "plain"}, {dir + "encrypted", "--key-file", dir + "key"}} {
			t.Run(repo[0], func(t *testing.T) {
				env, restore := node(t), []string{"restore", "--pause-jobs"}
				for _, command := range [][]string{{"backup", "verify"}, restore} {
					got := locus(t, env, append(command, repo...)...)
					require.Zero(t, got.code, got.err)
				}
				locus(t, env, "scan", "-k", "orders").is(t, "ann/1\tbook\nzoe/1\t\n")
				require.Contains(t, locus(t, env, "get", "lasting", "-k", "sessions", "-o", "json").out, `"expires":"`+expires)
				locus(t, env, "get", "lasting", "-k", "sessions").is(t, "yes\n")
				require.Regexp(t, `orders +range +up to '/' number 1 +on +[\d.]+ k?B\n(.*\n)?sessions +hash`, locus(t, env, "keyspace", "list").out)
				locus(t, env, "scan", "-k", "sessions").is(t, "lasting\tyes\n")
				if commit != "8f724f84" {
					require.Regexp(t, `cron +0 0 29 2 \*\nstate +paused`, locus(t, env, "job", "show", "daily").out)
					require.Contains(t, locus(t, env, "user", "show", "ann").out, `read on prefix "ann/" of keyspace "orders"`)
				}
				if commit != "8f724f84" && commit != "4295ca58" {
					require.Regexp(t, `(?s)"ann".*"bob"`, locus(t, env, "table", "scan", "users", "--index", "by-name", "-o", "json").out)
					require.Contains(t, locus(t, env, "put", "-k", "users", "k", "v").err, "protected table")
				}
				if commit == "c1aa586b" {
					require.Contains(t, locus(t, env, "queue", "claim", "mail").out, "\tinline\n")
				}
				if commit == "fd907e0f" || commit == "c1aa586b" { // the app's code is restored too, and finds its rows
					const sell = "tickets:sell-seats"
					locus(t, env, "fn", "call", sell, `{"tenant":0,"seat":2,"buyer":"eve"}`).is(t, "false\n")
					locus(t, env, "fn", "call", sell, `{"tenant":0,"seat":3,"buyer":"eve"}`).is(t, "true\n")
				}
			})
		}
	}
}
