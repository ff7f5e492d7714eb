//go:build integration

package apps

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/admin/queueclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// The parts of the definition of the app "shop".
const (
	deployTrigger  = `, {"name": "tally", "trigger": "seats"}`
	deploySchedule = `, {"name": "tick", "schedule": "@daily"}`
	deployIndex    = `{"name": "code", "fields": ["code:integer"], "unique": true}`
	deployShop     = `{"tables": [{"name": "seats", "key": ["id:integer"], "indexes": [` + deployIndex + `], "required": ["code"]},
		{"name": "notes", "key": ["n:string"]}], "queues": ["changes", "ticks"], "counters": ["sold"],
		"functions": [{"name": "do"}` + deployTrigger + deploySchedule + `]}`
)

// deployer deploys variants of deployShop. The queues count the calls of its trigger and its schedule.
type deployer struct {
	t  *testing.T
	db *client.DB
}

// module replaces pairs of texts in deployShop.
func (deployer) module(edits ...string) appclient.Module {
	const enqueue = `=[{"op": "queue.enqueue", "keyspace": "", "payload": "x", "queue": `
	return module(strings.NewReplacer(edits...).Replace(deployShop), "tally"+enqueue+`"changes"}]`, "tick"+enqueue+`"ticks"}]`)
}

func (d deployer) try(o appclient.Options, edits ...string) (appclient.Plan, error) {
	return appclient.Deploy(d.t.Context(), d.db, "shop", d.module(edits...), o)
}

// must deploys, and checks that this leaves nothing to do.
func (d deployer) must(edits ...string) appclient.Plan {
	d.t.Helper()
	plan, err := d.try(appclient.Options{}, edits...)
	require.NoError(d.t, err)
	again, err := d.try(appclient.Options{DryRun: true}, edits...)
	require.NoError(d.t, err)
	require.Empty(d.t, again.Steps)
	return plan
}

func (d deployer) do(op string, args ...any) error {
	_, err := call(d.t, d.db, "shop:do", fmt.Sprintf(`{"ops": [`+op+`]}`, args...))
	return err
}

func (d deployer) insert(id int) error {
	return d.do(`{"op": "table.insert", "table": ":seats", "record": {"id": %d, "code": %[1]d, "row": 1}}`, id)
}

func (d deployer) app() appclient.App {
	a, err := appclient.Describe(d.t.Context(), d.db, "shop")
	require.NoError(d.t, err)
	return a
}

func (d deployer) tallied() int {
	time.Sleep(3 * time.Second)
	return d.app().Queues[0].Ready
}

func TestDeployRefusesConflictsBeforeAnyChange(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		dry, err := d.try(appclient.Options{DryRun: true})
		require.NoError(t, err)
		_, err = c.DB.Keyspace("shop").Info(t.Context())
		require.ErrorAs(t, err, new(*client.KeyspaceNotFoundError))
		require.Equal(t, dry, d.must())
		before := d.app()
		for want, edits := range map[string][]string{
			`table "seats": key: it cannot change`:          {"id:integer", "id:string"},
			`table "seats": index "code": it cannot change`: {"true", "false"},
			`locus table drop-index shop:seats`:             {deployIndex, `{"name": "text", "fields": ["code:string"]}`},
			`function "do": partition: it cannot change`:    {`"do"`, `"do", "partition": "id:integer"`},
			`function "tally": trigger: a deployed trigger`: {`"trigger": "seats"`, `"trigger": "notes"`},
			`function "tick": schedule: cron:`:              {"@daily", "61 * * * *"},
		} {
			_, err := d.try(appclient.Options{}, append(edits, `"ticks"`, `"ticks", "more"`)...)
			assert.ErrorContains(t, err, want)
		}
		require.Equal(t, before, d.app())
		for app, want := range map[string]string{
			c.Keyspace(t).Name(): "choose another name", "a:b": "app name", "a-indexes": "app name",
			strings.Repeat("a", 57): "app name", strings.Repeat("a", 56): "longer than 100 bytes",
		} {
			_, err := appclient.Deploy(t.Context(), c.DB, app, d.module("tally", strings.Repeat("f", 50)), appclient.Options{})
			assert.ErrorContains(t, err, want)
		}
		require.ErrorIs(t, appclient.Drop(t.Context(), c.DB, c.Keyspace(t).Name()), appclient.ErrNoApp)
	})
}

