//go:build integration

package e2e

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/cmd/locus/internal/commands"
	"github.com/locuskv/locus/cmd/locus/internal/terminal/prompt"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf"
)

func TestPermissions(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		s := secured{Cluster: locustest.New(t, locustest.Permissions(), locustest.Functions(append(functions.All(), countRecords)...))}
		s.root = s.withCertificate(t, locustest.Admin)
		succeeds(t, s.root, "keyspace create shop")
		simnet.Step(t, "suggested grants", s.testSuggestedGrants)
		simnet.Step(t, "grants", s.testGrants)
		simnet.Step(t, "remaining grants", s.testRemainingGrants)
		simnet.Step(t, "owners of jobs", s.testOwnersOfJobs)
		simnet.Step(t, "tokens", s.testTokens)
		simnet.Step(t, "everyday commands", s.testEverydayCommands)
		simnet.Step(t, "backup", s.testBackup)
		simnet.Step(t, "patterns", s.testPatterns)
		simnet.Step(t, "token for monitoring", s.testMonitorToken)
		simnet.Step(t, "prefixes", s.testPrefixes)
		simnet.Step(t, "lock-out", s.testLockOut)
	})
}

// TestPendingRevocation: a script must not believe that access has ended while a node can still allow it.
func TestPendingRevocation(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		s := secured{Cluster: locustest.New(t, locustest.Nodes(3), locustest.Permissions())}
		env := s.withCertificate(t, locustest.Admin)
		succeeds(t, env, "user create ann")
		s.Partition(s.Nodes[2])
		time.Sleep(10 * time.Second)
		require.Contains(t, succeeds(t, env, "grant read -k default --to ann").err, "pending on s")
		for _, line := range []string{"revoke read -k default --from ann", "user remove ann"} {
			got := locus(t, env, strings.Fields(line)...)
			require.Equal(t, cli.StatusFailed, got.code, line)
			require.Contains(t, got.err, "the change is stored, but pending on s")
		}
		require.NotContains(t, succeeds(t, env, "user list").out, "ann")
	})
}

var countRecords = udf.Range("count-records", udf.Aggregate[any, int, int]{
	Init:   func(any) (int, error) { return 0, nil },
	Add:    func(_ context.Context, n int, b udf.Batch) (int, error) { return n + b.Len(), nil },
	Merge:  func(a, b int) (int, error) { return a + b, nil },
	Result: func(n int) (int, error) { return n, nil },
})

// testSuggestedGrants lets a real shell split the command lines that refusals suggest.
func (s secured) testSuggestedGrants(t *testing.T) {
	const user = "o'neil $HOME"
	require.Zero(t, locus(t, s.root, "user", "create", user).code)
	grants := []client.Grant{
		api.ClusterAdmin(), api.MonitorGrant(""), api.MonitorGrant("shop-*"),
		{Permission: client.PermissionExecute, Keyspace: "shop-*", Function: "shop-*"},
		{Permission: client.PermissionAdmin, Keyspace: "*", Prefix: []byte("a")},
		{Permission: client.PermissionRead, Keyspace: "*"},
		{Permission: client.PermissionRead, Keyspace: "shop", Prefix: []byte(`-5 it's "é" \x41 $(x) *`)},
		{Permission: client.PermissionRead, Keyspace: "shop", Prefix: []byte(`"quoted\n"`)},
		{Permission: client.PermissionWrite, Keyspace: "shop", Prefix: []byte("\x00\xff\n")},
		{Permission: client.PermissionExecute, Keyspace: "shop", Function: "f", Prefix: []byte{1}, Exact: true, Argument: []byte("{\"a\":\n 'b'}")},
		{Permission: client.PermissionExecute, Keyspace: "shop", Function: "f", Argument: []byte{}},
		{Permission: client.PermissionExecute, Keyspace: "shop", Function: "f", Argument: []byte("-1")},
	}
	has := func() []client.Grant {
		p, err := s.DB.Auth().Policy(t.Context())
		require.NoError(t, err)
		require.Equal(t, user, p.Users[0].Name)
		return p.Users[0].Grants
	}
	for _, g := range grants {
		out, err := exec.Command("sh", "-c", `locus() { printf '%s\0' "$@"; }; `+g.Command(user)).Output()
		require.NoError(t, err)
		args := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
		a := locus(t, s.root, args...)
		require.Zero(t, a.code, a.err)
		got := has()
		require.True(t, len(got) == 1 && g.Equal(got[0]), "%s gave %v", g.Command(user), got)
		args[0], args[len(args)-2] = "revoke", "--from"
		require.Zero(t, locus(t, s.root, args...).code)
		require.Empty(t, has())
	}
}

