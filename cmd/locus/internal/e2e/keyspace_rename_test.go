//go:build integration

package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Pairs are renamed all or not at all, and a queue's keyspace must not lose its group rule unnoticed.
func TestRenameSeveralKeyspaces(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		for _, name := range []string{"restored-1", "restored-2", "jobs --group-delim / --group-depth 1"} {
			require.Zero(t, do("keyspace create "+name).code)
		}
		do("keyspace rename restored-1 orders restored-2 jobs").fails(t, `keyspace "jobs" already exists`)
		do("get k -k orders").fails(t, `keyspace "orders" does not exist`)
		renamed := do("keyspace rename restored-1 orders restored-2 jobs --replace")
		require.Zero(t, renamed.code)
		require.Contains(t, renamed.err, `keyspace "jobs" has another group rule`)
		require.NotContains(t, do("keyspace list").out, "restored-")
	})
}

// TestRenameKeyspace: a keyspace restored-… takes a name that is free, or with --replace that of another keyspace.
func TestRenameKeyspace(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
		for _, name := range []string{"restored-1", "restored-2", "restored-3"} {
			require.Zero(t, do("keyspace create "+name).code)
			do("put k "+name+" -k "+name).is(t, "")
		}
		do("keyspace rename restored-1 orders").is(t, "")
		do("get k -k orders").is(t, "restored-1\n")
		do("keyspace rename restored-2 orders").fails(t, `keyspace "orders" already exists; --replace drops it`)
		do("keyspace rename restored-2 orders --replace").is(t, "")
		do("get k -k orders").is(t, "restored-2\n")
		do("put k old").is(t, "")
		do("keyspace rename restored-3 default --replace").is(t, "")
		do("get k").is(t, "restored-3\n")

		do("keyspace rename orders sales").fails(t, `only a restored one, whose name begins with "restored-", can be`)
		do("keyspace rename restored-4 sales --replace").fails(t, `keyspace "restored-4" does not exist`)
		do("keyspace rename restored-4 a/b").fails(t, `keyspace name "a/b" has a character other than`)
		require.Zero(t, do("keyspace create restoring-5").code)
		do("keyspace rename restoring-5 sales").fails(t, "keyspace restoring-5 may lack records: a restore is filling it, or was interrupted. If none is running, drop it")
		do("keyspace drop restoring-5").is(t, "")
		time.Sleep(5 * time.Second) // sizes are a few seconds old
		do("keyspace list").is(t, ""+
			"name     partition  group     merge  size\n"+
			"default  range      each key  on     15 B\n"+
			"orders   range      each key  on     15 B\n")
	})
}
