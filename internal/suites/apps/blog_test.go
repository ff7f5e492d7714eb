//go:build integration

package apps

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/locustest"
)

// blog deploys versions of an app with the table "posts".
type blog struct {
	t  *testing.T
	db *client.DB
}

// version is a version of the blog.
type version struct {
	fields    string // those besides id, separated by spaces
	table     string // further members of the table's definition
	functions string // further functions, separated by spaces; "fill" is a migration
	fill      string // the script of the migration; by default, it adds a job to the queue "visits"
}

func (v version) module() appclient.Module {
	var functions, migrations string
	for name := range strings.FieldsSeq(v.functions) {
		functions += fmt.Sprintf(`, {"name": %q}`, name)
		if strings.HasPrefix(name, "fill") {
			migrations = fmt.Sprintf(`, "migrations": [{"name": %q, "table": "posts"}]`, name)
		}
	}
	if v.fill == "" {
		v.fill = `[{"op": "queue.enqueue", "queue": "visits", "payload": 1}]`
	}

	fields := strings.Join(strings.Fields("id:integer "+v.fields), `", "`)
	return module(fmt.Sprintf(`{"tables": [{"name": "posts", "fields": ["%s"], "key": ["id"] %s}], "queues": ["visits"],
		"functions": [{"name": "do"} %s] %s}`, fields, v.table, functions, migrations),
		"fill="+v.fill, "fill2="+v.fill,
		`chain=[{"op": "queue.enqueue", "queue": "visits", "payload": 1}, {"op": "call.later", "function": ":chain", "delay": "1s"}]`)
}

func (b blog) try(ctx context.Context, v version, o appclient.Options) (appclient.Plan, error) {
	return appclient.Deploy(ctx, b.db, "blog", v.module(), o)
}

// deploy deploys, and checks that this leaves nothing to do.
func (b blog) deploy(v version) appclient.Plan {
	b.t.Helper()
	plan, err := b.try(b.t.Context(), v, appclient.Options{})
	require.NoError(b.t, err)
	again, err := b.try(b.t.Context(), v, appclient.Options{DryRun: true})
	require.NoError(b.t, err)
	require.Empty(b.t, again.Steps)
	return plan
}

func (b blog) do(op, members string) error {
	_, err := call(b.t, b.db, "blog:do", fmt.Sprintf(`{"ops": [{"op": %q, "table": ":posts", %s}]}`, op, members))
	return err
}

func (b blog) put(record string) error { return b.do("table.put", `"record": `+record) }

// load adds the rows 1 to n. In members, # stands for the ID.
func (b blog) load(n int, members string) {
	var ops []string
	for id := 1; id <= n; id++ {
		record := strings.ReplaceAll(`{"id": #`+members+`}`, "#", fmt.Sprint(id))
		ops = append(ops, `{"op": "table.put", "table": ":posts", "record": `+record+`}`)
	}
	for chunk := range slices.Chunk(ops, 50) {
		_, err := call(b.t, b.db, "blog:do", `{"ops": [`+strings.Join(chunk, ",")+`]}`)
		require.NoError(b.t, err)
	}
}

func (b blog) app() appclient.App {
	a, err := appclient.Describe(b.t.Context(), b.db, "blog")
	require.NoError(b.t, err)
	return a
}

func (b blog) visits() int { return b.app().Queues[0].Ready }

func (b blog) migration() appclient.Migration {
	all, err := appclient.Migrations(b.t.Context(), b.db, "blog")
	require.NoError(b.t, err)
	return all[len(all)-1]
}

func TestAMigrationMakesRowsObeyNewFields(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		b.deploy(version{fields: "name:string"})
		b.load(1, `, "name": "a"`)
		require.ErrorContains(t, b.put(`{"id": 2, "name": 7}`), `blog:posts: the record (2): the field "name" must be a string`)

		renamed := version{fields: "title:string"}
		_, err := b.try(t.Context(), renamed, appclient.Options{})
		require.ErrorContains(t, err, `1 of the 1 row in posts break the fields in the code, such as (1): the field "title" is missing`)
		require.ErrorContains(t, err, "The code from before this deploy is still active")
		require.False(t, b.app().Unfinished)

		renamed.functions = "fill"
		renamed.fill = `[{"op": "table.update", "table": ":posts", "key": [1], "set": {"title": "a", "name": null}}]`
		_, err = b.try(t.Context(), renamed, appclient.Options{})
		require.ErrorContains(t, err, "the new code would read them before its migration has")
		_, err = b.try(t.Context(), renamed, appclient.Options{AllowUnmigrated: true})
		require.NoError(t, err)
		require.Equal(t, appclient.MigrationDone, b.migration().State)
		require.EqualValues(t, 1, b.migration().Changed)
		require.ErrorContains(t, b.put(`{"id": 2, "title": "b", "name": "b"}`), `the field "name" is not declared`)
	})
}

// A migration that put its rows made them permanent, or began their time to live again.
func TestAMigrationKeepsTheExpiryOfRows(t *testing.T) {
	const script = `[{"op": "table.put", "table": ":posts", "record": {"id": 1, "name": "put"}},
		{"op": "table.update", "table": ":posts", "key": [2], "set": {"name": "updated"}},
		{"op": "table.put", "table": ":posts", "record": {"id": 3, "name": "extended"}, "ttl": "1d"}]`
	for _, ttl := range []string{"per-record", "10h"} {
		t.Run(ttl, func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *locustest.Cluster) {
				b := blog{t, c.DB}
				v := version{fields: "name:string?", table: fmt.Sprintf(`, "ttl": %q`, ttl)}
				b.deploy(v)
				for id := 1; id <= 3; id++ {
					require.NoError(t, b.do("table.put", fmt.Sprintf(`"record": {"id": %d}, "ttl": "1m"`, id)))
				}
				names := func() string {
					page, err := call(t, c.DB, "blog:do", `{"ops": [{"op": "table.list", "table": ":posts"}]}`)
					require.NoError(t, err)
					return fmt.Sprint(regexp.MustCompile(`put|updated|extended`).FindAllString(page, -1))
				}

				v.functions, v.fill = "fill", script
				b.deploy(v)
				require.Equal(t, "[put updated extended]", names())
				time.Sleep(time.Minute)
				require.Equal(t, "[extended]", names())
			})
		})
	}
}

// A row from before the table's ttl began to expire when a migration changed it.
func TestAMigrationKeepsARowPermanent(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		b.deploy(version{})
		b.load(2, "")
		b.deploy(version{fields: "name:string?", table: `, "ttl": "1m"`, functions: "fill",
			fill: `[{"op": "table.put", "table": ":posts", "record": {"id": 1}},
				{"op": "table.update", "table": ":posts", "key": [2], "set": {"name": "updated"}}]`})

		time.Sleep(2 * time.Minute)
		count, err := call(t, c.DB, "blog:do", `{"ops": [{"op": "table.count", "table": ":posts"}]}`)
		require.NoError(t, err)
		require.Equal(t, "[2]", count)
	})
}