func (s secured) testGrants(t *testing.T) {
	env := s.withCertificate(t, locustest.Admin)
	env["LOCUS_KEYSPACE"] = "shop"
	do := func(line string) answer { return locus(t, env, strings.Fields(line)...) }
	do("user create ann").is(t, "created user \"ann\"\n")
	for line, want := range map[string]string{
		"grant read --to ann":                   "-k KEYSPACE is required",
		"grant admin --prefix a --to ann":       "-k KEYSPACE is required",
		"grant admin --keyspace= --to ann":      "-k KEYSPACE is required",
		"grant read -k shop --prefix= --to ann": "--prefix is empty",
		"grant read -k shop":                    "--to USER is required",
		"grant read write -k shop --to ann":     "read,write",
		"grant execute -k shop --to ann":        "needs the name of a function",
		"grant read -k shop --exact --to ann":   "only for execute",
		"grant read -k shop --to bob":           `user "bob" does not exist`,
		"revoke read -k shop --from ann":        "has no grant",
	} {
		do(line).fails(t, want)
	}
	locusWith(t, "use shop\ngrant read --to ann\n", env, "shell").failsWith(t, "-k KEYSPACE is required")
	warnings := succeeds(t, env, "grant execute later -k soon --to ann").err
	for _, want := range []string{`keyspace "soon" does not exist`, `function "later" does not exist`, "--exact prevents"} {
		require.Contains(t, warnings, want)
	}
	require.Empty(t, succeeds(t, env, "grant read,write,execute count-records -k shop --to ann").err)
	succeeds(t, env, "user limit ann --requests 1000")
	do("user limit ann --fuel 5").is(t, "limits of \"ann\": 1,000 requests/s, 5 fuel/s\n")
	succeeds(t, env, "revoke write,execute count-records -k shop --from ann")
	require.JSONEq(t, `{"name":"ann","tokens":[],"requests_per_second":1000,"fuel_per_second":5,"grants":[
		{"permission":"execute","keyspace":"soon","function":"later","command":"locus grant execute later -k soon --to ann"},
		{"permission":"read","keyspace":"shop","command":"locus grant read -k shop --to ann"}]}`, succeeds(t, env, "user show ann -o json").out)
	require.JSONEq(t, `{"pending_stores":[]}`, succeeds(t, env, "user remove ann -o json").out)
	require.NotContains(t, succeeds(t, env, "user list").out, "ann")
}

// testRemainingGrants: "revoked" alone would make an administrator believe that the access has ended.
func (s secured) testRemainingGrants(t *testing.T) {
	for _, c := range []struct{ revoked, other, warning string }{
		{"read -k shop", "read -k *", "read on all keyspaces"},
		{"read -k *", "read -k shop", `read on keyspace "shop"`},
		{"read,write -k shop --prefix eu/1", "admin -k shop --prefix eu/", `admin on prefix "eu/" of keyspace "shop"`},
		{"execute f -k shop", "admin", "admin on the cluster"},
		{"execute f -k shop --arg 1", "execute f -k *", `execute of function "f" on all keyspaces`},
		{"read -k shop", "write -k *", ""},
		{"read -k shop", "read -k other", ""},
		{"read -k shop --prefix eu/", "read -k shop --prefix us/", ""},
		{"execute f -k shop", "admin -k shop", ""},
		{"execute f -k shop", "execute g -k shop", ""},
		{"execute f -k shop --arg 1", "execute f -k shop --arg 2", ""},
	} {
		succeeds(t, s.root, "user create ann")
		succeeds(t, s.root, "grant "+c.revoked+" --to ann")
		succeeds(t, s.root, "grant "+c.other+" --to ann")
		if c.warning != "" {
			c.warning = `warning: "ann" still has access through another grant: ` + c.warning + "\n"
		}
		assert.Equal(t, c.warning, succeeds(t, s.root, "revoke "+c.revoked+" --from ann").err, c)
		succeeds(t, s.root, "user remove ann")
	}
}

