//go:build integration

package e2e

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// TestTimeoutsSayWhatToDo: a node accepts connections and never answers. Each command's error says what has ended,
// after which time, and what to do.
func TestTimeoutsSayWhatToDo(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		silent := simnet.Listen(t)
		for _, line := range []string{
			"get a", "put a b", "scan", "keyspace list", "keyspace create k", "range list", "range transfer 1 2", "node list",
		} {
			a := locus(t, nil, append(strings.Fields(line), "--timeout", "300ms", "--addr", silent.Addr().String())...)
			words := strings.Fields(line)
			name := "locus " + words[0]
			if words[0] == "keyspace" || words[0] == "range" || words[0] == "node" {
				name += " " + words[1]
			}
			a.fails(t, name+" did not finish within 300ms (--timeout)")
			a.fails(t, `"locus status" shows the state of the cluster`)
			require.NotContains(t, a.err, "context deadline exceeded")
		}
		a := locus(t, nil, "status", "--timeout", "300ms", "--addr", silent.Addr().String())
		a.fails(t, "locus status did not finish within 300ms (--timeout)")
		a.fails(t, "no node answers at "+silent.Addr().String())
	})
}

// TestTimeoutOfRuns: a query and a function over a range without a majority end after --timeout, with the status for
// what is unavailable.
func TestTimeoutOfRuns(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		nodes := locustest.New(t, locustest.Nodes(2)).Nodes
		at := []string{"--addr", nodes[0].Addr()}
		require.Zero(t, locus(t, nil, append(at, "status", "--wait")...).code)
		require.Zero(t, locus(t, nil, append(at, "put", "a", `{"n":1}`)...).code)
		nodes[1].Crash()
		for _, line := range []string{"query --agg count()", "fn run locus.count", "query --select n"} {
			began := time.Now()
			a := locus(t, nil, append(at, append(strings.Fields(line), "--timeout", "2")...)...)
			require.Equal(t, cli.StatusUnavailable, a.code, "%s: %s", line, a.err)
			require.Less(t, time.Since(began), 15*time.Second, line)
			require.NotContains(t, a.err, `\x00`)
		}
	})
}

// TestTimeoutOfAView: the command is the first call of its process, so it must ask for the function's kind. Otherwise
// it says that the view may have taken effect.
func TestTimeoutOfAView(t *testing.T) {
	slow := udf.View("slow", func(context.Context, txn.Reader, any) (int, error) {
		time.Sleep(3 * time.Second)
		return 0, nil
	}, udf.Keyspaces("default"))
	inFakeTime(t, func(t *testing.T) {
		addr := locustest.New(t, locustest.Functions(slow)).Addrs()[0]
		a := locus(t, nil, "fn", "call", "slow", "--home", "a", "--timeout", "1s", "--addr", addr)
		require.Equal(t, cli.StatusUnavailable, a.code, a.err)
		require.NotContains(t, a.err, "may have taken effect")
	})
}
