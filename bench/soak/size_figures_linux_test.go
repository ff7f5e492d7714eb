package soak

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/locuskv/locus/internal/base/child"
	"github.com/locuskv/locus/internal/base/retry"
)

// measure runs a phase of BenchmarkSize and prints its figures.
func (s *sizeRun) measure(ctx context.Context, name string, p sizePhase) error {
	if p.prepare != nil {
		if err := p.prepare(ctx); err != nil {
			return err
		}
	}
	s.probe = newProbe(s.second.Keyspace(probeKeyspace))
	disk := s.files().bytes
	before := s.usage()
	begun := time.Now()
	d := &dumper{cluster: s.cluster.Cluster, begun: begun}
	background, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	if p.probed {
		wg.Go(func() { s.probe.run(background) })
	}
	wg.Go(func() { d.run(background, s.probe.slow) })
	wg.Go(func() { s.profile(background, name) })
	var peakMemory, peakDisk int64
	wg.Go(func() {
		for range retry.Pace(background, time.Second) {
			peakMemory, peakDisk = max(peakMemory, s.usage().Anon), max(peakDisk, s.files().bytes)
		}
	})
	records, err := p.run(ctx)
	took := time.Since(begun)
	after := s.usage()
	files := s.files()
	stop()
	wg.Wait()

	each := func(total int64) float64 { return float64(total) / float64(max(1, records)) }
	fmt.Printf("%s: %d records in %.2f s, at a load average of %s\n", name, records, took.Seconds(), child.LoadAverage())
	fmt.Printf("  for a record: %.3f µs of CPU, %.0f bytes read, %.0f written (%.0f by the whole device)\n",
		each((after.CPU - before.CPU).Microseconds()), each(after.read-before.read), each(after.written-before.written), each(after.device-before.device))
	fmt.Printf("  peak RssAnon %d MB; directory %d MB before, %d at its peak, %d after; %d tables of %d MB\n",
		max(peakMemory, after.Anon)/1e6, disk/1e6, max(peakDisk, files.bytes)/1e6, files.bytes/1e6, len(files.tables), files.tableBytes/1e6)
	if l := latencyOf(s.probe.take()); l.Requests > 0 {
		fmt.Printf("  latency in ms: %+v; goroutine dumps: %v\n", l, d.files)
	}
	_, failure := s.probe.failures()
	return cmp.Or(err, failure)
}

// profile saves a short CPU profile at intervals. It leaves out those that the node does not complete within the phase.
func (s *sizeRun) profile(ctx context.Context, name string) {
	for n := range retry.Pace(ctx, 10*time.Second) {
		if text, err := s.node.CPUProfile(ctx, 2); err == nil {
			if err := os.WriteFile(filepath.Join(s.cluster.Dir(), fmt.Sprintf("%s-%03d.pprof", name, n)), text, 0o600); err != nil {
				fmt.Println(err)
			}
		}
	}
}

type nodeUsage struct {
	child.Usage
	read, written, device int64 // bytes
}

// usage returns the counters of the node's process, which are zero while it does not run.
func (s *sizeRun) usage() (u nodeUsage) {
	u.device = deviceWritten(s.node.Dir())
	for _, pid := range s.cluster.PIDs() {
		u.Usage, _ = child.UsageOf(pid)
		u.written, _ = bytesWritten(pid)
		if n, err := child.Counters(fmt.Sprintf("/proc/%d/io", pid), "read_bytes"); err == nil {
			u.read = n[0]
		}
	}
	return u
}

type nodeFiles struct {
	tables            []string // paths
	bytes, tableBytes int64    // allocated on disk
}

// files lists the node's directory, without the files that are deleted meanwhile.
func (s *sizeRun) files() (f nodeFiles) {
	_ = filepath.WalkDir(s.node.Dir(), func(path string, _ fs.DirEntry, _ error) error {
		var stat unix.Stat_t
		if unix.Stat(path, &stat) == nil {
			f.bytes += stat.Blocks * 512
			if filepath.Ext(path) == ".sst" {
				f.tables, f.tableBytes = append(f.tables, path), f.tableBytes+stat.Blocks*512
			}
		}
		return nil
	})
	return f
}