func (s secured) testOwnersOfJobs(t *testing.T) {
	succeeds(t, s.root, "keyspace create nights")
	owl := s.withToken(s.Token(t, "owl"))
	succeeds(t, s.root, "grant execute counter -k nights --to owl")
	require.Contains(t, succeeds(t, owl, "schedule create nightly counter 1 -k nights --cron @daily --key n").out, "owner     owl\n")
	require.Regexp(t, `nightly .* owl +2026-\S+Z\n`, succeeds(t, s.root, "job list --owner owl --unfinished").out)
	require.JSONEq(t, "[]", succeeds(t, s.root, "job list --owner lark -o json").out)
	require.Contains(t, succeeds(t, s.root, "user remove owl").err, `and "locus job cancel ID" ends them: nightly`)
	locus(t, s.root, "job", "delete", "nightly").fails(t, "cancel it first")
	succeeds(t, s.root, "job cancel nightly")
	require.Regexp(t, `state     canceled\nby        \S`, succeeds(t, s.root, "job show nightly").out)
	succeeds(t, s.root, "job delete nightly")
	require.JSONEq(t, "[]", succeeds(t, s.root, "job list --owner owl -o json").out)
}

func (a answer) failsWith(t *testing.T, want string) {
	t.Helper()
	require.NotZero(t, a.code)
	require.Contains(t, a.err, want)
}

func (s secured) testTokens(t *testing.T) {
	succeeds(t, s.root, "user create tom")
	token := succeeds(t, s.root, "token create --user tom").out
	require.Regexp(t, `^locus_[0-9a-f]{64}\n$`, token)
	var list []struct {
		ID               string
		Created, Expires time.Time
	}
	require.NoError(t, json.Unmarshal([]byte(succeeds(t, s.root, "token list --user tom -o json").out), &list))
	require.Equal(t, defaultTokenLife, list[0].Expires.Sub(list[0].Created))
	require.Contains(t, succeeds(t, s.root, "token create --user tom --ttl 0").err, "expires never")

	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte(token), 0o600))
	env := s.withToken("the file takes precedence")
	env["LOCUS_TOKEN_FILE"] = file
	require.Contains(t, succeeds(t, env, "auth whoami").out, "credential token "+list[0].ID)
	token = strings.TrimSpace(token)
	for _, line := range []string{"status --token-file " + token, "token revoke " + token, token, "status --token=" + token, "user show " + token} {
		a := locus(t, s.root, strings.Fields(line)...)
		require.NotZero(t, a.code)
		require.NotContains(t, a.err, token)
		require.False(t, prompt.Kept(line))
	}
	succeeds(t, s.root, "token revoke "+list[0].ID)
	refused := locus(t, env, "status")
	refused.fails(t, "the token is not valid")
	require.Equal(t, cli.StatusDenied, refused.code)

	source, err := (&cli.Env{Addrs: s.Addrs(), TLS: struct{ CA, Cert, Key string }{CA: s.CA()}, TokenFile: file}).ClientOptions()
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, []byte("renewed\n"), 0o600))
	renewed, err := source.Token(t.Context())
	require.NoError(t, err)
	require.Equal(t, "renewed", renewed)
}

const defaultTokenLife = 30 * 24 * time.Hour

