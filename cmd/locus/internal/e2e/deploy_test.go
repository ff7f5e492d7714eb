//go:build integration

package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/appguest"
)

// shopModule writes the module of an app, after replacing pairs of texts in its definition, and returns the file.
func shopModule(t *testing.T, edits ...string) string {
	const definition = `{"tables": [{"name": "seats", "key": ["id:integer"]}], "queues": ["mail"],
		"functions": [{"name": "do"}, {"name": "tally", "trigger": "seats"}]}`
	dir := t.TempDir()
	save(t, dir, "shop.wasm", string(appguest.Module(strings.NewReplacer(edits...).Replace(definition))))
	return filepath.Join(dir, "shop.wasm")
}

func TestDeployAndAppCommands(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		file := shopModule(t)
		renamed := shopModule(t, "mail", "post")
		do := func(line string, more ...string) answer {
			return locus(t, env, append(strings.Fields(line), more...)...)
		}
		const steps = "create table seats\ncreate queue mail\ncreate trigger tally\nactivate the functions\nrun trigger tally with this code\n"
		do("deploy", guestModules+"c/square.wasm").fails(t, "locus fn register")
		do("deploy", shopModule(t, "integer", "int")).fails(t, `table "seats": the field "id" has the unknown type`)
		do("deploy --dry-run", file).is(t, steps+"dry run: shop was not changed\n")
		do("app show shop").fails(t, "no such app")
		do("deploy", file).is(t, steps+"deployed shop\n")
		do("deploy", file).is(t, "shop is up to date\n")
		require.JSONEq(t, `{"steps": []}`, do("deploy -o json", file).out)
		require.Contains(t, do("deploy", renamed).out, `--prune": queue mail`)
		require.Contains(t, do("deploy --prune", renamed).out, "remove queue mail")

		do("fn call shop:do {}").is(t, "[]\n")
		shown := do("app show shop").out
		t.Log(shown)
		require.Regexp(t, `(?s)shop:seats +id:integer.*post +0.*shop:tally +trigger +running +2.*shop:do +procedure +2 +1 +100%`, shown)
		require.Contains(t, do("app show shop -o json").out, `"one_command": "100%"`)
		require.Zero(t, do("job pause shop:tally").code)
		do("app resume shop").is(t, "run trigger tally with this code\n")
		require.Contains(t, do("app drop shop --dry-run").out, `would drop keyspace "shop"`)
		require.Regexp(t, `shop +deployed`, do("app list").out)
		do("deploy --withdraw", file).fails(t, "leave out --withdraw")
		do("deploy --dryrun", file).fails(t, "--dry-run")

		do("fn call shop:do", `{"ops":[{"op":"call.later","function":":do","argument":{},"delay":"1h"}]}`)
		require.Contains(t, do("deploy", shopModule(t, `"do"`, `"other"`)).out, "remove function do\n")
		require.Regexp(t, `REMOVED_FUNCTION +WAITING_CALLS\nshop:do +1\n`, do("app show shop").out)
		do("app drop shop").is(t, "dropped shop\n")
		do("app list -o json").is(t, "[]\n")
	})
}

// A module that had been kept under the name of its release became a second app.
func TestAModuleGoesToTheAppForWhichItWasBuilt(t *testing.T) {
	dir := t.TempDir()
	save(t, dir, "locus.json", `{"app": "a"}`)
	save(t, dir, "build.sh", "cp "+shopModule(t)+" built.wasm")
	save(t, dir, "foreign.wasm", string(appguest.Module(`{"functions": [{"name": "do"}]}`)))
	kept := filepath.Join(t.TempDir(), "v1.wasm")

	env := node(t)
	succeeds(t, env, "fn build "+dir+" --to "+kept)
	require.Contains(t, succeeds(t, env, "deploy "+kept).out, "deployed a\n")
	require.Equal(t, "a is up to date\n", succeeds(t, env, "deploy --app a "+shopModule(t)).out)
	require.Equal(t, "a is up to date\n", succeeds(t, env, "deploy "+dir).out)

	locus(t, env, "deploy", filepath.Join(dir, "foreign.wasm")).fails(t, "for the app a or for foreign")
	elsewhere := t.TempDir()
	save(t, elsewhere, "v0.wasm", string(appguest.Module(`{"functions": [{"name": "do"}]}`)))
	locus(t, env, "deploy", filepath.Join(elsewhere, "v0.wasm")).fails(t, "for the app a or for a new app v0")
	succeeds(t, env, "deploy --app v1 "+kept)
	locus(t, env, "deploy", kept).fails(t, "for the app a or for v1")
}

func TestAppShowHasFieldsAndMigrations(t *testing.T) {
	const definition = `{"tables": [{"name": "seats", "fields": ["id:integer", "tags:string[]"], "key": ["id:integer"]}],
		"functions": [{"name": "fill"}], "migrations": [{"name": "fill", "table": "seats"}]}`
	dir := t.TempDir()
	save(t, dir, "shop.wasm", string(appguest.Module(definition)))
	inFakeTime(t, func(t *testing.T) {
		env := node(t)
		succeeds(t, env, "deploy "+filepath.Join(dir, "shop.wasm"))
		require.Regexp(t, `(?s) id:integer tags:string\[\]\n.*\nfill +seats +done`, succeeds(t, env, "app show shop").out)
		require.Contains(t, succeeds(t, env, "app show shop -o json").out, `"migration": "fill"`)
	})
}

func TestFnDevDeploysAnApp(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	save(t, dir, "build.sh", copyScript(t, shopModule(t), 1))
	env := node(t)
	_, await := spawnDev(t, dir, env["LOCUS_ADDR"])
	await("deployed " + filepath.Base(dir))
	require.NotZero(t, locus(t, env, "fn", "call", filepath.Base(dir)+":do", `{"ops": [{"op": "nothing"}]}`).code)
	await(filepath.Base(dir) + ":do v1 ")
	save(t, dir, "build.sh", copyScript(t, shopModule(t, "integer", "string"), 2))
	require.Contains(t, await("waiting for the next save"), "key: it cannot change")
	save(t, dir, "build.sh", copyScript(t, shopModule(t, "mail", "post"), 3))
	require.Contains(t, await("deployed"), "create queue post")
}
