//go:build integration

package apps

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/admin/queueclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
)

const queueApp = `{"queues": ["mail"], "tables": [{"name": "orders", "key": ["tenant:string"], "partition": "tenant"}],
	"functions": [{"name": "do"}, {"name": "buy", "partition": "tenant:string"}]}`

func queueOpen(t *testing.T, db *client.DB, keyspace, name string) *queue.Queue {
	q, err := queue.Open(t.Context(), db, keyspace, name, queue.Options{MaxDeliveries: 1})
	require.NoError(t, err)
	t.Cleanup(q.Close)
	return q
}

func queueFill(t *testing.T, db *client.DB, q *queue.Queue, n int, opts ...queue.EnqueueOption) error {
	_, err := db.Transact(t.Context(), func(tx *client.Tx) (err error) {
		for i := 0; i < n && err == nil; i++ {
			_, err = q.Ref().EnqueueTx(tx.Portable(), []byte(strings.Repeat("x", i%3)), opts...)
		}
		return err
	})
	return err
}

// queueDrain acknowledges all jobs in batches, and returns their payloads.
func queueDrain(t *testing.T, q *queue.Queue) (payloads []string) {
	var receipts []string
	for {
		jobs, err := q.PollBatch(t.Context(), 100, 2*time.Second)
		if err == queue.ErrNoJob {
			break
		}
		require.NoError(t, err)
		for _, job := range jobs {
			payloads, receipts = append(payloads, string(job.Payload)), append(receipts, job.Text())
		}
	}
	ended, err := q.AckBatch(t.Context(), receipts)
	require.NoError(t, err)
	require.Empty(t, ended)
	return payloads
}

func queueRecords(t *testing.T, db *client.DB, q *queue.Queue) (names []string) {
	ks := db.Keyspace(q.Ref().Keyspace)
	keys, err := inventory.QueueKeys(t.Context(), ks, q.Ref().Name)
	require.NoError(t, err)
	for item, err := range ks.Scan(t.Context(), ks.Prefix([]byte(keys))) {
		require.NoError(t, err)
		names = append(names, string(item.Key[len(keys):]))
	}
	return names
}

func TestQueuesArePausedPurgedAndDropped(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx, db := t.Context(), c.DB
		deploy(t, db, "shop", queueApp)
		for _, keyspace := range []string{"shop", "queues"} {
			require.NoError(t, queue.Create(ctx, db, keyspace, "a/b"))
			q := queueOpen(t, db, keyspace, "a/b")
			require.NoError(t, queueclient.SetPaused(ctx, db, keyspace, "a/b", true))
			require.Empty(t, queueDrain(t, q))
			require.NoError(t, queueFill(t, db, q, 600)) // so many end the watch
			require.Empty(t, queueDrain(t, q))
			list, _, err := inventory.Queues(ctx, db, inventory.Filter{Keyspace: keyspace})
			require.NoError(t, err)
			require.Equal(t, []any{"a/b", 600, true}, []any{list[0].Name, list[0].Ready, list[0].Paused})
			time.AfterFunc(time.Second, func() { _ = queueclient.SetPaused(ctx, db, keyspace, "a/b", false) })
			require.Len(t, queueDrain(t, q), 600, "a waiting worker is woken")

			require.NoError(t, queueFill(t, db, q, 10, queue.Delay(time.Hour)))
			require.NoError(t, queueFill(t, db, q, 600))
			held, err := q.PollBatch(ctx, 2, 0)
			require.NoError(t, err)
			require.NoError(t, held[0].Release(ctx, 0, "dead"))
			require.NoError(t, queue.Purge(ctx, db, keyspace, "a/b"))
			require.ErrorIs(t, held[1].Return(ctx), queue.ErrNotOwner)
			require.Equal(t, []string{"in", "opened", "state"}, queueRecords(t, db, q))

			require.NoError(t, queueFill(t, db, q, 300))
			ks := db.Keyspace(keyspace)
			keys, _ := inventory.QueueKeys(ctx, ks, "a/b")
			require.NoError(t, queueCall(t, ks, string(keys), queuefmt.Drop)) // a drop that ends after its first step
			for range 2 {
				_, err = q.TryClaim(ctx)
				require.ErrorIs(t, err, queue.ErrNoQueue)
				_, err = q.Enqueue(ctx, nil)
				require.ErrorIs(t, err, queue.ErrNoQueue)
				require.ErrorContains(t, queueFill(t, db, q, 1), "was dropped")
				_ = queue.Drop(ctx, db, keyspace, "a/b")
				require.Subset(t, []string{"state"}, queueRecords(t, db, q))
			}
			require.ErrorIs(t, queue.Drop(ctx, db, keyspace, "typo"), queue.ErrNoQueue)
			require.NoError(t, queue.Create(ctx, db, keyspace, "a/b"))
			require.NoError(t, queueFill(t, db, q, 3))
			require.ElementsMatch(t, []string{"", "x", "xx"}, queueDrain(t, q))
		}
	})
}