func TestDeploysOfATeamHandleEachChangeOnce(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		admin := client.AppGrant(client.PermissionAdmin, "shop")
		ann, bob := deployer{t, c.User(t, "ann", admin)}, deployer{t, c.User(t, "bob", admin)}
		_, err := appclient.Deploy(t.Context(), ann.db, "other", ann.module(), appclient.Options{})
		require.ErrorContains(t, err, "locus grant admin --app other --to ann")
		ann.must()
		var writer sync.WaitGroup
		var stop atomic.Bool
		defer writer.Wait()
		defer stop.Store(true)
		written := 0
		writer.Go(func() {
			for ; !stop.Load() && assert.NoError(t, bob.insert(written)); written++ {
				time.Sleep(70 * time.Millisecond)
			}
		})
		bob.must("@daily", "@hourly", `"required"`, `"ttl": "1d", "required"`)
		require.Equal(t, "1d", bob.app().Tables["seats"].TTL)
		require.Contains(t, ann.must(deploySchedule, "").Steps, "remove schedule tick")
		require.Len(t, ann.app().Jobs, 1)
		_, err = c.DB.Auth().RemoveUser(t.Context(), "ann")
		require.NoError(t, err)
		require.Empty(t, bob.must("@daily", "@every 1s").Warnings)
		stop.Store(true)
		writer.Wait()
		require.Equal(t, written, bob.tallied())
		require.Len(t, bob.app().Jobs, 2)
		require.Positive(t, bob.app().Queues[1].Ready)

		require.NoError(t, appclient.Drop(t.Context(), bob.db, "shop"))
		left, err := appclient.Describe(t.Context(), c.DB, "shop")
		require.ErrorIs(t, err, appclient.ErrNoApp)
		require.Zero(t, len(left.Functions)+len(left.Jobs))
		bob.must()
		require.NoError(t, bob.insert(0))
		require.Equal(t, 1, bob.tallied())
	}, locustest.Permissions())
}

func TestDeployContinuesAfterEachStep(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		next := []string{
			`["code"]`, `["row"], "partition": "id", "ttl": "1d"`, "@daily", "@hourly",
			deployIndex, deployIndex + `, {"name": "row", "fields": ["row:integer"]}`,
		}
		d.must()
		require.NoError(t, d.insert(0))
		plan, err := d.try(appclient.Options{DryRun: true}, next...)
		require.NoError(t, err)
		for i, stopAt := range plan.Steps {
			ctx, cancel := context.WithCancel(t.Context())
			_, err := appclient.Deploy(ctx, c.DB, "shop", d.module(next...), appclient.Options{OnStep: func(step string) {
				if step == stopAt {
					cancel()
				}
			}})
			cancel()
			require.ErrorIs(t, err, context.Canceled, stopAt)
			require.NoError(t, d.insert(i+1), stopAt)
		}
		require.Empty(t, d.must(next...).Warnings)
		require.Equal(t, len(plan.Steps)+1, d.tallied())
		require.Equal(t, []string{"row"}, d.app().Tables["seats"].Required)
		require.Contains(t, d.must().Findings[0], "stays partitioned")
	})
}

func TestDeployOrdersItsStepsAroundTheActivation(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		d.must(deployTrigger, "")
		_, err := d.try(appclient.Options{OnStep: func(step string) {
			if step == "activate the functions" {
				assert.NoError(t, d.do(`{"op": "table.insert", "table": ":seats", "record": {"id": 1}}`))
				assert.Zero(t, d.tallied())
			}
		}}, `["code"]`, `["row"]`)
		require.ErrorContains(t, err, "require [row] in seats")
		require.Equal(t, 1, d.tallied())
		require.NoError(t, d.do(`{"op": "table.delete", "table": ":seats", "key": [1]}`))
		require.NoError(t, d.insert(1))
		require.NoError(t, d.insert(2))
		plan := d.must(deployIndex, `{"name": "typo", "fields": ["rwo:integer"]}`)
		require.Contains(t, plan.Warnings, `table seats: no record has the indexed field "rwo"`)
		hash := d.app().Hash
		_, err = d.try(appclient.Options{}, deployIndex, `{"name": "row", "fields": ["row:integer"], "unique": true}`)
		require.ErrorContains(t, err, "build index row")
		require.Equal(t, hash, d.app().Hash)
		require.NoError(t, d.insert(3))
	})
}

func TestDeployLease(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		d.must()
		loser, winner := []string{"notes", "loser"}, []string{"notes", "winner"}
		_, err := d.try(appclient.Options{OnStep: func(step string) {
			if step != "activate the functions" {
				return
			}
			_, err := d.try(appclient.Options{}, winner...)
			require.ErrorIs(t, err, appclient.ErrBusy)
			// With another holder, the heartbeats end as they do when the process is frozen or killed.
			_, err = c.DB.Transact(t.Context(), func(tx *client.Tx) error {
				return tx.Portable().(txn.Writer).Write(txn.Write{Keyspace: "shop", Key: tuple.MustPack(nil, 4, 1), Value: []byte("x"), ByTable: true})
			})
			require.NoError(t, err)
			began := time.Now()
			d.must(winner...)
			require.Less(t, time.Since(began), 10*time.Second)
		}}, loser...)
		require.ErrorIs(t, err, appclient.ErrOvertaken)
		_, err = c.DB.RegisterApp(t.Context(), "shop", d.module(loser...).Code)
		require.ErrorContains(t, err, "another module", "an activation that was already on its way")
		require.Empty(t, d.must(winner...).Steps)
	})
}

