//go:build integration

package apps

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/tuple"
)

const lossApp = `{"queues":["mail"],"tables":[{"name":"seats","key":["id:integer"],"indexes":[%s]}],
	"functions":[{"name":"do"},{"name":"post"},{"name":"release"},{"name":"tally","trigger":"seats"},
		{"name":"nightly","schedule":"0 3 * * *"}]}`

func lossModule(release int, indexes string) appclient.Module {
	return module(fmt.Sprintf(lossApp, indexes), fmt.Sprint("release=!7release ", release),
		`post=[{"op":"queue.enqueue","queue":"mail","payload":1}]`)
}

// lossDeploy deploys the first release, with some seats.
func lossDeploy(t *testing.T, db *client.DB, seats int) {
	_, err := appclient.Deploy(t.Context(), db, "shop", lossModule(0, ""), appclient.Options{})
	require.NoError(t, err)
	var inserts []string
	for id := range seats {
		inserts = append(inserts, runtimeInsert(":seats", "", id))
	}
	runtimeCall(t, db, "shop:do", inserts...)
}

// Each node crashes in each step of a deploy that builds an index, and moves a trigger and a schedule to new code.
func TestADeploySurvivesTheLossOfANode(t *testing.T) {
	for node := range 3 {
		for step := range 5 {
			t.Run(fmt.Sprintf("node %d in step %d", node, step), func(t *testing.T) {
				inCluster(t, func(t *testing.T, c *locustest.Cluster) {
					lossDeploy(t, c.DB, 20)
					for _, n := range c.Nodes {
						n.SetSyncDelay(2 * time.Millisecond)
					}
					crashed, steps := make(chan struct{}), 0
					onStep := func(string) {
						if steps == step {
							time.AfterFunc(20*time.Millisecond, func() {
								c.Nodes[node].Crash()
								close(crashed)
							})
						}
						steps++
					}

					began := time.Now()
					onStep("the first plan")
					next := lossModule(1, `{"name":"code","fields":["code:string"]}`)
					_, err := appclient.Deploy(t.Context(), c.DB, "shop", next, appclient.Options{OnStep: onStep})
					require.NoError(t, err)
					require.Less(t, time.Since(began), 20*time.Second)
					require.Greater(t, steps, step)
					<-crashed
					_, err = call(t, c.DB, "shop:release", "{}")
					require.ErrorContains(t, err, "release 1")
				}, locustest.Nodes(3))
			})
		}
	}
}

const missedSeats = 200

// missPause cuts off the node that works on a job, so that it misses the job's pause. The node gets the range back while
// its grant is still valid. posted counts the calls of the job, of which there were atPause.
func missPause(t *testing.T, c *locustest.Cluster) (job *client.Job, posted func() int, atPause int) {
	ctx := t.Context()
	lossDeploy(t, c.DB, missedSeats)
	ks := c.DB.Keyspace("shop")
	rows := ks.Prefix(tuple.MustPack(nil, "seats"))
	job, err := client.NewFunc[any, any]("shop:post").Apply(ctx, rows, nil, client.JobRate(6))
	require.NoError(t, err)
	posted = func() int {
		app, err := appclient.Describe(ctx, c.DB, "shop")
		require.NoError(t, err)
		return app.Queues[0].Ready
	}
	time.Sleep(2 * time.Second)

	ranges, err := ks.Ranges(ctx)
	require.NoError(t, err)
	data := ranges[0]
	c.Partition(c.Nodes[data.Leaseholder-1])
	time.Sleep(6 * time.Second)
	atFailover := posted()
	time.Sleep(2 * time.Second)
	require.Greater(t, posted(), atFailover, "the job goes on without the node")

	began := time.Now()
	require.NoError(t, job.Pause(ctx))
	require.Less(t, time.Since(began), 5*time.Second)
	atPause = posted()
	c.Heal()
	require.Eventually(t, func() bool {
		return c.DB.TransferRange(ctx, data.ID, data.Leaseholder) == nil
	}, 8*time.Second, 100*time.Millisecond)
	return job, posted, atPause
}

func TestJ8ANodeThatMissedAPauseTakesNoStep(t *testing.T) {
	inCluster(t, func(t *testing.T, c *locustest.Cluster) {
		job, posted, atPause := missPause(t, c)
		time.Sleep(10 * time.Second)
		require.Equal(t, atPause, posted())

		require.NoError(t, job.Resume(t.Context()))
		require.NoError(t, job.Wait(t.Context()))
		require.Equal(t, missedSeats, posted())
	}, locustest.Nodes(3))
}

// A pause that takes back a resume before the coordinator has acted on it waits for no node. The node that missed the
// first pause must therefore not act on the resume either.
func TestJ8AResumeThatIsTakenBackAllowsNoStep(t *testing.T) {
	for _, delay := range []int{45, 50, 55, 60, 65, 70} {
		t.Run(fmt.Sprint(delay), func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *locustest.Cluster) {
				job, posted, _ := missPause(t, c)
				time.Sleep(time.Second)
				for _, n := range c.Nodes {
					n.SetSyncDelay(40 * time.Millisecond)
				}

				brief, cancel := context.WithCancel(t.Context())
				time.AfterFunc(time.Duration(delay)*time.Millisecond, cancel)
				require.Error(t, job.Resume(brief))
				require.NoError(t, job.Pause(t.Context()))
				time.Sleep(300 * time.Millisecond)
				atPause := posted()
				time.Sleep(6 * time.Second)

				status, err := job.Status(t.Context())
				require.NoError(t, err)
				if status.State == client.JobPaused { // otherwise the abandoned resume has arrived after the pause
					require.Equal(t, atPause, posted())
				}
			}, locustest.Nodes(3))
		})
	}
}