func queueCall(t *testing.T, ks *client.Keyspace, key string, op queuefmt.Op) error {
	request := queuefmt.Encode(queuefmt.Request{Op: op}, nil)
	_, err := client.NewFunc[[]byte, []byte](queuefmt.Function, client.Raw).Call(t.Context(), ks.Group([]byte(key)), request)
	return err
}

func TestQueueOfAnAppsFunctions(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		ctx, db := t.Context(), c.DB
		deploy(t, db, "shop", queueApp)
		enqueue := func(function, name string, n int) error {
			_, err := call(t, db, function, fmt.Sprintf(`{"tenant": "acme", "ops": [{"op":"queue.enqueue","keyspace":"","queue":%q,"payload":"%d"}]}`, name, n))
			return err
		}
		q := queueOpen(t, db, "shop", "mail")
		for _, function := range []string{"shop:do", "shop:buy"} {
			require.ErrorContains(t, enqueue(function, "mial", 0), "declares no queue")
			var want []string
			for n := range 20 {
				require.NoError(t, enqueue(function, "mail", n))
				want = append(want, strconv.Itoa(n))
			}
			require.ElementsMatch(t, want, queueDrain(t, q))
		}
		resp, err := simnet.HTTPClient(t).Get("http://" + c.Nodes[0].HTTPAddr() + "/metrics")
		require.NoError(t, err)
		defer resp.Body.Close()
		metrics, _ := io.ReadAll(resp.Body)
		require.Contains(t, string(metrics), `locus_queue_dead_letters{keyspace="shop",queue="mail"} 0`)
		require.ErrorContains(t, queueCall(t, db.Keyspace("shop"), appfmt.Definitions, queuefmt.Enqueue), "protected")

		require.ErrorContains(t, queue.Drop(ctx, db, "shop", "mail"), "--prune")
		require.NoError(t, queueclient.Drop(ctx, db, "shop", "mail"))
		require.NoError(t, enqueue("shop:do", "mail", 0))
		require.NoError(t, enqueue("shop:buy", "mail", 0))
		time.Sleep(time.Second)
		_, err = queue.Open(ctx, db, "shop", "mail", queue.Options{})
		require.ErrorIs(t, err, queue.ErrNoQueue)
		list, _, err := inventory.Queues(ctx, db, inventory.Filter{})
		require.NoError(t, err)
		require.Empty(t, list)
		require.NoError(t, queue.Create(ctx, db, "shop", "mail"))
		require.Equal(t, []string{"opened"}, queueRecords(t, db, q))
	})
}

func TestQueueNeedsOnlyGrantsOnItsPrefix(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		deploy(t, c.DB, "shop", queueApp)
		require.NoError(t, queue.Create(t.Context(), c.DB, "shop", "other"))
		prefix := []byte(queuefmt.KeysInApp("mail"))
		db := c.User(t, "worker", client.Grant{Permission: client.PermissionRead, Keyspace: "shop", Prefix: prefix},
			client.Grant{Permission: client.PermissionWrite, Keyspace: "shop", Prefix: prefix})
		q := queueOpen(t, db, "shop", "mail")
		require.NoError(t, queueFill(t, db, q, 2))
		job, err := q.Claim(t.Context())
		require.NoError(t, err)
		ack := fmt.Appendf(nil, `[{"op":"queue.ack","keyspace":"shop","queue":"mail","receipt":%q}]`, job.Text())
		_, err = client.NewFunc[[]byte, []byte]("locus.do", client.Raw).Call(t.Context(), db.Keyspace("shop").Home(prefix), ack)
		require.NoError(t, err)
		require.Len(t, queueDrain(t, q), 1)
		list, _, err := inventory.Queues(t.Context(), db, inventory.Filter{})
		require.NoError(t, err)
		require.Len(t, list, 1)
		for _, key := range []string{appfmt.Reserved, appfmt.Queues + "mail", string(queuefmt.KeysInApp("other"))} {
			require.ErrorAs(t, queueCall(t, db.Keyspace("shop"), key, queuefmt.Purge), new(*client.DeniedError))
		}
	}, locustest.Permissions())
}

// A job costs one key, whether a function at the queue's home writes it, or a message from a partition.
func TestSmallJobsOfAnAppHaveOneKey(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		deploy(t, c.DB, "shop", queueApp)
		q := queueOpen(t, c.DB, "shop", "mail")
		for _, function := range []string{"shop:do", "shop:buy"} {
			_, err := call(t, c.DB, function, runtimeOps(runtimeEnqueue))
			require.NoError(t, err)
		}
		time.Sleep(3 * time.Second) // for the message

		records := strings.Join(queueRecords(t, c.DB, q), " ")
		require.Regexp(t, `^in in/\w+ list/\w+ opened state$`, records)
		require.Equal(t, []string{"hello", "hello"}, queueDrain(t, q))
	})
}
