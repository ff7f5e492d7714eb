package soak

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/base/retry"
)

var (
	sizeGB     = flag.Float64("size.gb", 0, "gigabytes of records that BenchmarkSize loads; 0 skips it")
	sizeDir    = flag.String("size.dir", "", "existing directory that keeps the data, logs and profiles for later runs")
	sizeBinary = flag.String("size.binary", "", "the locus binary; by default it is built")
	sizeFlags  = flag.String("size.flags", "--compression snappy --memory 2GiB --retention 30s", "flags of the node")
	sizePhases = flag.String("size.phases", "load,aggregate,gets,puts,restart,erase,aggregate", "phases in order; there is also evict")
)

const (
	sizeRequests = 200_000 // in a phase of gets or puts, at most
	sizeClients  = 16
)

// BenchmarkSize measures what a record costs on one node, for a comparison between sizes. It prints the figures of each
// phase, and checks all answers. A run continues from the data in -size.dir. If a phase that writes is interrupted, the
// next run must begin with that phase.
func BenchmarkSize(b *testing.B) {
	if *sizeGB == 0 {
		b.Skip("needs -size.gb")
	}
	s := startSizeRun(b)
	phases := map[string]sizePhase{
		"load":      {run: s.load, probed: true},
		"gets":      {run: s.gets},
		"puts":      {run: s.puts},
		"aggregate": {run: s.aggregate},
		"erase":     {run: s.erase, probed: true},
		"restart":   {run: s.start, prepare: s.node.Stop},
		"evict":     {run: s.start, prepare: s.evict},
	}
	for b.Loop() {
		for i, name := range strings.Split(*sizePhases, ",") {
			require.Contains(b, phases, name)
			require.NoError(b, s.measure(b.Context(), fmt.Sprint(i+1, "-", name), phases[name]), name)
		}
	}
	require.NoError(b, s.node.Stop(b.Context()))
}

type sizePhase struct {
	prepare func(context.Context) error // optional, and not measured
	run     func(context.Context) (records int64, err error)
	probed  bool // the second client runs beside it
}

type sizeRun struct {
	cluster   *cluster.Connected
	node      *cluster.Node
	second    *client.DB
	documents documents
	probe     *probe // times the requests of the current phase
	stateFile string
	// The records below Loaded were written. Those below Changed were then overwritten or deleted.
	state struct{ Loaded, Changed int64 }
}

func startSizeRun(b *testing.B) *sizeRun {
	ctx, dir := b.Context(), cmp.Or(*sizeDir, b.TempDir())
	c := clustertest.New(b, cluster.Options{Binary: *sizeBinary, Args: strings.Fields(*sizeFlags), In: dir, Data: dir}, *sizeDir != "")
	require.NoError(b, c.Start(ctx, 1))
	s := &sizeRun{cluster: &cluster.Connected{Cluster: c}, node: c.Nodes()[0], documents: newDocuments(), stateFile: filepath.Join(dir, "state.json")}
	require.NoError(b, s.cluster.Connect(ctx, time.Minute))
	var err error
	s.second, err = client.Open(ctx, client.Options{Addrs: c.Addrs()})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, errors.Join(s.second.Close(), s.cluster.DB.Close())) })

	if text, err := os.ReadFile(s.stateFile); !errors.Is(err, fs.ErrNotExist) {
		require.NoError(b, cmp.Or(err, json.Unmarshal(text, &s.state)))
		return s
	}
	for _, name := range []string{recordsKeyspace, probeKeyspace} {
		require.NoError(b, s.cluster.DB.CreateKeyspace(ctx, name, client.KeyspaceOptions{}))
	}
	require.NoError(b, s.save())
	return s
}

func (s *sizeRun) save() error {
	text, err := json.Marshal(s.state)
	if err != nil {
		return err
	}
	return os.WriteFile(s.stateFile, text, 0o600)
}

// revision returns the current revision of record n. Every tenth change is a deletion.
func (s *sizeRun) revision(n int64) (revision int64, exists bool) {
	if n >= s.state.Changed {
		return 0, true
	}
	return 1, n%10 != 0
}

