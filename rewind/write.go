package rewind

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// workers transactions run at a time, each with up to batchRecords records and about batchBytes.
const (
	workers      = 16
	batchRecords = 128
	batchBytes   = 512 << 10
)

// pass is one comparison of the two sides, with its writes.
type pass struct {
	*run
	limiter *rate.Limiter // its burst is the size of a batch
	wrote   atomic.Bool
	waiting conflicts // guarded by mu while the workers run
}

// apply makes the changes. One pass suffices unless it meets more conflicts than it can remember. The next pass then counts
// everything anew, and finds most of its changes made.
func (r *run) apply(ctx context.Context, mostWaiting int) error {
	limiter := rate.NewLimiter(rate.Inf, batchRecords)
	if r.Rate > 0 {
		limiter = rate.NewLimiter(rate.Limit(r.Rate), min(r.Rate/10+1, batchRecords))
	}
	for {
		p := &pass{run: r, limiter: limiter, waiting: conflicts{most: mostWaiting, byKey: map[string]*change{}}}
		err := p.writeAll(ctx)
		if err == nil {
			err = p.resolveAll(ctx)
		}
		if err != nil || !p.waiting.overflowed || !p.wrote.Load() {
			return err
		}
		r.report = Report{}
	}
}

// writeAll hands the changes to concurrent workers.
func (p *pass) writeAll(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	batches := make(chan []*change)
	for range workers {
		group.Go(func() error { return p.work(ctx, batches) })
	}
	group.Go(func() error {
		defer close(batches)
		var batch []*change
		size := 0
		flush := func() error {
			select {
			case batches <- batch:
				batch, size = nil, 0
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		err := p.compare(ctx, func(c *change) error {
			if batch, size = append(batch, c), size+len(c.key)+len(c.value); len(batch) < p.limiter.Burst() && size < batchBytes {
				return nil
			}
			return flush()
		})
		if err != nil {
			return err
		}
		return flush()
	})
	return group.Wait()
}

func (p *pass) work(ctx context.Context, batches <-chan []*change) error {
	most := batchRecords
	for batch := range batches {
		for len(batch) > 0 {
			n := min(most, len(batch))
			switch err := p.commit(ctx, batch[:n], writeEach); {
			case errors.As(err, new(*client.LimitError)) && n > 1: // such as that of the ranges of a transaction
				most = n / 2
				continue
			case err != nil:
				return err
			}
			for _, c := range batch[:n] {
				if !p.postpone(c) {
					p.count(c)
				}
			}
			batch = batch[n:]
		}
	}
	return nil
}

// writer makes changes in a transaction.
type writer func(tx txn.Tx, keyspace string, changes []*change) error

// commit makes those of the changes whose keys are still as the present snapshot had them, in one transaction. A key that
// was found written is not read again, so busy keys cannot keep the others from committing.
func (p *pass) commit(ctx context.Context, changes []*change, write writer) error {
	if err := retry.Sleep(ctx, p.limiter.ReserveN(time.Now(), min(len(changes), p.limiter.Burst())).Delay()); err != nil {
		return err
	}
	open, ks := slices.Clone(changes), p.db.Keyspace(p.Keyspace)
	attempt := func(tx *client.Tx) error {
		keys := lists.Map(open, func(c *change) client.Key { return ks.Key(c.key) })
		items, err := tx.GetMany(keys...)
		if err != nil {
			return err
		}
		for i, c := range open {
			c.refusal, c.stale = nil, items[i].Timestamp != c.seen
			c.overtaken = c.stale && !c.satisfiedBy(items[i])
		}
		open = slices.DeleteFunc(open, func(c *change) bool { return c.stale })
		return write(tx.Portable(), p.Keyspace, open)
	}
	err := p.patiently(ctx, func() (bool, error) {
		_, err := p.db.Transact(ctx, attempt)
		return false, err
	})
	if err == nil && slices.ContainsFunc(open, func(c *change) bool { return c.refusal == nil }) {
		p.wrote.Store(true)
	}
	return err
}

// writeEach makes the changes that their tables accept, and notes the refusals of the others.
func writeEach(tx txn.Tx, keyspace string, changes []*change) error {
	for _, c := range changes {
		var err error
		if c.table != nil {
			err = c.table.Restore(tx, c.key, c.value, c.expires)
		} else {
			err = tx.(txn.Writer).Write(txn.Write{Keyspace: keyspace, Key: c.key, Value: c.value, Delete: c.value == nil, Expires: c.expires})
		}
		if isRefusal(err) {
			c.refusal = err
		} else if err != nil {
			return err
		}
	}
	return nil
}

// writeTogether makes all changes to records of a table, or returns the first refusal. It deletes the records first, so
// that they can exchange unique values.
func writeTogether(tx txn.Tx, _ string, changes []*change) error {
	for _, c := range changes {
		if err := c.table.Restore(tx, c.key, nil, time.Time{}); err != nil {
			return err
		}
	}
	for _, c := range changes {
		if err := c.table.Restore(tx, c.key, c.value, c.expires); err != nil {
			return err
		}
	}
	return nil
}

func isRefusal(err error) bool {
	return errors.Is(err, tables.ErrInvalid) || errors.As(err, new(*tables.RecordError)) || errors.As(err, new(*tables.DuplicateError))
}
