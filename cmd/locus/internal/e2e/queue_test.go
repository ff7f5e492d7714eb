package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/queue"
)

func TestQueueCommands(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		run := func(args ...string) answer { return locus(t, env, append([]string{"queue"}, args...)...) }
		run("enqueue", "mail", "a").fails(t, "locus queue create")
		run("create", "mail").is(t, "")
		require.Equal(t, cli.StatusNotFound, run("claim", "mail", "--wait", "3s").code)

		require.Len(t, strings.Fields(locusWith(t, "a\tb\r\n\n"+strings.Repeat("c\n", 599)+"d", env, "queue", "enqueue", "mail", "-").out), 601)
		long := locusWith(t, "e\n"+strings.Repeat("x", queue.MaxPayloadLen+1)+"\nf\n", env, "queue", "enqueue", "mail", "-", "--delay", "1h")
		require.Contains(t, long.err, "after 1 job: the next line is longer")
		require.Regexp(t, `\nqueues +mail +601 +1 +0 +0 `, run("list").out)

		receipt, payload, _ := strings.Cut(run("claim", "mail", "--max-deliveries", "1").out, "\t")
		require.Equal(t, "a\\x09b\n", payload)
		run("extend", "mail", receipt).is(t, "")
		run("release", "mail", receipt, "--reason", "bounced").is(t, "")
		require.Equal(t, cli.StatusCondition, run("ack", "mail", receipt).code)
		require.Contains(t, run("dead", "mail").out, "\tbounced\ta\\x09b\n")
		run("retry", "mail").fails(t, "--all")
		run("retry", "mail", "--all").is(t, "")
		require.Equal(t, cli.StatusNotFound, run("discard", "mail", receipt[:32]).code)
		receipt, _, _ = strings.Cut(run("claim", "mail").out, "\t")
		run("ack", "mail", receipt).is(t, "")
		require.Contains(t, run("list", "mail", "-o", "json").out, `"ready": 600,`)

		require.Contains(t, run("purge", "mail", "--dry-run").out, "would delete 601 records")
		run("purge", "mail").is(t, "")
		require.Regexp(t, `\nqueues +mail +0 +0 +0 +0 `, run("list").out)
		run("drop", "mial").fails(t, "does not exist")
		run("drop", "mail").is(t, "")
		require.NotContains(t, run("list").out, "mail")
	})
}

func TestLocksCommands(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		token := strings.TrimSpace(locus(t, env, "locks", "acquire", "list", "--ttl", "1m", "--value", "ann").out)
		require.Equal(t, cli.StatusCondition, locus(t, env, "locks", "acquire", "list", "--wait", "2s").code)
		require.Equal(t, cli.StatusCondition, locus(t, env, "lock", "list", "--wait", "0", "--", "true").code)
		require.Regexp(t, `\ndefault +list +`+token+` .* 0 +ann`, locus(t, env, "locks", "list").out)
		require.Contains(t, locus(t, env, "locks", "renew", "list", token, "-o", "json").out, `"valid_for_ms":13750`)
		locus(t, env, "locks", "release", "list", token).is(t, "")
		require.Equal(t, cli.StatusCondition, locus(t, env, "locks", "renew", "list", token).code)
		require.Equal(t, cli.StatusUsage, locus(t, env, "locks", "release", "list", "x").code)
	})
}
