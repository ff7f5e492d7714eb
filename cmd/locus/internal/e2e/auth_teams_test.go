//go:build integration

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

func denied(t *testing.T, env map[string]string, line, want string) {
	t.Helper()
	a := locus(t, env, strings.Fields(line)...)
	assert.Equal(t, cli.StatusDenied, a.code, "%s: %s", line, a.err)
	assert.Contains(t, a.err, want, line)
}

func (s secured) testPatterns(t *testing.T) {
	team := s.withToken(s.Token(t, "team"))
	for _, line := range []string{"grant admin -k team-* --to team", "grant execute count* -k team-* --to team"} {
		succeeds(t, s.root, line)
	}
	for _, line := range []string{"grant read -k team_* --to team", "grant monitor count* --to team"} {
		require.Empty(t, succeeds(t, s.root, line).err)
	}
	for _, line := range []string{
		"keyspace create team-a", "fn call counter 1 -k team-a --key n", "fn run count-records -k team-a", "fn logs counter",
		"keyspace alter team-a --merge off", "keyspace drop team-a",
	} {
		succeeds(t, team, line)
	}
	require.Contains(t, succeeds(t, team, "fn stats").out, "counter")
	denied(t, team, "keyspace create team-indexes", "locus grant admin -k team-indexes --to team")
	denied(t, team, "keyspace create teams", "locus grant admin -k teams --to team")
	denied(t, team, "fn call counter 1 -k shop --key n", `it has only execute of function "count*" on keyspace "team-*"`)
	denied(t, team, "fn remove counter", "locus grant admin --to team")
	for _, pattern := range []string{"~*", "*-a", "a*b*"} {
		locus(t, s.root, "grant", "read", "-k", pattern, "--to", "team").fails(t, `a pattern ends with "*"`)
	}
	locus(t, s.root, "grant", "monitor", "-k", "shop", "--to", "team").fails(t, "no keyspace")
	succeeds(t, s.root, "grant read -k team-a --to team")
	require.Contains(t, succeeds(t, s.root, "revoke read -k team-a --from team").err, `another grant: admin on keyspace "team-*"`)
	require.Contains(t, succeeds(t, s.root, "token create --user shop --monitor").err, "locus grant monitor --to shop")
}

func (s secured) testMonitorToken(t *testing.T) {
	env := s.withToken(strings.TrimSpace(succeeds(t, s.root, "token create --user root --monitor").out))
	require.Contains(t, succeeds(t, s.root, "token list --user root").out, "only for monitoring")
	for _, line := range []string{
		"status", "status --wait", "auth whoami", "keyspace list", "keyspace show shop", "node list", "range list", "range hot --by-key",
		"fn list", "fn stats", "job list", "upgrade status",
	} {
		a := locus(t, env, strings.Fields(line)...)
		assert.Zero(t, a.code, "%s: %s", line, a.err)
		assert.NotContains(t, a.err+a.out, "denied", line)
	}
	for _, line := range []string{"get a -k shop", "put a 1 -k shop", "scan -k shop", "fn logs counter", "token create --user root", "keyspace drop shop"} {
		denied(t, env, line, "the token is only for monitoring")
	}
}

func (s secured) testPrefixes(t *testing.T) {
	env := s.withToken(s.Token(t, "europe"))
	succeeds(t, s.root, "keyspace create orders")
	succeeds(t, s.root, "grant admin -k orders --prefix eu/ --to europe")
	batch := s.DB.Keyspace("orders").BulkWriter(t.Context(), client.BulkOptions{})
	for i := range 12_000 {
		require.NoError(t, batch.Put(fmt.Appendf(nil, "eu/%05d", i), []byte(`{"euros":1}`)))
	}
	for _, key := range []string{"asia/1", "us/1"} {
		require.NoError(t, batch.Put([]byte(key), []byte(`{"other":1}`)))
	}
	require.NoError(t, batch.Close())

	denied(t, env, "keyspace describe orders", "--prefix describes")
	out := succeeds(t, env, "keyspace describe orders --prefix eu/").out
	require.Contains(t, out, "about 12,000 records")
	require.Contains(t, out, "euros")
	require.NotContains(t, out, "other")
	const join = "query -k orders --prefix eu/0000 --join orders --on key==orders.key"
	denied(t, env, join, "--join-prefix joins")
	require.Contains(t, succeeds(t, env, join+" --join-prefix eu/00001 -o csv").out, "\n1\n")
	succeeds(t, env, "task retry --all -k orders --prefix eu/")
}
