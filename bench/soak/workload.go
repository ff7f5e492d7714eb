package soak

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
)

// The phases that the summary treats specially.
const (
	phaseLoad    = "load"
	phaseExpire  = "expire"
	phaseRestart = "restart"
)

// repeatedQueries is how often a query is run again, on the results that the nodes have cached.
const repeatedQueries = 5

type phase struct {
	name string
	run  func(context.Context) error
}

// workload is the first client. Only acknowledged may be called while a phase runs.
type workload struct {
	o       Options
	db      *client.DB
	nodes   []*cluster.Node
	records *generator
	writer  atomic.Pointer[client.BulkWriter] // of the current phase; nil if it has none

	want     totals    // of recordsKeyspace
	expired  time.Time // when all records of expiringKeyspace have expired
	restarts []Restart
	queries  [][]float64
	failures int // requests that failed
}

func (w *workload) phases() []phase {
	all := w.o.Bytes / recordBytes
	churn := int64(float64(all) * w.o.Churn)
	return []phase{
		{phaseLoad, w.each(0, all/10, w.insert)},
		{phaseRestart, w.restart},
		{phaseLoad, w.each(all/10, all, w.insert)},
		{"function", w.check},
		{"overwrite", w.each(0, churn, w.overwrite)},
		{phaseExpire, w.expire},
		{"delete", w.each(churn, 2*churn, w.delete)},
		{phaseRestart, w.restart},
		{"function", w.check},
	}
}

// acknowledged returns the number of acknowledged writes of the current phase.
func (w *workload) acknowledged() uint64 {
	if b := w.writer.Load(); b != nil {
		return b.Written()
	}
	return 0
}

// each returns a phase that calls write for the records [from, to).
func (w *workload) each(from, to int64, write func(*client.BulkWriter, int64) error) func(context.Context) error {
	return func(ctx context.Context) error {
		return w.bulk(ctx, recordsKeyspace, func(b *client.BulkWriter) (err error) {
			for n := from; n < to && err == nil; n++ {
				err = write(b, n)
			}
			return err
		})
	}
}

func (w *workload) bulk(ctx context.Context, keyspace string, write func(*client.BulkWriter) error) error {
	b := w.db.Keyspace(keyspace).BulkWriter(ctx, client.BulkOptions{})
	w.writer.Store(b)
	err := write(b)
	return w.counted(ctx, cmp.Or(b.Close(), err))
}

// counted returns err, and counts it if it is the failure of a request.
func (w *workload) counted(ctx context.Context, err error) error {
	if err != nil && ctx.Err() == nil && !errors.Is(err, ErrWrongAnswer) {
		w.failures++
	}
	return err
}

func (w *workload) insert(b *client.BulkWriter, n int64) error {
	w.want.add(1, n, 0)
	return b.Put(w.records.key(n), w.records.value(n, 0))
}

func (w *workload) overwrite(b *client.BulkWriter, n int64) error {
	w.want.add(-1, n, 0)
	w.want.add(1, n, 1)
	return b.Put(w.records.key(n), w.records.value(n, 1))
}

func (w *workload) delete(b *client.BulkWriter, n int64) error {
	w.want.add(-1, n, 0)
	return b.Delete(w.records.key(n))
}

// expire writes new records with a time to live, in a burst every 20 ms. It ends on time even if the cluster is slower
// than the rate.
func (w *workload) expire(ctx context.Context) error {
	if w.o.TTLDuration == 0 {
		return nil
	}
	err := w.bulk(ctx, expiringKeyspace, func(b *client.BulkWriter) (err error) {
		for n, begun := int64(0), time.Now(); err == nil && time.Since(begun) < w.o.TTLDuration; {
			if float64(n) > time.Since(begun).Seconds()*float64(w.o.TTLRate) {
				err = retry.Sleep(ctx, 20*time.Millisecond)
				continue
			}
			err = b.Put(w.records.key(n), w.records.value(n, 0), client.TTL(w.o.TTL))
			n++
		}
		return err
	})
	w.expired = time.Now().Add(w.o.TTL + time.Second) // timestamps may be slightly ahead of the wall clock
	return err
}

func (w *workload) check(ctx context.Context) error {
	var seconds []float64
	for range 1 + repeatedQueries {
		begun := time.Now()
		if err := w.want.check(ctx, w.db, recordsKeyspace); err != nil {
			return w.counted(ctx, err)
		}
		seconds = append(seconds, time.Since(begun).Seconds())
	}
	w.queries = append(w.queries, seconds)
	if err := retry.Sleep(ctx, time.Until(w.expired)); err != nil {
		return err
	}
	return w.counted(ctx, totals{}.check(ctx, w.db, expiringKeyspace))
}

// restart restarts one node after another, and waits until the cluster is healthy after each.
func (w *workload) restart(ctx context.Context) (err error) {
	r := Restart{Bytes: w.want.count * recordBytes}
	for _, n := range w.nodes {
		if w.o.Kill {
			err = n.Kill()
		} else {
			err = n.Stop(ctx)
		}
		if err != nil {
			return err
		}
		begun := time.Now()
		if err := n.Start(ctx); err != nil {
			return err
		}
		r.Serving = append(r.Serving, time.Since(begun).Seconds())
		if err := awaitHealth(ctx, w.db); err != nil {
			return err
		}
		r.Healthy = append(r.Healthy, time.Since(begun).Seconds())
	}
	w.restarts = append(w.restarts, r)
	return retry.Sleep(ctx, afterRestarts)
}

// afterRestarts belongs to the restart phase, so that the elections which follow a restart, and the first transfers of
// leases to the restarted node, are not counted in the next phase. It is several election timeouts.
const afterRestarts = 5 * time.Second
