//go:build integration

package aims

import (
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	workqueue "github.com/locuskv/locus/queue"
)

var passedJobs = flag.Int("aims.jobs", 1_000_000, "the jobs that pass through the queue of BenchmarkWorkers before its last measurement")

// BenchmarkWorkers measures how many jobs per second are claimed and acknowledged on three nodes: by one worker, by 16,
// and by 16 after many jobs have passed through the same queue.
func BenchmarkWorkers(b *testing.B) {
	const pumps, rounds = 512, 7
	db, _ := start(b, 3)
	require.NoError(b, workqueue.CreateKeyspace(b.Context(), db, "queues"))
	f, turn := figures{}, 0
	for b.Loop() {
		turn++
		q := openQueue(b, db, fmt.Sprint("queue-", turn))
		rate := func(workers, jobs int) float64 {
			repeat(b, pumps, jobs, q.produce)
			return float64(jobs) / timed(func() { repeat(b, workers, jobs, q.consume) }).Seconds()
		}
		var many []float64
		for range rounds {
			one, sixteen := rate(1, 500), rate(16, 5000)
			many = append(many, sixteen)
			f.add("1-worker-jobs/s", one)
			f.add("16-workers-jobs/s", sixteen)
			f.add("16/1", sixteen/one)
		}
		pumping := timed(func() { repeat(b, pumps, *passedJobs, q.produce, q.consume) })
		f.add("pumped-jobs/s", float64(*passedJobs)/pumping.Seconds())
		for range rounds {
			later := rate(16, 5000)
			f.add("16-later-jobs/s", later)
			f.add("later/16", later/quantile(many, 0.5))
		}
	}
	f.report(b)
}

type queueSteps struct{ produce, consume func() error }

func openQueue(b *testing.B, db *client.DB, name string) queueSteps {
	ctx, payload := b.Context(), make([]byte, 100)
	q, err := workqueue.Open(ctx, db, "queues", name, workqueue.Options{})
	require.NoError(b, err)
	b.Cleanup(q.Close)
	return queueSteps{
		produce: func() error {
			_, err := q.Enqueue(ctx, payload)
			return err
		},
		consume: func() error {
			job, err := q.Claim(ctx)
			if err != nil {
				return err
			}
			return job.Ack(ctx)
		},
	}
}

// repeat runs a sequence of steps n times in total, on several goroutines.
func repeat(b *testing.B, goroutines, n int, steps ...func() error) {
	var begun atomic.Int64
	var wg sync.WaitGroup
	for range goroutines {
		wg.Go(func() {
			for begun.Add(1) <= int64(n) {
				for _, step := range steps {
					if err := step(); err != nil {
						b.Error(err)
						return
					}
				}
			}
		})
	}
	wg.Wait()
	if b.Failed() {
		b.FailNow()
	}
}
