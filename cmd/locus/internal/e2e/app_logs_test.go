package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands/fncmd"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
)

// TestAppLogs: an app's administrator finds the failures of all kinds of functions, none of which logs anything.
func TestAppLogs(t *testing.T) {
	const definition = `{"tables": [{"name": "seats", "key": ["id:integer"]},
			{"name": "orders", "key": ["tenant:string"], "partition": "tenant"}],
		"functions": [{"name": "old"}, {"name": "sell"}, {"name": "viewAll"}, {"name": "release"}, {"name": "each"},
			{"name": "buy", "partition": "tenant"},
			{"name": "tally", "trigger": "seats"}, {"name": "often", "schedule": "* * * * *"}]}`
	failing := []string{"buy", "each", "often", "old", "release", "tally", "viewAll"}
	scripts := []string{`sell=[{"op":"table.put","table":":seats","record":{"id":1}},
		{"op":"call.later","function":":release","argument":1}]`}
	for _, name := range failing {
		scripts = append(scripts, name+"=!7broken")
	}
	dir := t.TempDir()
	withoutOld := strings.Replace(definition, `{"name": "old"},`, "", 1)
	for file, definition := range map[string]string{"1.wasm": definition, "2.wasm": withoutOld} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, file), appguest.Module(definition, scripts...), 0o600))
	}

	inFakeTime(t, func(t *testing.T) {
		s := secured{Cluster: locustest.New(t, locustest.Nodes(3), locustest.Permissions())}
		s.root = s.withCertificate(t, locustest.Admin)
		team, ann := s.withToken(s.Token(t, "team")), s.withToken(s.Token(t, "ann"))
		succeeds(t, s.root, "grant admin --app shop --to team")
		locus(t, team, "app", "logs", "shop").fails(t, "no such app")
		locus(t, team, "app", "logs", "shop", "--follow").fails(t, "no such app")
		succeeds(t, team, "deploy --app shop "+filepath.Join(dir, "1.wasm"))
		locus(t, team, "app", "logs", "shop").is(t, "")

		succeeds(t, s.root, "grant execute --app shop --partition acme --to ann")
		succeeds(t, team, "fn call shop:sell 1")
		locus(t, ann, "fn", "call", "shop:buy", `{"tenant":"acme"}`).fails(t, "broken")
		for _, line := range []string{"fn call shop:old 1", "fn call shop:viewAll 1", "fn apply shop:each 1 -k shop"} {
			locus(t, team, strings.Fields(line)...).fails(t, "broken")
		}
		require.Contains(t, succeeds(t, team, "deploy --prune --app shop "+filepath.Join(dir, "2.wasm")).out, "old")
		time.Sleep(time.Minute) // for the schedule

		var functions []string
		var last time.Time
		for line := range strings.Lines(succeeds(t, team, "app logs shop -o json").out) {
			var c fncmd.LoggedJSON
			require.NoError(t, json.Unmarshal([]byte(line), &c))
			require.False(t, c.Time.Before(last))
			last = c.Time
			functions = append(functions, strings.TrimPrefix(c.Function, "shop:"))
		}
		require.Equal(t, failing, slices.Compact(slices.Sorted(slices.Values(functions))))

		text := succeeds(t, team, "app logs shop")
		require.Regexp(t, `(?m)^\S+Z s\d shop:old v1 \w+-\d+: failed: .*broken$`, text.out)
		require.Contains(t, text.err, "--failed")
		require.Equal(t, cli.StatusDenied, locus(t, ann, "app", "logs", "shop").code)
		require.Equal(t, cli.StatusDenied, locus(t, team, "app", "logs", "blog").code)

		s.Nodes[2].Crash()
		require.Contains(t, succeeds(t, team, "app logs shop").err, "unresponsive nodes")
	})
}
