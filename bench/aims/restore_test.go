//go:build integration

package aims

import (
	"context"
	"flag"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/load"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/retry"
)

var restoredRecords = flag.Int("aims.records", 3_000_000, "how many records of 1,000 bytes BenchmarkRestore has")

// BenchmarkFollow puts records into 12 ranges, alone and beside "locus backup follow".
func BenchmarkFollow(b *testing.B) {
	db, c := start(b, 3, noLoadSplits)
	require.NoError(b, db.CreateKeyspace(b.Context(), "records", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 12}))
	ks := db.Keyspace("records")
	f := figures{}
	repository := filepath.Join(b.TempDir(), "backups")
	fastest := load.Defaults()
	fastest.Workload = "put"
	fastest.Clients = 256
	fastest.Duration = 15 * time.Second
	paced := fastest
	paced.Rate = 5000
	for b.Loop() {
		pacedAlone, fastestAlone := underLoad(b, ks, paced), underLoad(b, ks, fastest)
		runCommand(b, c, "backup", "follow", repository, "--init", "--once")
		follower := startCommand(b, c, "backup", "follow", repository)
		time.Sleep(10 * time.Second) // a new follower stands by at first
		var pacedBeside, fastestBeside load.Operations
		f.addTime("paced-age", greatestAge(b, db, func() { pacedBeside = underLoad(b, ks, paced) }))
		f.addTime("fastest-age", greatestAge(b, db, func() { fastestBeside = underLoad(b, ks, fastest) }))
		require.True(b, follower.Running(), follower.LastLogLine())
		follower.Kill()
		f.add("paced-beside/alone", pacedBeside.Rate/pacedAlone.Rate)
		f.add("paced-p99-beside/alone", float64(pacedBeside.P99/pacedAlone.P99))
		f.add("fastest-beside/alone", fastestBeside.Rate/fastestAlone.Rate)
		f.add("fastest-alone/s", fastestAlone.Rate)
	}
	f.report(b)
}

// greatestAge returns the greatest age of the newest restorable moment while work runs.
func greatestAge(b *testing.B, db *client.DB, work func()) (age time.Duration) {
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var poller sync.WaitGroup
	poller.Go(func() {
		for range retry.Pace(ctx, 100*time.Millisecond) {
			s, err := db.Status(b.Context())
			assert.NoError(b, err)
			for _, backup := range s.Backups {
				age = max(age, time.Since(backup.Restorable.Time()))
			}
		}
	})
	work()
	stop()
	poller.Wait()
	require.NotZero(b, age)
	return age
}

// BenchmarkRestore loads records into a new cluster, and then restores them to new clusters: from the changes of a continuous
// backup, and from a full backup. It reports the memory of each command.
func BenchmarkRestore(b *testing.B) {
	f, megabytes := figures{}, float64(*restoredRecords)/1000
	measure := func(name string, c *cluster.Cluster, args ...string) time.Duration {
		took := timed(func() { f.add(name+"-MB", float64(runCommand(b, c, args...))/1e6) })
		f.add(name+"-MB/s", megabytes/took.Seconds())
		return took
	}
	for b.Loop() {
		db, c := start(b, 3)
		ks, repository := newKeyspace(b, db, "records"), filepath.Join(b.TempDir(), "backups")
		runCommand(b, c, "backup", "follow", repository, "--init", "--once")
		loading := timed(func() { fill(b, ks, *restoredRecords, load.NewValues(1, 1000-len(key(0))).Next) })
		f.add("load-MB/s", megabytes/loading.Seconds())
		loaded := client.Timestamp(db.Token())
		measure("catch-up", c, "backup", "follow", repository, "--once")
		measure("full", c, "backup", "follow", repository, "--once", "--full-every", "1ms")
		require.NoError(b, c.Remove())
		for name, at := range map[string]string{"from-changes": loaded.String(), "from-full": "newest"} {
			db, c := start(b, 3)
			f.add("speed-"+name+"/load", float64(loading)/float64(measure(name, c, "restore", repository, "--at", at)))
			_, err := db.Keyspace("records").Get(b.Context(), key(*restoredRecords-1))
			require.NoError(b, err)
			require.NoError(b, c.Remove())
		}
	}
	f.report(b)
}

// startCommand starts a locus command against a cluster.
func startCommand(b *testing.B, c *cluster.Cluster, args ...string) *child.Process {
	args = append(args, "--addr", strings.Join(c.Addrs(), ","))
	p, err := child.Spec{Name: args[0], Path: locus(b), Args: args, Log: filepath.Join(c.Dir(), "commands.log")}.Silent()
	require.NoError(b, err)
	b.Cleanup(p.Kill)
	return p
}

// runCommand runs a locus command to its end, and returns the most anonymous memory that it was seen to use, in bytes.
func runCommand(b *testing.B, c *cluster.Cluster, args ...string) (memory int64) {
	p := startCommand(b, c, args...)
	for ; p.Running(); time.Sleep(20 * time.Millisecond) {
		u, _ := p.Usage() // zero if the process has just ended
		memory = max(memory, u.Anon)
	}
	require.NoError(b, p.Status(), p.LastLogLine())
	return memory
}
