package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/jobcmd"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

func TestOptionsOfJobs(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		locusWith(t, "a\t1\nb\tbroken\n", env, "put", "-").is(t, "")
		locus(t, env, "delete", "--where", "").fails(t, "the expression is empty")
		locus(t, env, "delete", "--prefix", "a", "--where", "").fails(t, "the expression is empty")
		locus(t, env, "delete", "--prefix", "", "--where", "true").fails(t, "--prefix is empty")
		locus(t, env, "delete", "--prefix", "a", "--job", "").fails(t, "--job is empty")
		locus(t, env, "delete", "--start", "a", "--end", "").fails(t, "--end is empty")
		locus(t, env, "expire", "--ttl", "1", "--prefix", "").fails(t, "--prefix is empty")
		locus(t, env, "fn", "apply", "counter", "1", "--start", "").fails(t, "--start is empty")
		locus(t, env, "delete", "--where", "false", "--where", "true").fails(t, "given twice")
		locus(t, env, "expire", "--ttl", "1", "--prefix", "x", "--prefix", "a").fails(t, "given twice")
		locus(t, env, "delete", "a", "--where", "n > 1").fails(t, "either keys")
		locus(t, env, "expire", "--ttl", "1h", "--where", "n >").fails(t, "column")
		locus(t, env, "fn", "apply", "counter", "1", "--max-errors", "-1").fails(t, "negative")

		var job jobcmd.JobJSON
		out := locus(t, env, "fn", "apply", "counter", "1", "--by-group", "--max-errors", "5", "--job", "add", "-o", "json").out
		require.NoError(t, json.Unmarshal([]byte(out), &job), out)
		require.Equal(t, []any{true, uint64(5), uint64(1), "b"}, []any{job.ByGroup, job.MaxErrors, job.Skipped, job.SkippedKeys[0].Key})
		require.Contains(t, locus(t, env, "job", "show", "add").out, "work      counter, by group\n")

		require.Contains(t, locus(t, env, "delete", "--where", `value == "broken"`).out, "changed   1\n")
		locus(t, env, "scan").is(t, "a\t2\n")
	})
}

// A task whose function does not exist waits for ever, and no command could delete it.
func TestCancelOfATask(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{env["LOCUS_ADDR"]}})
		require.NoError(t, err)
		defer db.Close()
		ticket, err := client.NewFunc[int, int]("counter").Later(t.Context(), db.Keyspace("default").Key([]byte("k")), 1, client.Delay(time.Hour))
		require.NoError(t, err)
		locus(t, env, "task", "discard", ticket.ID()).fails(t, "there is no dead task")
		locus(t, env, "task", "cancel", ticket.ID()).is(t, "")
		locus(t, env, "task", "cancel", ticket.ID()).fails(t, "there is no waiting task")
	})
}

// A command that gives up waiting for its job said that nothing was done. A script repeated it, and the function ran twice
// on every key.
func TestAJobOutlastsItsCommand(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		var records strings.Builder
		for i := range 100 {
			fmt.Fprintf(&records, "k%d\t0\n", i)
		}
		locusWith(t, records.String(), env, "put", "-").is(t, "")
		late := locus(t, env, "fn", "apply", "counter", "1", "--rate", "1", "--job", "slow", "--timeout", "15")
		require.Equal(t, cli.StatusUnknown, late.code, late.err)
		require.Contains(t, late.err, "locus job show slow")
	})
}
