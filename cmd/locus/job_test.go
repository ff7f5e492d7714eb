package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestOptionsOfJobs(t *testing.T) {
	t.Parallel()
	env := node(t)
	cliWith(t, "a\t1\nb\tbroken\n", env, "put", "-").is(t, "")
	cli(t, env, "delete", "--where", "").fails(t, "the expression is empty")
	cli(t, env, "delete", "--prefix", "a", "--where", "").fails(t, "the expression is empty")
	cli(t, env, "delete", "--prefix", "", "--where", "true").fails(t, "--prefix is empty")
	cli(t, env, "delete", "--prefix", "a", "--job", "").fails(t, "--job is empty")
	cli(t, env, "delete", "--start", "a", "--end", "").fails(t, "--end is empty")
	cli(t, env, "expire", "--ttl", "1", "--prefix", "").fails(t, "--prefix is empty")
	cli(t, env, "fn", "apply", "counter", "1", "--start", "").fails(t, "--start is empty")
	cli(t, env, "delete", "--where", "false", "--where", "true").fails(t, "given twice")
	cli(t, env, "expire", "--ttl", "1", "--prefix", "x", "--prefix", "a").fails(t, "given twice")
	cli(t, env, "delete", "a", "--where", "n > 1").fails(t, "either keys")
	cli(t, env, "expire", "--ttl", "1h", "--where", "n >").fails(t, "column")
	cli(t, env, "fn", "apply", "counter", "1", "--max-errors", "-1").fails(t, "negative")

	var job jobJSON
	out := cli(t, env, "fn", "apply", "counter", "1", "--by-group", "--max-errors", "5", "--job", "add", "-o", "json").out
	require.NoError(t, json.Unmarshal([]byte(out), &job), out)
	require.Equal(t, []any{true, uint64(5), uint64(1), "b"}, []any{job.ByGroup, job.MaxErrors, job.Skipped, job.SkippedKeys[0].Key})
	require.Contains(t, cli(t, env, "job", "show", "add").out, "work      counter, by group\n")

	require.Contains(t, cli(t, env, "delete", "--where", `value == "broken"`).out, "changed   1\n")
	cli(t, env, "scan").is(t, "a\t2\n")
}

// A task whose function does not exist waits for ever, and no command could delete it.
func TestCancelOfATask(t *testing.T) {
	t.Parallel()
	env := node(t)
	db, err := client.Open(t.Context(), client.Options{Addrs: []string{env["LOCUS_ADDR"]}})
	require.NoError(t, err)
	defer db.Close()
	ticket, err := client.NewFunc[int, int]("counter").Later(t.Context(), db.Keyspace("default").Key([]byte("k")), 1, client.Delay(time.Hour))
	require.NoError(t, err)
	cli(t, env, "task", "discard", ticket.ID()).fails(t, "there is no dead task")
	cli(t, env, "task", "cancel", ticket.ID()).is(t, "")
	cli(t, env, "task", "cancel", ticket.ID()).fails(t, "there is no waiting task")
}

// A command that gives up waiting for its job said that nothing was done. A script repeated it, and the function ran twice
// on every key.
func TestAJobOutlastsItsCommand(t *testing.T) {
	t.Parallel()
	env := node(t)
	var records strings.Builder
	for i := range 100 {
		fmt.Fprintf(&records, "k%d\t0\n", i)
	}
	cliWith(t, records.String(), env, "put", "-").is(t, "")
	late := cli(t, env, "fn", "apply", "counter", "1", "--rate", "1", "--job", "slow", "--timeout", "2")
	require.Equal(t, statusUnknown, late.code, late.err)
	require.Contains(t, late.err, "locus job show slow")
}