func (s secured) testEverydayCommands(t *testing.T) {
	env, dir := s.withToken(s.Token(t, "shop")), t.TempDir()
	env["LOCUS_KEYSPACE"] = "shop"
	refused := locus(t, env, "get", "a")
	refused.fails(t, "an administrator can grant it with: locus grant read -k shop --prefix a --to shop\n")
	require.Equal(t, cli.StatusDenied, refused.code)
	succeeds(t, s.root, "grant read,write,execute counter -k shop --to shop")
	require.NoError(t, os.WriteFile(dir+"/in.csv", []byte("id,n\na,1\nb,2\n"), 0o600))
	for _, line := range []string{
		"status", "status --wait", "auth status", "keyspace list", "node list", "range list", "range hot --by-key", "fn list",
		"import " + dir + "/in.csv --key id", "put c {}", "get c", "scan", "query --where n>1", "export " + dir + "/out.jsonl",
		"delete --prefix c", "job list", "task list", "backup create " + dir + "/backups --init -k shop",
	} {
		a := locus(t, env, strings.Fields(line)...)
		assert.Zero(t, a.code, "%s: %s", line, a.err)
		assert.NotContains(t, a.err, "denied", line)
	}
	require.Contains(t, locusWith(t, "get a\n", env, "shell").out, `"n":1`)
	require.Contains(t, succeeds(t, env, "__complete get a").out, "a\n")

	require.Contains(t, succeeds(t, env, "watch --existing --limit 1").out, `"key":"a"`)
	succeeds(t, env, "fn call counter 1 --key visits")
	succeeds(t, env, "fn apply counter 1 --prefix visits")
	succeeds(t, env, "delete visits")

	writer := s.withToken(s.Token(t, "writer", client.Grant{Permission: client.PermissionWrite, Keyspace: "shop"}))
	refused = locus(t, writer, "import", dir+"/in.csv", "--key", "id", "-k", "shop")
	require.Equal(t, cli.StatusDenied, refused.code)
	require.Contains(t, refused.err, "--replace needs no permission to read")
	succeeds(t, writer, "import "+dir+"/in.csv --key id -k shop --replace")
	succeeds(t, writer, "import "+dir+"/out.jsonl -k shop --replace")
	require.NoError(t, os.WriteFile(dir+"/a.csv", []byte("id,n\na,1\n"), 0o600))
	partial := s.withToken(s.Token(t, "partial"))
	succeeds(t, s.root, "grant read,write -k shop --prefix a --to partial")
	for _, line := range []string{"import " + dir + "/a.csv --key id", "export " + dir + "/a.jsonl --prefix a", "query --prefix a --where n>0"} {
		succeeds(t, partial, line+" -k shop")
	}
	var notes strings.Builder
	asking := &cli.Env{
		Streams: cli.Streams{Out: io.Discard, Err: &notes, Getenv: func(k string) string { return writer[k] }},
		Confirm: func(context.Context) bool { return true },
	}
	require.Zero(t, asking.Execute(simnet.Context(t), commands.NewRoot(asking), strings.Fields("delete -k shop --prefix z")), notes.String())
	require.Contains(t, notes.String(), "a preview needs the permission to read")

	analyst := s.withToken(s.Token(t, "analyst"))
	succeeds(t, s.root, "grant execute count-records -k shop --exact --to analyst")
	locus(t, analyst, "fn", "run", "count-records", "-k", "shop").is(t, "3\n") // a, b, and c from the export
	require.Equal(t, cli.StatusDenied, locus(t, analyst, "fn", "run", "count-records", "-k", "shop", "--prefix", "a").code)
	require.Equal(t, cli.StatusDenied, locus(t, analyst, "fn", "run", "count-records", "-k", "shop", "--explain").code)
}

func (s secured) testBackup(t *testing.T) {
	repo := t.TempDir() + "/backups"
	for _, line := range []string{"user create kept", "user create eve", "grant read,write -k shop --to eve", "grant read -k k* --to kept"} {
		succeeds(t, s.root, line)
	}
	succeeds(t, s.root, "backup create "+repo+" --init --users")
	for _, line := range []string{"user remove kept", "revoke write -k shop --from eve", "user limit eve --requests 5"} {
		succeeds(t, s.root, line)
	}
	locus(t, s.withCertificate(t, "eve"), "restore", repo, "-k", "shop", "--as", "copy").fails(t, "only an administrator of the cluster")
	succeeds(t, s.root, "restore "+repo+" --users -k shop --as copy")
	require.NotZero(t, locus(t, s.root, "user", "show", "kept").code)
	require.NotContains(t, succeeds(t, s.root, "user show eve").out, "write")

	succeeds(t, s.root, "grant read -k trial-* --to eve")
	succeeds(t, s.root, "revoke read -k shop --from eve")
	locus(t, s.root, "restore", repo, "-k", "shop", "--as", "trial-1").fails(t, `user "eve" has read on keyspace "trial-*"`)
	succeeds(t, s.root, "restore "+repo+" -k shop --as trial-1 --widen-access")

	open := node(t)
	succeeds(t, open, "keyspace create shop")
	id := regexp.MustCompile(`\d{8}T\d{6}Z-\w+`).FindString(succeeds(t, open, "backup list "+repo).out)
	rewind := "rewind -k shop --apply --repository " + repo + " --backup " + id
	locus(t, open, strings.Fields(rewind)...).fails(t, "would open data that was closed")
	succeeds(t, open, rewind+" --widen-access")
}

func (s secured) testLockOut(t *testing.T) {
	stranger := s.withCertificate(t, "stranger")
	succeeds(t, s.root, "auth disable")
	locus(t, stranger, "auth", "status").is(t, "permissions are disabled\n")
	succeeds(t, s.root, "user create prepared")
	for _, line := range []string{
		"grant read -k shop --to prepared", "revoke read -k shop --from prepared",
		"user limit prepared --requests 5", "user remove prepared",
	} {
		locus(t, s.root, strings.Fields(line)...).fails(t, "--prepare")
		succeeds(t, s.root, line+" --prepare")
	}
	require.Contains(t, succeeds(t, stranger, "auth enable --admin root").err, "locked out")
	require.Equal(t, cli.StatusDenied, locus(t, stranger, "status").code)
	require.Empty(t, succeeds(t, s.root, "auth enable --admin root").err)
}
