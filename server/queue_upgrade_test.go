package server

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/backup"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/queue"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// A node before cluster version 21 discards a job that has no key for its payload. So no payload is inline while such a
// node may run, and no restore brings one to it.
func TestInlinePayloadsWaitForTheirVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, keys := t.Context(), queuefmt.KeysOf("mail")
		mail := queue.Ref{Keyspace: "queues", Name: "mail"}
		send := func(_ context.Context, tx txn.Tx, text string) (string, error) {
			return mail.EnqueueTx(tx, []byte(text))
		}
		functions, err := udf.NewRegistry(udf.Inline(udf.Procedure("send", send, udf.Keyspaces("queues"))))
		require.NoError(t, err)

		o := testOptions(t, t.TempDir())
		o.Functions, o.supports = functions, version.InlinePayloads-1
		stopNode(t, startNode(t, o))
		o.supports = version.InlinePayloads
		n := startNode(t, o)
		db := openClient(t, []*node{n})
		require.NoError(t, queue.Create(ctx, db, mail.Keyspace, mail.Name))
		q, err := queue.Open(ctx, db, mail.Keyspace, mail.Name, queue.Options{})
		require.NoError(t, err)
		defer q.Close()

		// enqueue adds a job by the built-in function and one by a procedure, and returns the number of keys for
		// payloads.
		enqueue := func(text string) (n int) {
			_, err := q.Enqueue(ctx, []byte(text))
			require.NoError(t, err)
			_, err = client.NewFunc[string, string]("send").Call(ctx, db.Keyspace("queues").Home([]byte(keys)), text)
			require.NoError(t, err)
			for key := range valuesOf(t, db.Keyspace("queues")) {
				if strings.HasPrefix(key, string(keys.Payloads())) {
					n++
				}
			}
			return n
		}
		require.Equal(t, 2, enqueue("before"))
		eventually(t, "the upgrade begins", func() bool { return db.FinishUpgrade(ctx) == nil })
		eventually(t, "the gate opens", func() bool { return n.gate.Refuse(version.InlinePayloads) == nil })
		require.Equal(t, 2, enqueue("after"))

		repository, err := backup.Open(t.TempDir(), backup.Options{})
		require.NoError(t, err)
		saved, err := backup.Create(ctx, db, repository, backup.CreateOptions{Keyspaces: []string{"queues"}, Init: true})
		require.NoError(t, err)
		early := openClient(t, startCluster(t, 1, func(o *Options) { o.supports = version.InlinePayloads - 1 }).nodes())
		_, err = backup.Restore(ctx, early, repository, saved.ID, backup.RestoreOptions{})
		require.ErrorContains(t, err, "the jobs of a queue need cluster version 21")

		_, err = backup.Restore(ctx, db, repository, saved.ID, backup.RestoreOptions{Replace: true})
		require.NoError(t, err)
		jobs, err := q.PollBatch(ctx, 10, time.Second)
		require.NoError(t, err)
		var texts []string
		for _, job := range jobs {
			texts = append(texts, string(job.Payload))
		}
		require.ElementsMatch(t, []string{"before", "before", "after", "after"}, texts)
	})
}
