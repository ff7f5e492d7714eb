package main

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

// TestTimeoutsSayWhatToDo: a node accepts connections and never answers. Each command's error says what has ended,
// after which time, and what to do.
func TestTimeoutsSayWhatToDo(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = silent.Close() })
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
}

// TestTimeoutOfRuns: a query and a function over a range without a majority end after --timeout, with the status for
// what is unavailable.
func TestTimeoutOfRuns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, first := spawnNode(t, "--data", filepath.Join(dir, "n1"))
	p, _ := spawnNode(t, "--join", first.Address, "--data", filepath.Join(dir, "n2"))
	at := []string{"--addr", first.Address}
	require.Zero(t, locus(t, nil, append(at, "status", "--wait")...).code)
	require.Zero(t, locus(t, nil, append(at, "put", "a", `{"n":1}`)...).code)
	require.NoError(t, p.Process.Kill())
	p.ends(t)
	for _, line := range []string{"query --agg count()", "fn run locus.count", "query --select n"} {
		began := time.Now()
		a := locus(t, nil, append(at, append(strings.Fields(line), "--timeout", "2")...)...)
		require.Equal(t, cli.StatusUnavailable, a.code, "%s: %s", line, a.err)
		require.Less(t, time.Since(began), 15*time.Second, line)
		require.NotContains(t, a.err, `\x00`)
	}
}