// load writes the missing records, and waits for the compactions that they cause.
func (s *sizeRun) load(ctx context.Context) (_ int64, err error) {
	const step = 1e9 / recordBytes
	first, all := s.state.Loaded, int64(*sizeGB*step)
	for s.state.Loaded < all {
		w := s.cluster.DB.Keyspace(recordsKeyspace).BulkWriter(ctx, client.BulkOptions{})
		var value []byte
		for end := min(all, s.state.Loaded+step); s.state.Loaded < end && err == nil; s.state.Loaded++ {
			value = s.documents.value(value, s.state.Loaded, 0)
			err = w.Put(s.documents.key(s.state.Loaded), value)
		}
		if err := cmp.Or(w.Close(), err); err != nil {
			return 0, err
		}
		if err := s.save(); err != nil {
			return 0, err
		}
		u := s.usage()
		fmt.Printf("%s: %d records, CPU %s, %d MB written\n", time.Now().Format(time.TimeOnly), s.state.Loaded, u.CPU, u.written/1e6)
	}
	return s.state.Loaded - first, s.settle(ctx)
}

// settle waits until no compaction is due, and the node's table files have stayed the same for five seconds.
func (s *sizeRun) settle(ctx context.Context) error {
	var last string
	for range retry.Pace(ctx, 5*time.Second) {
		tables := strings.Join(s.files().tables, " ")
		metrics, err := s.node.Metrics(ctx)
		if err != nil || tables == last && metrics["locus_engine_compaction_debt"] < 1 {
			return err
		}
		last = tables
	}
	return ctx.Err()
}

// requests calls do with the numbers below count, from several clients.
func (s *sizeRun) requests(ctx context.Context, count int64, do func(i int64) error) error {
	var next atomic.Int64
	return parallel.Each(ctx, sizeClients, func(ctx context.Context, _ int) (err error) {
		for i := next.Add(1) - 1; i < count && err == nil; i = next.Add(1) - 1 {
			s.probe.timed(ctx, func() error { err = do(i); return err })
		}
		return err
	})
}

func (s *sizeRun) gets(ctx context.Context) (int64, error) {
	ks, count := s.cluster.DB.Keyspace(recordsKeyspace), min(sizeRequests, s.state.Loaded/10)
	return count, s.requests(ctx, count, func(int64) error {
		n := rand.Int64N(s.state.Loaded)
		item, err := ks.Get(ctx, s.documents.key(n))
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			return err
		}
		var want []byte
		if revision, exists := s.revision(n); exists {
			want = s.documents.value(nil, n, revision)
		}
		if !bytes.Equal(item.Value, want) {
			return fmt.Errorf("%w: record %d is %q, not %q", ErrWrongAnswer, n, item.Value, want)
		}
		return nil
	})
}

func (s *sizeRun) puts(ctx context.Context) (int64, error) {
	ks, first := s.cluster.DB.Keyspace(recordsKeyspace), s.state.Changed
	count := min(sizeRequests, (s.state.Loaded-first)/10)
	s.state.Changed += count
	err := s.requests(ctx, count, func(i int64) (err error) {
		n := first + i
		if revision, exists := s.revision(n); exists {
			_, err = ks.Put(ctx, s.documents.key(n), s.documents.value(nil, n, revision))
		} else {
			_, err = ks.Delete(ctx, s.documents.key(n))
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	return count, errors.Join(s.save(), s.settle(ctx))
}

func (s *sizeRun) aggregate(ctx context.Context) (int64, error) {
	var want totals
	for n := range s.state.Loaded {
		if revision, exists := s.revision(n); exists {
			want.add(1, n, revision)
		}
	}
	return want.count, want.check(ctx, s.cluster.DB, recordsKeyspace)
}

func (s *sizeRun) erase(ctx context.Context) (int64, error) {
	out, err := s.cluster.Command(ctx, "erase")
	fmt.Printf("%s", out)
	return s.state.Loaded, err
}

func (s *sizeRun) start(ctx context.Context) (int64, error) { return s.state.Loaded, s.node.Start(ctx) }

// evict stops the node, and drops its tables from the page cache.
func (s *sizeRun) evict(ctx context.Context) error {
	if err := s.node.Stop(ctx); err != nil {
		return err
	}
	for _, path := range s.files().tables {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		if err := errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()); err != nil {
			return err
		}
	}
	return nil
}
