//go:build integration

package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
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
