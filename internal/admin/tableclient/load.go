package tableclient

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/txn"
)

const (
	// loadWriters transactions run at a time.
	loadWriters = 4
	// A round has up to loadRecords records and loadBytes, and as many can wait for the next one.
	loadRecords = 16 * tables.BatchRecords
	loadBytes   = 16 << 20
	// After assumeAfter batches in a row that have replaced nothing, a batch assumes that its keys are new too.
	assumeAfter = 4
	// batchRecords is the most records that a transaction deletes, and the fewest small ones that get another writer.
	batchRecords = 128
	// maxGiven bounds the records that a resumed import remembers, in about 20 bytes each. If one of the others is
	// stored, a later record with its key counts as differing, and does not replace it.
	maxGiven = 10_000_000
)

// Record is a record for a Loader.
type Record struct {
	Number int64 // the caller's name for it
	JSON   []byte
	TTL    time.Duration // 0: the table's
	// Replaced is set for done if a record with the same primary key existed.
	Replaced bool
	// Differs is set for done if Resume has left another record with the same primary key in place.
	Differs bool

	row     *tables.Row
	key     []byte
	place   []byte // where it is sorted in its round; the same for records that depend on each other
	settled bool   // it is stored, or left out because of refusal
	refusal error
}

// Loader writes many records to a table in concurrent transactions, with the result of writing them one after another.
// Its methods must not be called concurrently.
//
// It works in rounds, each with the records that were added during the previous one. A round is sorted by key and cut into
// batches, so that each of these touches few ranges and partitions.
type Loader struct {
	// Resume leaves stored records and their expiry alone, and counts an equal one as written. A record still replaces
	// an earlier one of the same input. Set it before the first Add.
	Resume bool

	db     *client.DB
	table  *tables.Table
	spec   tables.Spec
	names  []string // of spec
	ofApp  bool     // the table belongs to an app, so its records get the declared names
	unique bool     // the table has a unique index
	write  func(*tables.Table, txn.Tx, *tables.Row) error
	queue  chan *Record
	room   *semaphore.Weighted     // for the bytes in queue
	admit  func(bytes int64) error // waits for room, unless the loader has failed
	rounds *errgroup.Group
	pace   tables.Pace
	fresh  atomic.Int64 // how many batches in a row have replaced nothing

	spellings map[string]string // for a declared name, another case in which a record has had it
	given     map[uint64]bool   // with Resume, the hashes of the records so far; it changes only between rounds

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
	l := &Loader{db: db, table: t, spec: spec, write: write, done: done, unset: spec.Fields()}
	l.names = spec.Names()
	l.spellings = map[string]string{}
	l.given = map[uint64]bool{}
	if l.ofApp, err = t.BelongsToApp(Reader(ctx, db), spec); err != nil {
		return nil, err
	}
	l.unique = slices.ContainsFunc(spec.Indexes, func(x tables.Index) bool { return x.Unique })
	l.queue = make(chan *Record, loadRecords)
	l.room = semaphore.NewWeighted(loadBytes)
	l.rounds, ctx = errgroup.WithContext(ctx)
	l.admit = func(bytes int64) error { return l.room.Acquire(ctx, bytes) }
	l.rounds.Go(func() error { return l.drain(ctx) })
	return l, nil
}

// Spellings maps declared names to another case in which records have had them, and says if that was corrected.
func (l *Loader) Spellings() (_ map[string]string, corrected bool) { return l.spellings, l.ofApp }

// Spec returns the definition that the table had when the loader started.
func (l *Loader) Spec() tables.Spec { return l.spec }

// Unset returns the fields of Spec for which no committed record has a value. REQUIRES: Close has returned.
func (l *Loader) Unset() []tables.Field { return l.unset }

