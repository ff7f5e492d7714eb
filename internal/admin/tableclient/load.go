package tableclient

import (
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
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

// Loader writes many records to a table in concurrent transactions, with the result of writing them one after another.
// Its methods must not be called concurrently.
//
// Without a unique index, only records with the same primary key depend on each other, so each writer has a queue for its
// share of the keys. Otherwise there is one queue, whose records are divided among the writers in rounds.
type Loader struct {
	db      *client.DB
	table   *tables.Table
	spec    tables.Spec
	write   func(*tables.Table, txn.Tx, *tables.Row) error
	seed    maphash.Seed
	queues  []chan Record
	writers *errgroup.Group
	failed  <-chan struct{}
	limit   atomic.Int64 // of the records in a transaction

	mu    sync.Mutex // serializes the calls of done, and guards unset
	done  func(Record, error)
	unset []tables.Field
}

// NewLoader starts a loader, which the caller must close. write is (*tables.Table).Put or Insert. done is called for each
// record when it is committed, or with the reason why it is left out.
func NewLoader(ctx context.Context, db *client.DB, t *tables.Table, write func(*tables.Table, txn.Tx, *tables.Row) error, done func(Record, error)) (*Loader, error) {
	spec, err := stored(ctx, db, t)
	if err != nil {
		return nil, err
	}
	l := &Loader{db: db, table: t, spec: spec, write: write, seed: maphash.MakeSeed(), done: done, unset: spec.Fields()}
	l.writers, ctx = errgroup.WithContext(ctx)
	l.failed = ctx.Done()
	l.limit.Store(batchRecords)
	queues, writeRound := loadWriters, l.writeInOrder
	if slices.ContainsFunc(spec.Indexes, func(x tables.Index) bool { return x.Unique }) {
		queues, writeRound = 1, l.writeDivided
	}
	for range queues {
		queue := make(chan Record, batchRecords*loadWriters/queues)
		l.queues = append(l.queues, queue)
		l.writers.Go(func() error { return drain(ctx, queue, writeRound) })
	}
	return l, nil
}

// Fields returns the fields of the table's key and indexes.
func (l *Loader) Fields() []tables.Field { return l.spec.Fields() }

// Unset returns the Fields for which no committed record has a value. REQUIRES: Close has returned.
func (l *Loader) Unset() []tables.Field { return l.unset }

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
	case l.queues[maphash.Bytes(l.seed, r.key)%uint64(len(l.queues))] <- r:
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

// drain calls writeRound with the records that are waiting, until the queue is closed.
func drain(ctx context.Context, queue chan Record, writeRound func(context.Context, []Record) error) error {
	for first := range queue {
		round, size := []Record{first}, len(first.row.JSON)
		for len(queue) > 0 && len(round) < cap(queue) && size < cap(queue)/batchRecords*batchBytes {
			r := <-queue
			round, size = append(round, r), size+len(r.row.JSON)
		}
		if err := writeRound(ctx, round); err != nil {
			return err
		}
	}
	return nil
}

// writeDivided writes records concurrently, but gives those that depend on each other to one writer. A record claims its
// primary key, its unique values, and those of the stored record, which it frees by replacing that.
func (l *Loader) writeDivided(ctx context.Context, round []Record) error {
	keys, claims := make([][]byte, len(round)), make([][]string, len(round))
	for i, r := range round {
		keys[i] = r.key
	}
	before, err := l.db.Keyspace(l.table.Keyspaces()[0]).GetMany(ctx, keys)
	if err != nil {
		return err
	}
	for i, r := range round {
		claims[i] = slices.Concat([]string{string(r.key)}, l.table.UniqueValues(l.spec, r.row.JSON), l.table.UniqueValues(l.spec, before[i].Value))
	}
	var shares [loadWriters][]Record
	writerOf := map[int]int{}
	for i, component := range components(claims) {
		writer, ok := writerOf[component]
		if !ok {
			writer = len(writerOf) % loadWriters
			writerOf[component] = writer
		}
		shares[writer] = append(shares[writer], round[i])
	}
	writers, ctx := errgroup.WithContext(ctx)
	for _, share := range shares {
		writers.Go(func() error { return l.writeInOrder(ctx, share) })
	}
	return writers.Wait()
}

// components returns, for each set, the index of the last set that a chain of intersections connects it to (union-find).
func components(sets [][]string) []int {
	parent, last := make([]int, len(sets)), map[string]int{}
	for i, set := range sets {
		parent[i] = i
		for _, element := range set {
			for j, seen := last[element]; seen && j != i; {
				j, parent[j] = parent[j], i // the whole path to the old root gets the root i
			}
			last[element] = i
		}
	}
	for i := range slices.Backward(parent) { // a parent comes after its children
		parent[i] = parent[parent[i]]
	}
	return parent
}

// writeInOrder writes records in one transaction after another.
func (l *Loader) writeInOrder(ctx context.Context, records []Record) error {
	for len(records) > 0 {
		n := 0
		for size := 0; n < min(len(records), int(l.limit.Load())) && size < batchBytes; n++ {
			size += len(records[n].row.JSON)
		}
		switch err := l.commit(ctx, records[:n]); {
		case errors.As(err, new(*client.LimitError)) && n > 1: // such as that of the ranges of a transaction
			l.limit.Store(int64(n / 2))
		case err != nil:
			return err
		default:
			records = records[n:]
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
		if l.done(r, refusals[i]); refusals[i] == nil {
			l.unset = slices.DeleteFunc(l.unset, func(f tables.Field) bool { return f.IsSet(r.row.JSON) })
		}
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

// DeleteAll deletes the records that a query selects, in many transactions, and calls deleted with those of each.
func DeleteAll(ctx context.Context, db *client.DB, t *tables.Table, q tables.Query, deleted func([]*tables.Row)) error {
	for q.Limit = batchRecords; ; {
		var rows []*tables.Row
		var next string
		err := Runner(db).Transact(ctx, func(tx txn.Tx) (err error) {
			rows, next, err = t.Step(tx, q)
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
		if deleted(rows); next == "" {
			return nil
		}
		q.Cursor = next
	}
}
