package tableclient

import (
	"context"
	"errors"
	"hash/maphash"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/tables"
	"github.com/locuskv/locus/internal/txops"
	"github.com/locuskv/locus/txn"
)

const (
	// loadWriters transactions run at a time, each with up to batchRecords records and about batchBytes.
	loadWriters  = 16
	batchRecords = 128
	batchBytes   = 512 << 10
)

// Record is a record for a Loader.
type Record struct {
	Number int64 // the caller's name for it
	JSON   []byte
	TTL    time.Duration // 0: the table's
	// Replaced is set for done if a record with the same primary key existed.
	Replaced bool

	row *tables.Row
	key []byte
}

// Loader writes many records to a table in concurrent transactions. Records with the same primary key are written in
// order. Its methods must not be called concurrently.
type Loader struct {
	db      *client.DB
	table   *tables.Table
	spec    tables.Spec
	write   func(*tables.Table, txn.Tx, *tables.Row) error
	seed    maphash.Seed
	queues  [loadWriters]chan Record
	writers *errgroup.Group
	failed  <-chan struct{}

	mu   sync.Mutex // serializes the calls of done
	done func(Record, error)
}

// NewLoader starts a loader, which the caller must close. write is (*tables.Table).Put or Insert. done is called for each
// record when it is committed, or with the reason why it is left out.
func NewLoader(ctx context.Context, db *client.DB, t *tables.Table, write func(*tables.Table, txn.Tx, *tables.Row) error, done func(Record, error)) (*Loader, error) {
	spec, err := stored(ctx, db, t)
	if err != nil {
		return nil, err
	}
	l := &Loader{db: db, table: t, spec: spec, write: write, seed: maphash.MakeSeed(), done: done}
	l.writers, ctx = errgroup.WithContext(ctx)
	l.failed = ctx.Done()
	for i := range l.queues {
		l.queues[i] = make(chan Record, batchRecords)
		l.writers.Go(func() error { return l.drain(ctx, l.queues[i]) })
	}
	return l, nil
}

// Add queues a record as tables.Spec.Adapt returns it, and does not retain its JSON.
// It returns false if the loader has failed; Close then says why.
func (l *Loader) Add(r Record) bool {
	var err error
	if r.row, err = l.table.NewRow(r.JSON); err == nil {
		r.row.JSON = l.spec.Adapt(r.row.JSON)
		r.key, err = l.table.KeyOfRow(l.spec, r.row)
	}
	if err == nil && len(r.row.JSON) > client.MaxValueLen {
		err = l.table.Errorf(tables.ErrInvalid, "the record has %d bytes, and the limit is %d", len(r.row.JSON), client.MaxValueLen)
	}
	if r.JSON = nil; err != nil {
		l.report([]Record{r}, []error{txops.Refuse(err)})
		return true
	}
	select {
	case l.queues[maphash.Bytes(l.seed, r.key)%loadWriters] <- r:
		return true
	case <-l.failed:
		return false
	}
}

// Close waits for the queued records.
func (l *Loader) Close() error {
	for _, queue := range l.queues {
		close(queue)
	}
	return l.writers.Wait()
}

func (l *Loader) drain(ctx context.Context, queue chan Record) error {
	most := batchRecords
	for first := range queue {
		batch, size := []Record{first}, len(first.row.JSON)
		for len(queue) > 0 && len(batch) < batchRecords && size < batchBytes {
			r := <-queue
			batch, size = append(batch, r), size+len(r.row.JSON)
		}
		for len(batch) > 0 {
			n := min(most, len(batch))
			switch err := l.commit(ctx, batch[:n]); {
			case errors.As(err, new(*client.LimitError)) && n > 1: // such as that of the ranges of a transaction
				most = n / 2
			case err != nil:
				return err
			default:
				batch = batch[n:]
			}
		}
	}
	return nil
}

func (l *Loader) commit(ctx context.Context, batch []Record) error {
	refusals, keys := make([]error, len(batch)), make([]txn.Key, len(batch))
	for i, r := range batch {
		keys[i] = txn.Key{Keyspace: l.table.Keyspaces()[0], Key: r.key}
	}
	err := Runner(l.db).Transact(ctx, func(tx txn.Tx) error {
		if _, err := tx.GetMany(keys...); err != nil {
			return err
		}
		for i, r := range batch {
			_, batch[i].Replaced, _ = tx.Get(keys[i].Keyspace, r.key) // after an error, the write fails too
			refusals[i] = txops.Refuse(l.write(l.table.WithTTL(r.TTL), prefetched{tx, tx.(txn.Writer)}, r.row))
			if refusal, ok := refusals[i].(*txops.Refusal); refusals[i] != nil && (!ok || refusal.Code != txops.CodeInvalid && refusal.Code != txops.CodeDuplicate) {
				return refusals[i]
			}
		}
		return nil
	})
	if err == nil {
		l.report(batch, refusals)
	}
	return err
}

func (l *Loader) report(batch []Record, refusals []error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, r := range batch {
		l.done(r, refusals[i])
	}
}

// prefetched is a transaction that has read its records together, and does not spend a round trip on reserving each.
type prefetched struct {
	txn.Tx
	txn.Writer
}

func (p prefetched) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	return p.Get(keyspace, key)
}

// DeleteAll deletes the records that a query selects, in many transactions, and calls deleted with the number of each.
func DeleteAll(ctx context.Context, db *client.DB, t *tables.Table, q tables.Query, deleted func(int)) error {
	for q.Limit = batchRecords; ; {
		var rows []*tables.Row
		var next string
		err := Runner(db).Transact(ctx, func(tx txn.Tx) (err error) {
			rows, next, err = t.List(tx, q)
			for i := 0; err == nil && i < len(rows); i++ {
				err = t.Delete(prefetched{tx, tx.(txn.Writer)}, rows[i].Key())
			}
			return err
		})
		if errors.As(err, new(*client.LimitError)) && q.Limit > 1 {
			q.Limit /= 2
			continue
		}
		if err != nil {
			return Explain(t, err)
		}
		if deleted(len(rows)); next == "" {
			return nil
		}
		q.Cursor = next
	}
}
