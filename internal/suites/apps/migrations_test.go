//go:build integration

package apps

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/rewind"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// halt deploys a version with a migration that fails at the first row, and then limits its job to ten rows a second.
func (b blog) halt(v version) *client.Job {
	v.fill = `[{"op": "table.update", "table": ":posts", "key": [0], "set": {}}]`
	_, err := b.try(b.t.Context(), v, appclient.Options{})
	require.ErrorContains(b.t, err, "it is paused at the row (1)")
	require.ErrorContains(b.t, err, "The new code is active")

	job := b.db.Job(b.app().Jobs[0].ID)
	require.NoError(b.t, job.SetRate(b.t.Context(), 10))
	return job
}

// begin deploys in the background, and returns once the migration has visited some rows. end returns the deploy's error.
func (b blog) begin(ctx context.Context, v version) (end func() error) {
	ended := make(chan error, 1)
	go func() {
		_, err := b.try(ctx, v, appclient.Options{})
		ended <- err
	}()
	for b.visits() < 20 {
		time.Sleep(100 * time.Millisecond)
	}
	return func() error { return <-ended }
}

func TestAMigrationVisitsEachRowOnceThroughARollback(t *testing.T) {
	for name, table := range map[string]string{"colocated": "", "partitioned": `, "partition": "id"`} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *locustest.Cluster) {
				admin := client.AppGrant(client.PermissionAdmin, "blog")
				ann, bob := blog{t, c.User(t, "ann", admin)}, blog{t, c.User(t, "bob", admin)}
				table += `, "indexes": [{"name": "byName", "fields": ["id", "name"]}]`
				first := version{fields: "name:string", table: table}
				second := version{fields: "name:string slug:string?", table: table, functions: "fill"}
				ann.deploy(first)
				ann.load(200, `, "name": "a"`)
				ann.halt(second)
				require.Equal(t, "(1)", bob.migration().Row)

				// The rollback need not wait for the deploy that shows the migration's progress.
				end := ann.begin(t.Context(), second)
				bob.deploy(first)
				require.ErrorIs(t, end(), appclient.ErrOvertaken)

				time.Sleep(2 * time.Second) // a job of a partition reaches its queue after the commit
				visited := bob.visits()
				time.Sleep(time.Minute)
				require.Equal(t, visited, bob.visits())
				require.EqualValues(t, visited, bob.migration().Changed)
				require.Less(t, visited, 200)

				bob.deploy(second)
				second.fields += " more:bool?"
				ann.deploy(second)
				time.Sleep(2 * time.Second)
				require.Equal(t, 200, bob.visits())
			}, locustest.Permissions())
		})
	}
}

func TestAMigrationOutlivesItsDeployAndANode(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		b.deploy(version{})
		b.load(200, "")
		second := version{functions: "fill"}
		b.halt(second)

		ctx, interrupt := context.WithCancel(t.Context())
		end := b.begin(ctx, second)
		interrupt()
		require.ErrorIs(t, end(), context.Canceled)
		for _, n := range c.Nodes {
			n.Crash()
			time.Sleep(3 * time.Second)
			require.NoError(t, n.Restart(t.Context()))
		}
		for b.migration().State == appclient.MigrationRunning {
			time.Sleep(time.Second)
		}

		b.deploy(second)
		require.Equal(t, 200, b.visits())
	}, locustest.Nodes(3))
}

// A second job would visit the rows again that the first has changed.
func TestAMigrationWithoutItsJobIsRefused(t *testing.T) {
	second := version{functions: "fill"}
	for name, lose := range map[string]func(blog, *client.Job){
		"canceled": func(b blog, job *client.Job) { require.NoError(b.t, job.Cancel(b.t.Context())) },
		"deleted": func(b blog, job *client.Job) {
			require.NoError(b.t, job.Cancel(b.t.Context()))
			require.NoError(b.t, job.Delete(b.t.Context()))
		},
		"rewound": func(b blog, _ *client.Job) {
			key := append([]byte(appfmt.Deploys), tuple.MustPack(3, "fill")...)
			earlier, err := b.db.Keyspace("blog").Get(b.t.Context(), key)
			require.NoError(b.t, err)
			b.deploy(second)
			_, err = b.db.Transact(b.t.Context(), func(tx *client.Tx) error {
				return tx.Portable().(txn.Writer).Write(txn.Write{Keyspace: "blog", Key: key, Value: earlier.Value, ByTable: true})
			})
			require.NoError(b.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *locustest.Cluster) {
				b := blog{t, c.DB}
				b.deploy(version{})
				b.load(3, "")
				lose(b, b.halt(second))

				require.Equal(t, appclient.MigrationLost, b.migration().State)
				_, err := b.try(t.Context(), second, appclient.Options{})
				require.ErrorContains(t, err, "give it a new name")
				b.deploy(version{functions: "fill2"})
			})
		})
	}
}