func TestDeployPrunesOnlyWithoutPendingWork(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d, prune := deployer{t, c.DB}, appclient.Options{Prune: true}
		less := []string{deploySchedule, "", deployIndex, "", `, "ticks"`, "", `"sold"`, "", "notes", "other"}
		d.must()
		counter := append([]byte(appfmt.Counters), tuple.MustPack("sold", 1)...)
		_, err := c.DB.Keyspace("shop").Put(t.Context(), counter, []byte("1"))
		require.NoError(t, err)
		require.NoError(t, d.do(`{"op": "call.later", "function": ":tick", "argument": {}, "delay": "10s"}`))
		require.NoError(t, d.do(`{"op": "queue.enqueue", "queue": "ticks", "payload": 1}`))
		require.Equal(t, []string{"queue ticks", "table notes", "counter sold"}, d.must(less...).Unused)
		_, err = d.try(prune, less...)
		require.ErrorContains(t, err, "the queue ticks has jobs")
		require.NoError(t, queueclient.Purge(t.Context(), c.DB, "shop", "ticks"))
		_, err = d.try(prune, less...)
		require.ErrorContains(t, err, "a waiting task calls shop:tick")
		shop := c.DB.Keyspace("shop")
		_, err = shop.CancelTasks(t.Context(), shop.All(), "shop:tick")
		require.NoError(t, err)
		_, err = d.try(prune, less...)
		require.NoError(t, err)
		require.Empty(t, d.must(less...).Unused)
		_, err = c.DB.Keyspace("shop").Get(t.Context(), counter)
		require.ErrorIs(t, err, client.ErrNotFound)
	})
}

func TestDeployReportsPausedTriggers(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		d.must()
		require.NoError(t, c.DB.Job("shop:tally").Pause(t.Context()))
		require.NoError(t, d.insert(1))
		require.Equal(t, []string{`trigger tally stays paused until "locus app resume shop"`}, d.must("notes", "other").Warnings)
		_, err := appclient.Resume(t.Context(), c.DB, "shop")
		require.NoError(t, err)
		require.Equal(t, 1, d.tallied())
		require.Empty(t, d.must("notes", "other").Steps)

		require.NoError(t, c.DB.Job("shop:tally").Pause(t.Context()))
		require.NoError(t, d.insert(2))
		require.NoError(t, d.do(`{"op": "table.delete", "table": ":seats", "key": [2]}`))
		unread := client.AtTimestamp(client.Timestamp(c.DB.Token()))
		c.Nodes[0].Crash() // the range forgets the changes that it has in memory
		require.NoError(t, c.Nodes[0].Restart(t.Context()))
		simnet.Of(t).Host(c.Nodes[0].Options.Data).SetFreeBytes(100 << 20)
		time.Sleep(10 * time.Second)
		for i := range byte(140) { // more than the smallest budget for unread changes, which is 64 MiB
			_, err = c.DB.Keyspace("default").Put(t.Context(), []byte{i}, make([]byte, 512<<10))
			require.NoError(t, err)
			time.Sleep(100 * time.Millisecond)
		}
		for id := 10; err == nil && id < 70; id++ {
			time.Sleep(15 * time.Second)
			require.NoError(t, d.insert(id))
			_, err = c.DB.Keyspace("shop").Get(t.Context(), []byte(appfmt.Deploys), unread)
		}
		require.ErrorAs(t, err, new(*client.TimestampUnavailableError))
		_, err = appclient.Resume(t.Context(), c.DB, "shop")
		require.NoError(t, err)
		for range 2 {
			require.Contains(t, fmt.Sprint(d.must().Warnings), "it has missed changes")
		}
	}, locustest.Configure(func(_ int, o *server.Options) { o.Retention, o.MinFreeBytes = time.Minute, 1<<20 }))
}

// The deploy waited only ten seconds for a trigger that it removed, so the trigger lost the rest of its changes.
func TestARemovedTriggerFirstHandlesItsChanges(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		d := deployer{t, c.DB}
		d.must()
		require.NoError(t, c.DB.Job("shop:tally").SetRate(t.Context(), 1))
		const rows = 40
		for id := range rows {
			require.NoError(t, d.insert(id))
		}
		d.must(deployTrigger, "")
		require.Equal(t, rows, d.tallied())
	})
}