// Add queues a record as tables.Spec.Adapt returns it, and does not retain its JSON.
// It returns false if the loader has failed; Close then says why.
func (l *Loader) Add(r Record) bool {
	var err error
	if r.row, err = l.table.NewRow(r.JSON); err == nil {
		r.row.JSON = l.spec.Adapt(l.respell(r.row.JSON))
		r.key, err = l.table.KeyOfRow(l.spec, r.row)
	}
	if err == nil && len(r.row.JSON) > client.MaxValueLen {
		err = l.table.Errorf(tables.ErrInvalid, "the record has %d bytes, and the limit is %d", len(r.row.JSON), client.MaxValueLen)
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

// respell notes the names that a record has in another case, and corrects them as the write would. Resume can then
// compare the record with the stored one.
func (l *Loader) respell(record []byte) []byte {
	respelled, changed := tables.Respell(record, l.names)
	maps.Copy(l.spellings, changed)
	if l.ofApp {
		return respelled
	}
	return record
}

// weight is the room that a record takes. Its minimum keeps the queue from blocking.
func (r *Record) weight() int64 { return int64(max(len(r.row.JSON), loadBytes/loadRecords)) }

// Close waits for the queued records.
func (l *Loader) Close() error {
	close(l.queue)
	return l.rounds.Wait()
}

// drain writes rounds until the queue is closed.
func (l *Loader) drain(ctx context.Context) error {
	for first := range l.queue {
		round, size := []*Record{first}, first.weight()
		for len(l.queue) > 0 {
			r := <-l.queue
			round, size = append(round, r), size+r.weight()
		}
		l.room.Release(size)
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
	if l.unique || l.Resume {
		if err := l.compare(ctx, round); err != nil {
			return err
		}
	}
	round = slices.DeleteFunc(round, func(r *Record) bool { return r.settled })
	slices.SortStableFunc(round, func(a, b *Record) int { return bytes.Compare(a.place, b.place) })
	writers, ctx := errgroup.WithContext(ctx)
	shares := min(1+int(weight/(batchRecords*loadBytes/loadRecords)), loadWriters)
	for size := (len(round) + shares - 1) / shares; len(round) > 0; {
		n := min(size, len(round))
		for n < len(round) && bytes.Equal(round[n-1].place, round[n].place) {
			n++
		}
		share := round[:n]
		round = round[n:]
		writers.Go(func() error { return l.writeInOrder(ctx, share) })
	}
	return writers.Wait()
}

// compare reads the stored records, to find out which records of a round depend on each other, and which Resume can skip.
// A record claims its primary key, its unique values, and those of the stored record, which it frees by replacing that.
func (l *Loader) compare(ctx context.Context, round []*Record) error {
	var claims [][]string
	pending := map[string]bool{} // the keys that an earlier record of the round is going to write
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
			key := string(r.key)
			if l.Resume {
				equal := !pending[key] && bytes.Equal(before[i].Value, r.row.JSON)
				r.Differs = !equal && l.keeps(before[i].Value)
				r.settled = equal || r.Differs
				pending[key] = !r.settled
				if len(l.given) < maxGiven {
					l.given[xxhash.Sum64(r.row.JSON)] = true
				}
			}
			claims = append(claims, slices.Concat([]string{key}, l.table.UniqueValues(l.spec, r.row.JSON), l.table.UniqueValues(l.spec, before[i].Value)))
		}
	}
	for i, last := range components(claims) {
		round[i].place = round[last].key
	}
	return nil
}

// keeps reports whether Resume must not replace a stored value, because it is none of the records that were added.
func (l *Loader) keeps(stored []byte) bool {
	return l.Resume && stored != nil && !l.given[xxhash.Sum64(stored)]
}

// components returns, for each set, the index of the last set that a chain of intersections connects it to (union-find).
func components(sets [][]string) []int {
	parent := make([]int, len(sets))
	last := map[string]int{}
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
func (l *Loader) writeInOrder(ctx context.Context, records []*Record) error {
	for len(records) > 0 {
		n, err := l.pace.Run(ctx, Runner(l.db), func(b tables.Batch) (int, error) { return l.writeBatch(b, records[:min(b.Limit, len(records))]) })
		if err != nil {
			return err
		}
		l.fresh.Add(1)
		for _, r := range records[:n] {
			r.settled = true
			if r.Replaced {
				l.fresh.Store(0)
			}
		}
		records = records[n:]
	}
	return nil
}

// writeBatch writes the first n records.
func (l *Loader) writeBatch(b tables.Batch, records []*Record) (n int, err error) {
	keyspace := l.table.Keyspaces()[0]
	bulk := b.Tx.(tables.BulkTx)
	var tx txn.Tx = prefetched{b.Tx, b.Tx.(txn.Writer)}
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
		r.Replaced = stored != nil

		// Another writer may have stored the key since compare has read it.
		if r.Differs = l.keeps(stored); r.Differs {
			r.refusal = nil // an earlier run of the transaction may have set it
			continue
		}

		r.refusal = txops.Refuse(l.write(l.table.WithTTL(r.TTL), tx, r.row))
		if refusal, ok := r.refusal.(*txops.Refusal); !ok || refusal.Code != txops.CodeInvalid && refusal.Code != txops.CodeDuplicate {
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
		deleted(rows)
		if next == "" {
			return nil
		}
		q.Cursor = next
	}
}
