//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/udf"
)

// A job that waits with unread changes keeps the history of the whole store, so deleting data frees no space. Jobs that
// add no data therefore go on (rule A9), and the commands name the others.
func TestJobsOnAFullDisk(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		const minFree = 1 << 40
		triggers := map[string]func(tx udf.Tx, key []byte) error{
			"looks":   func(udf.Tx, []byte) error { return nil },
			"deletes": func(tx udf.Tx, key []byte) error { return tx.Delete(append(key, "/copy"...)) },
			"puts":    func(tx udf.Tx, key []byte) error { return tx.Put(append(key, "/gone"...), nil) },
			"fails":   func(udf.Tx, []byte) error { return errors.New("a dead task takes room") },
		}
		var functions []udf.Function
		for name, run := range triggers {
			functions = append(functions, udf.ReadWrite(name, func(_ context.Context, tx udf.Tx, c udf.Change) (bool, error) {
				return true, run(tx, c.Key)
			}))
		}
		var host *simnet.Host
		c := locustest.New(t, locustest.Functions(functions...), locustest.Configure(func(_ int, o *server.Options) {
			o.MinFreeBytes, host = minFree, simnet.Of(t).Host(o.Data)
			host.SetFreeBytes(2 * minFree)
		}))
		ctx := t.Context()
		db := c.DB
		env := map[string]string{"LOCUS_ADDR": c.Addrs()[0]}
		require.NoError(t, db.CreateKeyspace(ctx, "logs", client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '/', Depth: 1}}))
		require.NoError(t, db.CreateKeyspace(ctx, "totals", client.KeyspaceOptions{}))
		logs := db.Keyspace("logs")
		locusWith(t, "a/1\t1\na/1/copy\t1\n", env, "put", "-k", "logs", "-").is(t, "")
		locus(t, env, "put", "k", "1").is(t, "")
		for name := range triggers {
			_, err := db.CreateTrigger(ctx, name, client.Trigger{On: logs.Span([]byte("a/1"), []byte("a/1/")), Run: name})
			require.NoError(t, err)
		}
		window := client.Window{On: logs.All(), Query: client.Query{Aggregates: []string{"count()"}}, Size: time.Second, Into: db.Keyspace("totals")}
		_, err := db.CreateWindow(ctx, "window", window)
		require.NoError(t, err)

		host.SetFreeBytes(1)
		time.Sleep(10 * time.Second)
		locus(t, env, "delete", "-k", "logs", "a/1").is(t, "")
		window.On, window.Existing = db.Keyspace("default").All(), true
		require.NoError(t, db.CreateKeyspace(ctx, "counts", client.KeyspaceOptions{}))
		window.Into = db.Keyspace("counts")
		_, err = db.CreateWindow(ctx, "window-of-puts", window)
		require.NoError(t, err)
		expire := locus(t, env, "expire", "--ttl", "1h", "--prefix", "k", "--force", "--job", "expire", "--timeout", "10")
		assert.Equal(t, 1, strings.Count(expire.err, "job expire waits: the disk of store s1 is nearly full"), expire.err)

		behind := func() (ids []string) {
			jobs, err := db.Jobs(ctx)
			require.NoError(t, err)
			for _, j := range jobs {
				if j.Lag > 0 {
					ids = append(ids, j.ID)
				}
			}
			return ids
		}
		assert.Equal(t, []string{"fails", "puts", "window-of-puts"}, behind())
		assert.Empty(t, locus(t, env, "scan", "-k", "logs").out)
		assert.Contains(t, locus(t, env, "status").out, "in any keyspace: fails, puts, window-of-puts; ")

		host.SetFreeBytes(2 * minFree)
		time.Sleep(15 * time.Second)
		require.Empty(t, behind())
		locus(t, env, "scan", "-k", "logs").is(t, "a/1/gone\t\n")
		require.NotContains(t, locus(t, env, "status").out, "jobs")
	})
}

func TestAMigrationSaysThatItWaitsForDiskSpace(t *testing.T) {
	const tables = `"tables": [{"name": "seats", "key": ["id:integer"]}], "queues": ["mail"]`
	const migrating = `{` + tables + `, "functions": [{"name": "fill"}], "migrations": [{"name": "fill", "table": "seats"}]}`
	dir := t.TempDir()
	save(t, dir, "1.wasm", string(appguest.Module(`{`+tables+`, "functions": [{"name": "do"}]}`)))
	save(t, dir, "2.wasm", string(appguest.Module(migrating, `fill=[{"op": "nothing"}]`)))
	save(t, dir, "3.wasm", string(appguest.Module(migrating, `fill=[{"op": "queue.enqueue", "queue": "mail", "payload": 1}]`)))
	inFakeTime(t, func(t *testing.T) {
		const minFree = 1 << 40
		var host *simnet.Host
		c := locustest.New(t, locustest.Configure(func(_ int, o *server.Options) {
			o.MinFreeBytes, host = minFree, simnet.Of(t).Host(o.Data)
			host.SetFreeBytes(2 * minFree)
		}))
		env := map[string]string{"LOCUS_ADDR": c.Addrs()[0]}
		deploy := func(file string) answer { return locus(t, env, "deploy", "--app", "shop", filepath.Join(dir, file)) }
		require.Zero(t, deploy("1.wasm").code)
		for id := range 200 {
			succeeds(t, env, fmt.Sprintf(`table put shop:seats {"id":%d}`, id))
		}

		// The migration fails at first, so that its job can be slowed down.
		require.Contains(t, deploy("2.wasm").err, "it is paused")
		jobs, err := c.DB.Jobs(t.Context())
		require.NoError(t, err)
		require.NoError(t, c.DB.Job(jobs[0].ID).SetRate(t.Context(), 10))
		deployed := make(chan answer, 1)
		go func() { deployed <- deploy("3.wasm") }()

		time.Sleep(5 * time.Second)
		host.SetFreeBytes(1)
		time.Sleep(25*time.Second + time.Second/3)
		assert.Regexp(t, `fill +seats +waiting .* the disk of store s1 is nearly full`, succeeds(t, env, "app show shop").out)
		host.SetFreeBytes(2 * minFree)

		progress := (<-deployed).err
		assert.Equal(t, 1, strings.Count(progress, "fill waits: the disk of store s1 is nearly full"), progress)
		assert.Regexp(t, `fill +seats +done`, succeeds(t, env, "app show shop").out)
	})
}
