//go:build integration

package apps

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/locustest"
)

// Without the removals, the chain of later calls goes on, and the unique index refuses the second row without a slug.
func TestARollbackEndsAllOfTheLaterCode(t *testing.T) {
	first := version{}
	second := version{fields: "slug:string?", functions: "chain", table: `, "indexes": [{"name": "bySlug", "fields": ["slug"], "unique": true}]`}

	for name, before := range map[string]func(blog){
		"at once": func(blog) {},
		"after another rollback": func(b blog) {
			b.deploy(version{functions: "other"})
			b.deploy(first)
			b.deploy(second)
		},
		"through code that was never deployed": func(b blog) { b.deploy(version{functions: "other"}) },
		"after an interrupted one": func(b blog) {
			ctx, interrupt := context.WithCancel(b.t.Context())
			defer interrupt()
			_, err := b.try(ctx, first, appclient.Options{OnStep: func(step string) {
				if step == "remove function chain" {
					interrupt()
				}
			}})
			require.ErrorIs(b.t, err, context.Canceled)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *locustest.Cluster) {
				b := blog{t, c.DB}
				b.deploy(first)
				b.deploy(second)
				b.load(2, `, "slug": "s#"`)
				_, err := call(t, c.DB, "blog:chain", "null")
				require.NoError(t, err)
				before(b)

				plan := b.deploy(first)
				require.Contains(t, fmt.Sprint(plan.Warnings), `the field "slug" of posts is not in the code`)
				visits := b.visits()
				time.Sleep(time.Minute)
				require.Equal(t, visits, b.visits())
				_, err = call(t, c.DB, "blog:chain", "null")
				require.ErrorAs(t, err, new(*client.FunctionNotFoundError))

				// The earlier code adds rows, and copies one with a field of the later code.
				for _, record := range []string{`{"id": 3}`, `{"id": 4}`, `{"id": 5, "slug": "s1"}`} {
					require.NoError(t, b.put(record))
				}

				// The waiting call runs once its function is back.
				b.deploy(version{functions: "chain"})
				time.Sleep(time.Minute)
				require.Greater(t, b.visits(), visits)
			})
		})
	}
}

func TestARollbackIsRefusedIfRowsLackItsFields(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		first := version{fields: "name:string"}
		b.deploy(first)
		b.deploy(version{fields: "title:string"})
		b.load(3, `, "title": "a"`)

		_, err := b.try(t.Context(), first, appclient.Options{})
		require.ErrorContains(t, err, `3 of the 3 rows in posts break the fields in the code, such as (1): the field "name" is missing; declare`)
		require.NoError(t, b.put(`{"id": 4, "title": "a"}`))
	})
}

func TestARefusedRollbackLetsAMigrationGoOn(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		first := version{fields: "name:string"}
		second := version{fields: "name:string?", functions: "fill"}
		b.deploy(first)
		b.load(50, `, "name": "a"`)
		b.halt(second)
		require.NoError(t, b.put(`{"id": 1}`))

		end := b.begin(t.Context(), second)
		_, err := b.try(t.Context(), first, appclient.Options{})
		require.ErrorContains(t, err, "The code from before this deploy is still active, and migration fill is still running.")
		require.NoError(t, end())
	})
}

// The earlier code became active, and only the deploy's last step found that no row has its field.
func TestARollbackIsRefusedIfRowsLackARequiredField(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		d.must(`["code"]`, `["row"]`)
		require.NoError(t, d.insert(1))
		hash := d.app().Hash

		_, err := d.try(appclient.Options{}, `["code"]`, `["seat"]`)
		require.ErrorContains(t, err, `the field "seat" is missing`)
		require.Equal(t, hash, d.app().Hash)
	})
}

// keyChange returns a version of the blog that has the table "pages", and a migration of "posts" with a script.
func keyChange(ttl, script string) appclient.Module {
	return module(fmt.Sprintf(`{"tables": [{"name": "posts", "fields": ["id:integer"], "key": ["id"] %s},
		{"name": "pages", "fields": ["slug:string", "id:integer?"], "key": ["slug"] %[1]s}], "queues": ["visits"],
		"functions": [{"name": "do"}, {"name": "move"}], "migrations": [{"name": "move", "table": "posts"}]}`, ttl),
		"move="+script)
}