func TestAMigrationSkipsANewTableAndHoldsBackAPartition(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		ctx, interrupt := context.WithCancel(t.Context())
		_, err := b.try(ctx, version{functions: "fill"}, appclient.Options{OnStep: func(step string) {
			if step == "activate the functions" {
				interrupt()
			}
		}})
		require.ErrorIs(t, err, context.Canceled)
		b.deploy(version{functions: "fill"})
		b.load(3, "")
		b.deploy(version{functions: "fill"})
		require.Zero(t, b.visits())

		b.halt(version{functions: "fill2"})
		_, err = b.try(t.Context(), version{functions: "fill2", table: `, "partition": "id"`}, appclient.Options{})
		require.ErrorContains(t, err, "until it has finished")
	})
}

func TestWritesObeyEitherSchemaUntilTheActivation(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		const table = `, "partition": "id"` // the partitions have copies of the definition
		b.deploy(version{fields: "n:string?", table: table})
		b.load(2, "")

		next := version{fields: "n:integer?", table: table}
		_, err := b.try(t.Context(), next, appclient.Options{OnStep: func(step string) {
			switch step {
			case "activate the functions":
				assert.NoError(t, b.put(`{"id": 1, "n": "old"}`))
				assert.NoError(t, b.put(`{"id": 2, "n": 2}`))
			case "verify the fields of posts":
				assert.ErrorContains(t, b.put(`{"id": 2, "n": "old"}`), "must be an integer")
			}
		}})
		require.ErrorContains(t, err, `1 of the 2 rows in posts break the fields in the code, such as (1): the field "n"`)
		require.ErrorContains(t, err, "The new code is active")
		require.True(t, b.app().Tables["posts"].Unchecked)

		require.NoError(t, b.put(`{"id": 1, "n": 1}`))
		b.deploy(next)
		require.False(t, b.app().Tables["posts"].Unchecked)

		// An optional field needs no pass over the rows.
		plan := b.deploy(version{fields: "n:integer? m:integer?", table: table})
		require.Equal(t, []string{"accept the fields of the new code in posts", "activate the functions"}, plan.Steps)
	})
}

func TestADryRunCountsRows(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		b.deploy(version{fields: "slug:string?"})
		b.load(1500, `, "slug": "s#"`)
		for _, record := range []string{`{"id": 1400, "slug": "s2"}`, `{"id": 1401, "slug": "s3"}`, `{"id": 7}`} {
			require.NoError(t, b.put(record))
		}
		before := b.app()

		next := version{fields: "slug:string", table: `, "indexes": [{"name": "bySlug", "fields": ["slug"], "unique": true}]`}
		plan, err := b.try(t.Context(), next, appclient.Options{DryRun: true})
		require.ErrorIs(t, err, appclient.ErrWouldFail)
		require.Len(t, plan.Obstacles, 2)
		require.Contains(t, plan.Obstacles[0], `1 of the 1500 rows in posts break the fields in the code, such as (7)`)
		require.Contains(t, plan.Obstacles[1], `2 of the 1500 rows in posts break the index bySlug, such as (1400)`)

		plan, err = b.try(t.Context(), version{fields: "slug:string", functions: "fill"},
			appclient.Options{DryRun: true, AllowUnmigrated: true})
		require.NoError(t, err)
		require.Contains(t, plan.Findings[0], "1 of the 1500 rows in posts break the new fields")

		empty := module(`{"queues": ["visits"], "functions": [{"name": "do"}]}`)
		plan, err = appclient.Deploy(t.Context(), c.DB, "blog", empty, appclient.Options{DryRun: true, Prune: true})
		require.NoError(t, err)
		require.Equal(t, []string{"--prune removes table posts with 1500 rows"}, plan.Findings)
		require.Equal(t, before, b.app())
	})
}

// A backup has the record of a migration, but not its job.
func TestAMigrationMeetsARestore(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		repo, err := backup.Open(t.TempDir(), backup.Options{})
		require.NoError(t, err)
		first := true
		save := func() string {
			saved, err := backup.Create(t.Context(), c.DB, repo, backup.CreateOptions{Init: first})
			require.NoError(t, err)
			first = false
			return saved.ID
		}
		restore := func(id string) {
			_, err := backup.Restore(t.Context(), c.DB, repo, id, backup.RestoreOptions{Keyspaces: []string{"blog"}, Replace: true, PauseJobs: true})
			require.NoError(t, err)
		}

		second := version{functions: "fill"}
		b.deploy(version{})
		b.load(30, "")
		before := save()
		b.halt(second)
		during := save()
		b.deploy(second)
		after := save()

		for _, id := range []string{before, after} {
			restore(id)
			b.deploy(second)
			require.Equal(t, 30, b.visits())
		}

		restore(during)
		_, err = b.try(t.Context(), second, appclient.Options{})
		require.ErrorContains(t, err, "the rows were restored")
	})
}

func TestATableIsNotRewoundBehindItsMigration(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		b.deploy(version{})
		b.load(3, "")
		job := b.halt(version{functions: "fill"})
		at, err := c.DB.Now(t.Context())
		require.NoError(t, err)

		o := rewind.Options{Keyspace: "blog", Table: "blog:posts", At: at}
		_, err = rewind.Apply(t.Context(), c.DB, o)
		require.ErrorContains(t, err, "the migration fill would not return")
		require.NoError(t, job.Cancel(t.Context()))
		_, err = rewind.Apply(t.Context(), c.DB, o)
		require.NoError(t, err)
	})
}

