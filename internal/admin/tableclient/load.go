package tableclient

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/txn"
)

const (
	// loadWriters is the most transactions that a Loader runs at a time.
	loadWriters = 4
	// A round has up to loadRecords records and loadBytes bytes. As much again can wait for the next round.
	loadRecords = 16 * tables.BatchRecords
	loadBytes   = 16 << 20
	// After assumeAfter batches in a row that have found no stored record, a batch assumes that its keys are new too.
	assumeAfter = 4
	// batchRecords is the most records that a transaction of DeleteAll deletes. A round of a Loader also gets one more
	// writer for each batchRecords small records.
	batchRecords = 128
)

// ErrDiffers is why a Loader leaves out a record that would replace a different one.
var ErrDiffers = errors.New("the table has a different record with its primary key")

// SameValue reports whether two values are equal, or are JSON objects that differ only in spaces and the order of fields.
func SameValue(a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	x, y := jsontext.Value(bytes.Clone(a)), jsontext.Value(bytes.Clone(b))
	sorted := jsontext.ReorderRawObjects(true)
	return x.Kind() == '{' && x.Format(sorted) == nil && y.Format(sorted) == nil && bytes.Equal(x, y)
}

// Record is a record for a Loader.
type Record struct {
	Number int64 // identifies the record to the caller
	JSON   []byte
	TTL    time.Duration // 0 means the table's default
	// Exists tells the done callback that the table had a record with the same primary key. Without Loader.Replace, that
	// record has stayed, and it is equal to this one unless the refusal is ErrDiffers.
	Exists bool

	row     *tables.Row
	key     []byte
	place   []byte // the sort key within a round; records that depend on each other have the same
	settled bool   // the outcome is final: the record is stored or refused
	refusal error
}

// Loader writes many records to a table in concurrent transactions, with the result of writing them one after another.
// Its methods must not be called concurrently.
//
// It works in rounds, each with the records that were added during the previous one. A round is sorted by key and cut
// into batches, so that each of these touches few ranges and partitions.
type Loader struct {
	// Replace lets a record replace the one with its primary key. Otherwise stored records and their expiry stay as they
	// are. Set it before the first Add.
	Replace bool

	db     *client.DB
	table  *tables.Table
	spec   tables.Spec
	names  tables.Names // of spec
	ofApp  bool         // the table belongs to an app or has a schema, so its records get the declared names
	unique bool         // the table has a unique index
	queue  chan *Record
	room   *semaphore.Weighted     // for the bytes in queue
	admit  func(bytes int64) error // waits for room, unless the loader has failed
	rounds *errgroup.Group
	pace   tables.Pace
	fresh  atomic.Int64 // how many batches in a row have found no stored record

	spellings map[string]string // maps a declared name to another case in which a record has spelled it

	mu    sync.Mutex // serializes the calls of done, and guards unset
	done  func(Record, error)
	unset []tables.Field
}

// NewLoader starts a loader, which the caller must close. done is called for each record when it is committed, or with
// the reason why it is left out.
func NewLoader(ctx context.Context, db *client.DB, t *tables.Table, done func(Record, error)) (*Loader, error) {
	spec, err := stored(ctx, db, t)
	if err != nil {
		return nil, err
	}
	ofApp, err := t.BelongsToApp(Reader(ctx, db), spec)
	if err != nil {
		return nil, err
	}

	l := &Loader{
		db:        db,
		table:     t,
		spec:      spec,
		names:     spec.Names(),
		ofApp:     ofApp || spec.Schema != nil,
		unique:    slices.ContainsFunc(spec.Indexes, func(x tables.Index) bool { return x.Unique }),
		queue:     make(chan *Record, loadRecords),
		room:      semaphore.NewWeighted(loadBytes),
		spellings: map[string]string{},
		done:      done,
		unset:     spec.Fields(),
	}
	l.rounds, ctx = errgroup.WithContext(ctx)
	l.admit = func(bytes int64) error { return l.room.Acquire(ctx, bytes) }
	l.rounds.Go(func() error { return l.drain(ctx) })
	return l, nil
}

// Spellings maps each declared name that a record has spelled in another case to that spelling. corrected reports
// whether such records were stored with the declared names.
func (l *Loader) Spellings() (_ map[string]string, corrected bool) { return l.spellings, l.ofApp }