// The operations that move the first post. They fail for the second one, because the page exists.
const (
	addPage    = `{"op": "table.insert", "table": ":pages", "record": {"slug": "a", "id": 1}}`
	deletePost = `{"op": "table.delete", "table": ":posts", "key": [1]}`
)

// The earlier code was deployed, and found none of the rows that the migration had moved.
func TestCodeThatWouldMissMovedRowsIsRefused(t *testing.T) {
	for name, rows := range map[string]int{"after the migration": 1, "during it": 3} {
		for _, table := range []string{"", `, "partition": "id"`} {
			t.Run(name+table, func(t *testing.T) {
				inCluster(t, func(t *testing.T, c *locustest.Cluster) {
					b := blog{t, c.DB}
					first := version{table: table}
					b.deploy(first)
					b.load(rows, "")
					second := keyChange("", "["+addPage+","+deletePost+"]")
					_, err := appclient.Deploy(t.Context(), c.DB, "blog", second, appclient.Options{})
					require.Equal(t, rows == 1, err == nil, err)
					hash := b.app().Hash

					for _, o := range []appclient.Options{{}, {DryRun: true}, {Prune: true}} {
						plan, err := b.try(t.Context(), first, o)
						require.Error(t, err)
						require.Contains(t, fmt.Sprint(err, plan.Obstacles), "has moved rows of posts")
					}
					require.Equal(t, hash, b.app().Hash)

					// Nothing is hidden once the rows are gone.
					_, err = call(t, c.DB, "blog:do", `{"ops": [{"op": "table.delete", "table": ":pages", "key": ["a"]}]}`)
					require.NoError(t, err)
					b.deploy(first)
				})
			})
		}
	}
}

// A migration that deletes no row has moved none, unless its table is empty afterwards.
func TestCodeMayLeaveOutATableThatAMigrationHasFilled(t *testing.T) {
	for _, emptied := range []bool{false, true} {
		t.Run(fmt.Sprint(emptied), func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *locustest.Cluster) {
				b := blog{t, c.DB}
				b.deploy(version{})
				b.load(1, "")
				_, err := appclient.Deploy(t.Context(), c.DB, "blog", keyChange("", "["+addPage+"]"), appclient.Options{})
				require.NoError(t, err)
				if !emptied {
					require.Equal(t, []string{"table pages"}, b.deploy(version{}).Unused)
					return
				}

				require.NoError(t, b.do("table.delete", `"key": [1]`))
				_, err = b.try(t.Context(), version{}, appclient.Options{})
				require.ErrorContains(t, err, "has moved rows of posts")
			})
		})
	}
}

// A moved row got the default time to live of its new table, or none.
func TestAMovedRowKeepsItsExpiry(t *testing.T) {
	const minute = `, "ttl": "1m"`
	for name, test := range map[string]struct {
		table, row, script string
		expires            bool
	}{
		"insert first":     {"per-record", minute, addPage + "," + deletePost, true},
		"delete first":     {"10h", minute, deletePost + "," + addPage, true},
		"put":              {"10h", minute, strings.Replace(addPage, "insert", "put", 1) + "," + deletePost, true},
		"permanent":        {"1m", "", addPage + "," + deletePost, false},
		"another row":      {"10h", minute, strings.Replace(addPage, `, "id": 1`, "", 1) + "," + deletePost, false},
		"only copied":      {"per-record", minute, addPage, false},
		"with its own ttl": {"1m", minute, strings.Replace(addPage, "}}", `}, "ttl": "1d"}`, 1) + "," + deletePost, false},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *locustest.Cluster) {
				b := blog{t, c.DB}
				b.deploy(version{table: `, "ttl": "per-record"`})
				require.NoError(t, b.do("table.put", `"record": {"id": 1}`+test.row))
				second := keyChange(fmt.Sprintf(`, "ttl": %q`, test.table), "["+test.script+"]")
				_, err := appclient.Deploy(t.Context(), c.DB, "blog", second, appclient.Options{})
				require.NoError(t, err)

				pages := func() string {
					n, err := call(t, c.DB, "blog:do", `{"ops": [{"op": "table.count", "table": ":pages"}]}`)
					require.NoError(t, err)
					return n
				}
				require.Equal(t, "[1]", pages())
				time.Sleep(2 * time.Minute)
				require.Equal(t, test.expires, pages() == "[0]")
			})
		})
	}
}

