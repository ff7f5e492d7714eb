//go:build integration

package aims

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
)

const counters = 200_000

func zero() []byte { return []byte("0") }

// addOne adds 1 to all counters by a job.
func addOne(b *testing.B, ks *client.Keyspace) {
	job, err := client.NewFunc[int64, int64]("counter").Apply(b.Context(), ks.All(), 1)
	require.NoError(b, err)
	require.NoError(b, job.Wait(b.Context()))
}

// BenchmarkJob changes 200,000 records of idle ranges by a job, and by a BulkWriter.
func BenchmarkJob(b *testing.B) {
	for _, ranges := range []int{1, 6} {
		b.Run(fmt.Sprint("ranges=", ranges), func(b *testing.B) {
			var splits [][]byte
			for i := 1; i < ranges; i++ {
				splits = append(splits, key(i*counters/ranges))
			}
			db, _ := start(b, 3)
			f, turn := figures{}, 0
			for b.Loop() {
				turn++
				ks := newKeyspace(b, db, fmt.Sprint("counters-", turn), splits...)
				fill(b, ks, counters, zero)
				bulk := timed(func() { fill(b, ks, counters, zero) })
				job := timed(func() { addOne(b, ks) })
				f.addTime("bulk", bulk)
				f.addTime("job", job)
				f.add("speed-job/bulk", float64(bulk)/float64(job))
			}
			f.report(b)
		})
	}
}

// BenchmarkPutsBesideJob puts records into the range in which a job works.
func BenchmarkPutsBesideJob(b *testing.B) {
	db, _ := start(b, 3)
	ks, f := newKeyspace(b, db, "counters"), figures{}
	fill(b, ks, counters, zero)
	for b.Loop() {
		f.addTime("job", beside(b, f, ks, counters, zero(), func() { addOne(b, ks) }))
	}
	f.report(b)
}

// BenchmarkBackup saves a million records of 148 bytes in a directory by "locus backup create", alone and beside puts.
func BenchmarkBackup(b *testing.B) {
	const records, valueBytes = 1_000_000, 128
	db, c := start(b, 3)
	ks, values := newKeyspace(b, db, "records", key(records/3), key(2*records/3)), load.NewValues(1, valueBytes)
	fill(b, ks, records, values.Next)
	megabytes := float64(records*(len(key(0))+valueBytes)) / 1e6
	saver := func(b *testing.B, niceness string, flags ...string) func() {
		return func() {
			args := []string{"-n", niceness, locus(b), "backup", "create", filepath.Join(b.TempDir(), "backups"), "--init", "--addr", c.Addrs()[0]}
			out, err := exec.CommandContext(b.Context(), "nice", append(args, flags...)...).CombinedOutput()
			require.NoError(b, err, "%s", out)
		}
	}
	b.Run("alone", func(b *testing.B) {
		f := figures{}
		for b.Loop() {
			f.add("MB/s", megabytes/timed(saver(b, "0")).Seconds())
		}
		f.report(b)
	})
	for _, flags := range [][]string{nil, {"--rate=20"}} {
		b.Run(fmt.Sprint("nice", flags), func(b *testing.B) {
			f := figures{}
			for b.Loop() {
				f.add("MB/s", megabytes/beside(b, f, ks, records, values.Next(), saver(b, "19", flags...)).Seconds())
			}
			f.report(b)
		})
	}
}

// beside measures the 99th percentile of puts alone and while work runs, and returns how long that took.
func beside(b *testing.B, f figures, ks *client.Keyspace, keys int, value []byte, work func()) (took time.Duration) {
	alone := putsDuring(b, ks, keys, value, func() { time.Sleep(4 * time.Second) })
	together := putsDuring(b, ks, keys, value, func() { took = timed(work) })
	f.addTime("p99-alone", alone)
	f.addTime("p99-beside", together)
	f.add("p99-beside/alone", float64(together)/float64(alone))
	return took
}

// putsDuring begins 1,000 puts of random keys a second while work runs, and returns the 99th percentile of their
// latency.
func putsDuring(b *testing.B, ks *client.Keyspace, keys int, value []byte, work func()) time.Duration {
	return quantile(latenciesDuring(b, time.Millisecond, work, func() error {
		_, err := ks.Put(b.Context(), key(rand.IntN(keys)), value)
		return err
	}), 0.99)
}

// latenciesDuring begins an operation at each interval while work runs, and returns how long they took. An operation does
// not wait for those before it, so a pause counts for all that fall into it.
func latenciesDuring(b *testing.B, interval time.Duration, work func(), operation func() error) []time.Duration {
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var (
		all   sync.WaitGroup
		mu    sync.Mutex
		times []time.Duration
	)
	one := func() {
		began := time.Now()
		if err := operation(); err != nil {
			b.Error(err)
		}
		mu.Lock()
		defer mu.Unlock()
		times = append(times, time.Since(began))
	}
	all.Go(func() {
		for next := time.Now(); ctx.Err() == nil; next = next.Add(interval) {
			time.Sleep(time.Until(next))
			all.Go(one)
		}
	})
	work()
	stop()
	all.Wait()
	return times
}