// Spec returns the definition that the table had when the loader started.
func (l *Loader) Spec() tables.Spec { return l.spec }

// Unset returns the fields of Spec for which no committed record has a value. REQUIRES: Close has returned.
func (l *Loader) Unset() []tables.Field { return l.unset }

// Add converts a record with tables.Spec.Adapt and queues it. It does not retain r.JSON.
// It returns false if the loader has failed; Close then says why.
func (l *Loader) Add(r Record) bool {
	var err error
	if r.row, err = l.table.NewRow(r.JSON); err == nil {
		r.row.JSON = l.spec.Adapt(l.respell(r.row.JSON))
		r.key, err = l.table.KeyOfRow(l.spec, r.row)
	}
	if err == nil && len(r.row.JSON) > client.MaxValueLen {
		err = l.table.Errorf(tables.ErrInvalid,
			"the record has %d bytes, and the limit is %d", len(r.row.JSON), client.MaxValueLen)
	}
	r.JSON = nil
	if err != nil {
		r.settled = true
		r.refusal = txops.Refuse(err)
		l.report(&r)
		return true
	}

	if l.admit(r.weight()) != nil {
		return false
	}
	r.place = r.key
	l.queue <- &r
	return true
}

// respell notes the names that a record has in another case, and corrects them as the write would. The record can
// then be compared with the stored one.
func (l *Loader) respell(record []byte) []byte {
	respelled := tables.Respell(record, l.names, l.spellings)
	if l.ofApp {
		return respelled
	}
	return record
}

// weight returns how much of Loader.room a record takes. Its minimum ensures that room runs out before the queue is
// full, so a send to the queue never blocks.
func (r *Record) weight() int64 { return int64(max(len(r.row.JSON), loadBytes/loadRecords)) }

// Close waits for the queued records.
func (l *Loader) Close() error {
	close(l.queue)
	return l.rounds.Wait()
}

// drain writes rounds until the queue is closed.
func (l *Loader) drain(ctx context.Context) error {
	for first := range l.queue {
		round := []*Record{first}
		size := first.weight()
		for len(l.queue) > 0 {
			r := <-l.queue
			round = append(round, r)
			size += r.weight()
		}
		l.room.Release(size)

		// Even a round that fails may have settled some records, so report them first.
		err := l.writeRound(ctx, slices.Clone(round), size)
		l.report(round...)
		if err != nil {
			return err
		}
	}
	return ctx.Err() // Add may have refused a record
}

// writeRound writes records concurrently, but gives those that depend on each other to one writer, in their order.
func (l *Loader) writeRound(ctx context.Context, round []*Record, weight int64) error {
	if l.unique {
		if err := l.compare(ctx, round); err != nil {
			return err
		}
	}
	slices.SortStableFunc(round, func(a, b *Record) int { return bytes.Compare(a.place, b.place) })

	// Cut the round into shares of about equal length, but never between two records with the same place.
	const weightPerWriter = batchRecords * loadBytes / loadRecords
	shares := min(1+int(weight/weightPerWriter), loadWriters)
	perShare := (len(round) + shares - 1) / shares
	writers, ctx := errgroup.WithContext(ctx)
	for len(round) > 0 {
		n := min(perShare, len(round))
		for n < len(round) && bytes.Equal(round[n-1].place, round[n].place) {
			n++
		}
		share := round[:n]
		round = round[n:]
		writers.Go(func() error { return l.writeInOrder(ctx, share) })
	}
	return writers.Wait()
}

// compare reads the stored records, to find out which records of a round depend on each other. They do if they share a
// claim. A record claims its primary key, its values in unique indexes, and those of the stored record that it replaces,
// because it frees them.
func (l *Loader) compare(ctx context.Context, round []*Record) error {
	var claims [][]string
	for chunk := range slices.Chunk(round, tables.BatchRecords) {
		keys := make([][]byte, len(chunk))
		for i, r := range chunk {
			keys[i] = r.key
		}
		before, err := l.db.Keyspace(l.table.Keyspaces()[0]).GetMany(ctx, keys)
		if err != nil {
			return err
		}

		for i, r := range chunk {
			claims = append(claims, slices.Concat(
				[]string{string(r.key)},
				l.table.UniqueValues(l.spec, r.row.JSON),
				l.table.UniqueValues(l.spec, before[i].Value),
			))
		}
	}

	// Records that depend on each other get the same place, so that one writer takes them in their order.
	for i, last := range components(claims) {
		round[i].place = round[last].key
	}
	return nil
}

