//go:build integration

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/locustest"
)

// TestGrantsOnApps: two members of a team run an app from its first deploy to its end, with one grant each.
func TestGrantsOnApps(t *testing.T) {
	const first = `{"tables": [{"name": "seats", "key": ["id:integer"]}, {"name": "orders", "key": ["tenant:string"], "partition": "tenant"}],
		"queues": ["mail", "other"], "functions": [{"name": "buy", "partition": "tenant"}, {"name": "tally", "trigger": "seats"},
		{"name": "nightly", "schedule": "0 3 * * *"}]}`
	dir := t.TempDir()
	for name, definition := range map[string]string{"1.wasm": first, "2.wasm": strings.Replace(first, "nightly", "daily", 1)} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), appguest.Module(definition, "buy=!7sold out"), 0o600))
	}
	inFakeTime(t, func(t *testing.T) {
		s := secured{Cluster: locustest.New(t, locustest.Permissions())}
		s.root = s.withCertificate(t, locustest.Admin)
		user := func(name, grant string) map[string]string {
			env := s.withToken(s.Token(t, name))
			require.Empty(t, succeeds(t, s.root, "grant "+grant+" --to "+name).err)
			return env
		}
		bob := user("bob", "admin --app shop-*")
		succeeds(t, bob, "deploy --app shop-eu "+dir+"/1.wasm")
		denied(t, bob, "deploy --app shop "+dir+"/1.wasm", "locus grant admin --app shop --to bob")
		eve := user("eve", "admin --app shop-eu")
		for _, line := range []string{
			"deploy --app shop-eu DIR/2.wasm", "deploy --app shop-eu DIR/1.wasm --prune", "app list", "app show shop-eu", "fn stats",
			"job pause shop-eu:tally", "job resume shop-eu:tally", "task list -k shop-eu", "fn call shop-eu:nightly",
		} {
			succeeds(t, eve, strings.ReplaceAll(line, "DIR", dir))
		}
		saved := succeeds(t, eve, "backup create --init -k shop-eu "+dir+"/backup")
		require.NotContains(t, saved.out+saved.err, "its code")

		ann := user("ann", "execute --app shop-eu --partition acme")
		locus(t, ann, "fn", "call", "shop-eu:buy", `{"tenant":"acme"}`).fails(t, `sold out; data: {"tenant":"acme"}`)
		require.Contains(t, succeeds(t, eve, "fn logs shop-eu:buy").out, "sold out")
		refusal := locus(t, ann, "fn", "call", "shop-eu:buy", `{"tenant":"other"}`).err
		succeeds(t, s.root, strings.ReplaceAll(regexp.MustCompile("grant execute --app .*").FindString(refusal), "'", ""))
		locus(t, ann, "fn", "call", "shop-eu:buy", `{"tenant":"other"}`).fails(t, "sold out")
		succeeds(t, s.root, "revoke execute --app shop-eu --partition acme --from ann")
		denied(t, ann, `fn call shop-eu:buy {"tenant":"acme"}`, "execute")

		web, mailer := user("web", "read,write --app shop-eu"), user("mailer", "read,write --app shop-eu --queue mail")
		succeeds(t, web, `table put shop-eu:seats {"id":1}`)
		succeeds(t, web, "queue enqueue -k shop-eu mail hello")
		succeeds(t, mailer, "queue ack -k shop-eu mail "+strings.Fields(succeeds(t, mailer, "queue claim -k shop-eu mail").out)[0])
		denied(t, mailer, "queue claim -k shop-eu other", "locus grant")
		denied(t, mailer, "table get shop-eu:seats 1", "locus grant")
		succeeds(t, user("acme", "read,write --app shop-eu --partition acme"), `table put shop-eu:orders {"tenant":"acme"}`)

		for line, want := range map[string]string{
			"admin --app=": "need a name", "admin --app *": "need a name", "admin --queue mail": "--queue needs",
			"read --app shop-eu --queue=": "--queue needs", "read --table shop-eu:seats": "--app shop-eu",
			"execute shop-eu:buy --app shop-eu": "without the app", "execute --app shop-eu --partition=": "needs a value",
		} {
			locus(t, s.root, strings.Fields("grant "+line+" --to ann")...).fails(t, want)
		}
		succeeds(t, s.root, "revoke admin --app shop-* --from bob")
		denied(t, bob, "app drop shop-eu", "locus grant")
		succeeds(t, eve, "app drop shop-eu")
	})
}