func TestAnExpiringRowDoesNotMoveToATableWithoutExpiries(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		b.deploy(version{table: `, "ttl": "1h"`})
		b.load(1, "")
		move := "[" + addPage + "," + deletePost + "]"
		_, err := appclient.Deploy(t.Context(), c.DB, "blog", keyChange("", move), appclient.Options{})
		require.ErrorContains(t, err, `declare the table with the ttl "per-record"`)
		_, err = appclient.Deploy(t.Context(), c.DB, "blog", keyChange(`, "ttl": "per-record"`, move), appclient.Options{})
		require.NoError(t, err)
	})
}

// The migration's code returned, and the rows that the earlier code had written meanwhile stayed in their old form.
func TestAMigrationThatHasMissedRowsIsRefused(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		second := version{functions: "fill"}
		b.deploy(version{})
		b.load(2, "")
		b.deploy(second)

		b.deploy(version{})
		b.deploy(second) // no row was written meanwhile

		b.deploy(version{})
		require.NoError(t, b.put(`{"id": 3}`))
		_, err := b.try(t.Context(), second, appclient.Options{})
		require.ErrorContains(t, err, "code without the migration fill has written 1 row of posts")
		_, err = b.try(t.Context(), second, appclient.Options{AllowUnmigrated: true})
		require.NoError(t, err)
		require.Equal(t, 2, b.visits())
	})
}

// The second migration counted as done, and changed nothing.
func TestAMigrationCannotTakeTheNameOfAnother(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		const definition = `{"tables": [{"name": "users", "key": ["id:integer"]}, {"name": "posts", "key": ["id:integer"]}],
			"functions": [{"name": "backfill"}], "migrations": [{"name": "backfill", "table": %q}]}`
		deploy(t, c.DB, "blog", fmt.Sprintf(definition, "users"))
		_, err := appclient.Deploy(t.Context(), c.DB, "blog", module(fmt.Sprintf(definition, "posts")), appclient.Options{})
		require.ErrorContains(t, err, "a migration with this name has run on users")
	})
}

// It would count each row a second time.
func TestARemovedTriggerDoesNotBeginWithTheRowsAgain(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		existing := []string{`"trigger": "seats"`, `"trigger": "seats", "existing": true`}
		d.must(existing...)
		require.NoError(t, d.insert(1))
		d.must(deployTrigger, "")

		_, err := d.try(appclient.Options{}, existing...)
		require.ErrorContains(t, err, "a second time")
		require.Contains(t, d.must().Steps, "create trigger tally, which sees only later changes of seats")
		d.must(existing...)
		require.Equal(t, 1, d.tallied())
	})
}

// The index listed the rows without the field under zero, where the code did not look for them.
func TestAnIndexThatTakesAnOptionalFieldForZeroNeedsANewName(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		deploy(t, c.DB, "blog", `{"tables": [{"name": "posts", "key": ["id:integer"],
			"indexes": [{"name": "byN", "fields": ["n:integer"]}]}], "functions": [{"name": "do"}]}`)
		b.load(1, "")

		const index = `, "indexes": [{"name": %q, "fields": ["n"]}]`
		_, err := b.try(t.Context(), version{fields: "n:integer?", table: fmt.Sprintf(index, "byN")}, appclient.Options{})
		require.ErrorContains(t, err, `it lists a missing "n" as zero`)
		b.deploy(version{fields: "n:integer?", table: fmt.Sprintf(index, "byN2")})
	})
}