// components returns, for each set, the index of the last set that a chain of intersections connects it to
// (union-find).
func components(sets [][]string) []int {
	parent := make([]int, len(sets))
	last := map[string]int{} // for each element, the latest set that has it
	for i, set := range sets {
		parent[i] = i
		for _, element := range set {
			// Make i the parent of every set on the path from the element's previous set to its root.
			j, seen := last[element]
			for seen && j != i {
				next := parent[j]
				parent[j] = i
				j = next
			}
			last[element] = i
		}
	}

	// A parent comes after its children, so one backward pass points every set at its root.
	for i := range slices.Backward(parent) {
		parent[i] = parent[parent[i]]
	}
	return parent
}

// writeInOrder writes records in one transaction after another.
func (l *Loader) writeInOrder(ctx context.Context, records []*Record) error {
	for len(records) > 0 {
		n, err := l.pace.Run(ctx, Runner(l.db), func(b tables.Batch) (int, error) {
			return l.writeBatch(b, records[:min(b.Limit, len(records))])
		})
		if err != nil {
			return err
		}

		l.fresh.Add(1)
		for _, r := range records[:n] {
			r.settled = true
			if r.Exists {
				l.fresh.Store(0)
			}
		}
		records = records[n:]
	}
	return nil
}

// writeBatch writes records until the batch is full, and returns how many it has handled.
func (l *Loader) writeBatch(b tables.Batch, records []*Record) (n int, err error) {
	keyspace := l.table.Keyspaces()[0]
	bulk := b.Tx.(tables.BulkTx)
	var tx txn.Tx = prefetched{b.Tx, b.Tx.(txn.Writer)}

	// Read everything that the writes need in a few round trips, instead of some for each record.
	keys := make([]txn.Key, len(records))
	rows := make([]*tables.Row, len(records))
	for i, r := range records {
		keys[i] = txn.Key{Keyspace: keyspace, Key: r.key}
		rows[i] = r.row
	}
	if !b.Again && l.fresh.Load() >= assumeAfter {
		err = bulk.AssumeAbsent(keys...)
	} else {
		_, err = tx.GetMany(keys...)
	}
	if err == nil {
		err = l.table.PrefetchCopies(tx, keys)
	}
	if err == nil && l.unique {
		bulk.PrefetchSpans(l.table.UniquePrefixes(tx, rows))
	}

	for ; err == nil && n < len(records) && !b.Full(); n++ {
		r := records[n]
		stored, _, _ := tx.Get(keyspace, r.key) // after an error, the write fails too
		r.Exists, r.refusal = stored != nil, nil

		// The transaction has read the key, so it cannot replace a record that another writer stores meanwhile.
		if r.Exists && !l.Replace {
			if !SameValue(stored, r.row.JSON) {
				r.refusal = ErrDiffers
			}
			continue
		}

		// An invalid or duplicate record is only left out. Any other error ends the batch.
		r.refusal = txops.Refuse(l.table.WithTTL(r.TTL).Put(tx, r.row))
		refusal, ok := r.refusal.(*txops.Refusal)
		leftOut := ok && (refusal.Code == txops.CodeInvalid || refusal.Code == txops.CodeDuplicate)
		if !leftOut {
			err = r.refusal
		}
	}
	return n, err
}

// report calls done for the records that are settled.
func (l *Loader) report(records ...*Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range records {
		if !r.settled {
			continue
		}
		l.done(*r, r.refusal)
		if r.refusal == nil {
			l.unset = slices.DeleteFunc(l.unset, func(f tables.Field) bool { return f.IsSet(r.row.JSON) })
		}
	}
}

// prefetched wraps a transaction that has read its records in a batch. It turns GetForUpdate into Get, which saves the
// round trip that would reserve each record.
type prefetched struct {
	txn.Tx
	txn.Writer
}

func (p prefetched) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	return p.Get(keyspace, key)
}

// DeleteAll deletes the records that a query selects, in many transactions. After each, it calls deleted with its rows.
func DeleteAll(ctx context.Context, db *client.DB, t *tables.Table, q tables.Query, deleted func([]*tables.Row)) error {
	q.Limit = batchRecords
	for {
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

		deleted(rows)
		if next == "" {
			return nil
		}
		q.Cursor = next
	}
}
