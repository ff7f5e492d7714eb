//go:build integration

package cluster

import (
	"fmt"
	"io"
	"regexp"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/queue"
)

var sample = regexp.MustCompile(`(?m)^locus_(queue_.*|fell_quiet_total) (\S+)$`)

// scrape returns the sums of the samples of all nodes.
func scrape(t *testing.T, c *locustest.Cluster) map[string]float64 {
	sums := make(map[string]float64)
	for _, n := range c.Nodes {
		resp, err := simnet.HTTPClient(t).Get("http://" + n.HTTPAddr() + "/metrics")
		require.NoError(t, err)
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		for _, m := range sample.FindAllStringSubmatch(string(text), -1) {
			value, err := strconv.ParseFloat(m[2], 64)
			require.NoError(t, err)
			sums[m[1]] += value
		}
	}
	return sums
}

func TestQueuesAreReportedOnceWithoutWorkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Nodes(3)), t.Context()
		groups := client.GroupRule{Delimiter: '/', Depth: 1}
		require.NoError(t, c.DB.CreateKeyspace(ctx, "q", client.KeyspaceOptions{Group: groups, Partition: client.PartitionHash, SplitInto: 2}))
		q, err := queue.Open(ctx, c.DB, "q", "mail", queue.Options{MaxDeliveries: 1})
		require.NoError(t, err)
		defer q.Close()
		_, err = c.DB.Transact(ctx, func(tx *client.Tx) (err error) {
			for i := 0; i < 667 && err == nil; i++ {
				_, err = q.EnqueueTx(tx.Portable(), nil)
			}
			return err
		})
		require.NoError(t, err)
		// The reads of the set-up can keep the system range awake for 12 s (rule D11), and it quiesces some seconds later.
		const settle = 20 * time.Second
		_, err = q.Enqueue(ctx, nil, queue.Delay(settle+5*time.Second))
		require.NoError(t, err)
		const ready, labels = `queue_jobs{keyspace="q",queue="mail",state="ready"}`, `{keyspace="q",queue="mail"}`

		time.Sleep(settle)
		before := scrape(t, c)
		require.Equal(t, 667.0, before[ready])
		time.Sleep(10 * time.Second)
		after := scrape(t, c)
		require.Equal(t, 668.0, after[ready], "a job has become due without a write")
		require.InDelta(t, 30, after["queue_oldest_ready_seconds"+labels], 1)
		require.Equal(t, before["fell_quiet_total"], after["fell_quiet_total"], "a scrape has woken a range")

		job, err := q.TryClaim(ctx)
		require.NoError(t, err)
		require.NoError(t, job.Release(ctx, 0, "no such address"))
		after = scrape(t, c)
		require.Equal(t, 667.0, after[ready])
		require.Equal(t, 1.0, after["queue_dead_letters"+labels])
		require.InDelta(t, 30, after["queue_oldest_ready_seconds"+labels], 1, "the claim has moved the jobs")

		require.NoError(t, c.DB.DropKeyspace(ctx, "q"))
		time.Sleep(3 * time.Second)
		require.NotContains(t, scrape(t, c), ready)
	})
}

func TestSeriesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t), t.Context()
		require.NoError(t, queue.CreateKeyspace(ctx, c.DB, "q"))
		for i := range 130 {
			q, err := queue.Open(ctx, c.DB, "q", fmt.Sprintf("\xff%03d", i), queue.Options{MaxDeliveries: 1})
			require.NoError(t, err)
			defer q.Close()
			_, err = q.Enqueue(ctx, nil)
			require.NoError(t, err)
			if i == 129 {
				job, err := q.TryClaim(ctx)
				require.NoError(t, err)
				require.NoError(t, job.Release(ctx, 0, ""))
			}
		}
		got := scrape(t, c)
		require.Len(t, got, 101*5+1)
		require.Equal(t, 30.0, got[`queue_jobs{keyspace="",queue="",state="ready"}`])
		require.Equal(t, 1.0, got[`queue_dead_letters{keyspace="q",queue="\\xff129"}`])
	})
}