// A cluster that skips a release gets a table, the migration that fills it, and one of that table in one deploy.
func TestAMigrationVisitsTheRowsThatAnEarlierOneAdds(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		b.deploy(version{})
		b.load(1, "")
		deploy(t, c.DB, "blog", `{"tables": [{"name": "posts", "fields": ["id:integer"], "key": ["id"]},
			{"name": "pages", "fields": ["id:integer"], "key": ["id"]}], "queues": ["visits"],
			"functions": [{"name": "move"}, {"name": "fill"}],
			"migrations": [{"name": "move", "table": "posts"}, {"name": "fill", "table": "pages"}]}`,
			`move=[{"op": "table.insert", "table": ":pages", "record": {"id": 1}}]`,
			`fill=[{"op": "queue.enqueue", "queue": "visits", "payload": 1}]`)
		require.Equal(t, 1, b.visits())
	})
}

func TestU32AWaitingCallGetsTheNewCode(t *testing.T) {
	t.Run("administrator", func(t *testing.T) {
		testWaitingCall(t, func(_ *testing.T, c *locustest.Cluster) *client.DB { return c.DB })
	})
	t.Run("user", func(t *testing.T) { // the check of the user's grants chooses the version
		testWaitingCall(t, func(t *testing.T, c *locustest.Cluster) *client.DB {
			return c.User(t, "web", client.AppGrant(client.PermissionExecute, "blog"))
		})
	})
}

func testWaitingCall(t *testing.T, connect func(*testing.T, *locustest.Cluster) *client.DB) {
	const first = `{"tables": [{"name": "posts", "fields": ["id:integer", "slug:string?"], "key": ["id"]},
		{"name": "hot", "fields": ["id:integer"], "key": ["id"]}], "functions": [{"name": "do"}, {"name": "add"}]}`
	const add = `add=[{"op": "table.put", "table": ":hot", "record": {"id": 1}},
		{"op": "table.put", "table": ":posts", "record": {"id": 7, "slug": %q}}]`

	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		deploy(t, c.DB, "blog", first, fmt.Sprintf(add, "old"))
		caller := connect(t, c)
		_, err := call(t, caller, "blog:add", "null")
		require.NoError(t, err)

		// A transaction reserves the row for which the call waits, from before the activation until after the deploy.
		var calls sync.WaitGroup
		release := make(chan struct{})
		begin := func() {
			calls.Go(func() {
				_, err := c.DB.Transact(t.Context(), func(tx *client.Tx) error {
					_, _, err := tx.Portable().GetForUpdate("blog", tuple.MustPack(nil, "hot", 1))
					<-release
					return err
				})
				assert.NoError(t, err)
			})
			time.Sleep(time.Millisecond)
			calls.Go(func() {
				_, err := call(t, caller, "blog:add", "null")
				assert.NoError(t, err)
			})
			time.Sleep(time.Millisecond)
		}
		_, err = appclient.Deploy(t.Context(), c.DB, "blog", module(first, fmt.Sprintf(add, "new")),
			appclient.Options{OnStep: func(string) { begin() }})
		close(release)
		calls.Wait()
		require.NoError(t, err)

		row, err := call(t, c.DB, "blog:do", `{"ops": [{"op": "table.get", "table": ":posts", "key": [7]}]}`)
		require.NoError(t, err)
		require.Contains(t, row, `"slug":"new"`)
	}, locustest.Permissions())
}

// The commit stands for one that has passed its check before the activation, and arrives after the migration.
func TestU32ALateCommitConflictsWithTheMigration(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		b := blog{t, c.DB}
		b.deploy(version{})
		posts, err := tables.Open("blog:posts")
		require.NoError(t, err)

		runs := 0
		_, err = c.DB.Transact(t.Context(), func(tx *client.Tx) error {
			runs++
			err := posts.Put(tx.Portable(), &tables.Row{JSON: []byte(`{"id":1}`)})
			if runs == 1 {
				b.deploy(version{functions: "fill"})
			}
			return err
		})
		require.NoError(t, err)
		require.Equal(t, 2, runs)
	})
}

// The writer adds the field at several moments of the pass that finds it unused.
func TestAFieldThatAWriterAddsDuringTheCheckStaysKnown(t *testing.T) {
	for delay := range 12 {
		t.Run(fmt.Sprint(delay), func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *locustest.Cluster) {
				b := blog{t, c.DB}
				b.deploy(version{fields: "old:string?"})
				b.load(3, "")
				c.Nodes[0].SetSyncDelay(2 * time.Millisecond)

				written := make(chan error, 1)
				_, err := b.try(t.Context(), version{}, appclient.Options{OnStep: func(step string) {
					if step == "verify the fields of posts" {
						time.AfterFunc(time.Duration(delay)*time.Millisecond, func() { written <- b.put(`{"id": 1, "old": "x"}`) })
					}
				}})
				require.NoError(t, err)
				accepted := <-written == nil
				require.Equal(t, accepted, b.app().Tables["posts"].Schema.Column("old") != nil)
			})
		})
	}
}
