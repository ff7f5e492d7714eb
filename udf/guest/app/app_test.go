//go:build integration

package app_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf/guestcache"
	"github.com/locuskv/locus/udf/local"
	"github.com/locuskv/locus/udf/wasm"
)

const blogDir = "udf/guest/app/testdata/blog"

// blog runs the app in testdata/blog without a cluster.
type blog struct {
	t   *testing.T
	app *local.App
}

func openBlog(t *testing.T) blog {
	app, err := local.OpenApp(t.Context(), goguest.Module(t, blogDir), guestcache.Dir())
	require.NoError(t, err)
	return blog{t, app}
}

func (b blog) call(function, argument string) string {
	report, err := b.app.Call(b.t.Context(), local.Options{Function: function, Argument: []byte(argument)})
	if err != nil {
		return err.Error()
	}
	return string(report.Result)
}

func (b blog) step(name string, arguments ...string) string {
	report, err := b.app.Step(b.t.Context(), name, arguments...)
	require.NoError(b.t, err)
	return string(report.Result)
}

func TestDefinition(t *testing.T) {
	definition, err := wasm.Definition(t.Context(), goguest.Module(t, blogDir))
	require.NoError(t, err)
	assert.Contains(t, definition, `"fields":["id:integer","title:string","slug:string?","tags:string[]?","at:time?"]`)
	assert.Contains(t, definition, `"migrations":[{"name":"leave","table":"posts"},{"name":"tag","table":"posts"},`)

	// Earlier nodes refuse unknown members.
	definition, err = wasm.Definition(t.Context(), goguest.Module(t, "udf/guest/app/testdata/tickets"))
	require.NoError(t, err)
	assert.Contains(t, definition, `{"name":"seats","key":["id:integer"],`)
	assert.NotContains(t, definition, "migrations")
}

func TestTableWithFields(t *testing.T) {
	b := openBlog(t)
	const post = `{"id":1,"title":"A","slug":"a","tags":["go"],"at":"2030-01-31T12:00:00.123456Z"}`
	assert.Equal(t, "null", b.call("put", post))
	assert.Equal(t, "null", b.call("put", `{"id":2}`))

	assert.Equal(t, "[null,"+post+","+post+"]", b.call("bySlug", `"a"`))
	assert.Equal(t, "["+post+"]", b.call("all", `{"Index":"byTag","Equal":["go"]}`))
	assert.Equal(t, "[]", b.call("all", `{"After":2}`))
	assert.Contains(t, b.call("all", `{"Index":"byTga"}`), "byTga")

	assert.Regexp(t, `"Code":"duplicate".*"Index":"bySlug"`, b.call("refusal", `{"id":3,"slug":"a"}`))
	assert.Contains(t, b.call("refusal", `{}`), `"Code":"invalid"`)
	assert.Contains(t, b.call("rename", "null"), "a migration cannot be called directly")
}

// A put that dropped the field would destroy what a rollback has kept, or what a migration still has to read.
func TestPutKeepsFieldsThatTheStructLacks(t *testing.T) {
	b := openBlog(t)
	b.step(".migrate", "leave", `{"id":1,"title":"A","name":"old"}`)
	assert.Equal(t, "null", b.call("put", `{"id":1,"title":"B"}`))
	assert.Contains(t, b.step(".rows", "posts"), `"name":"old"`)
}

func TestIDs(t *testing.T) {
	b := openBlog(t)
	assert.Regexp(t, `^".+"$`, b.call("notify", `"now"`))

	id := b.call("remind", `"canceled"`)
	b.call("remind", `"kept"`)
	assert.Equal(t, "null", b.call("cancel", id))
	b.step(".advance", "2h")
	assert.Equal(t, `["now","kept"]`, b.step(".jobs", "mail"))
}

// A migration whose row type lacked a field moved the row without it.
func TestAMoveDropsNoUnreadField(t *testing.T) {
	b := openBlog(t)
	b.step(".migrate", "move", `{"id":1,"title":"A"}`)
	assert.Contains(t, b.step(".rows", "posts"), `"title":"A"`)

	_, err := b.app.Step(t.Context(), ".migrate", "move", `{"id":2,"title":"","name":"old"}`)
	assert.ErrorContains(t, err, `the move would drop the field "name"`)
}

// TestMigration runs two migrations in one deploy. The put of the first must keep the field that its row type lacks, and
// that of the second must remove it, because that one has read and renamed it.
func TestMigration(t *testing.T) {
	ctx := t.Context()
	db := locustest.New(t).DB
	before := appguest.Module(`{"tables":[{"name":"posts","fields":["id:integer","name:string","title:string"],"key":["id"]}],
		"functions":[{"name":"add"}]}`,
		`add=[{"op":"table.put","table":":posts","record":$}]`)
	require.NoError(t, locustest.Deploy(ctx, db, "blog", before))
	_, err := client.NewFunc[any, any]("add").Call(ctx, db.App("blog"), map[string]any{"id": 200, "name": "A", "title": ""})
	require.NoError(t, err)

	require.NoError(t, locustest.Deploy(ctx, db, "blog", goguest.Module(t, blogDir)))
	rows, err := client.NewFunc[any, json.RawMessage]("all").Call(ctx, db.App("blog"), nil)
	require.NoError(t, err)
	assert.JSONEq(t, `[{"id":200,"title":"A","tags":["old"]}]`, string(rows))

	app, err := appclient.Describe(ctx, db, "blog")
	require.NoError(t, err)
	assert.Nil(t, app.Tables["posts"].Schema.Column("name"))
}
