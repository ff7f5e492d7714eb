package client

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/locuskv/locus/internal/keys"
)

// View runs f once on a fresh snapshot of the cluster, and returns the snapshot's timestamp. It never conflicts, delays
// no writer, and has no limit on what it reads.
//
// It has the guarantees of DB.Snapshot: f sees every write that was acknowledged before the call, and all or nothing of
// each transaction. Unlike Transact, it is not strictly serializable. Of two unrelated writes that different clients
// make during the call, it may see only the later one. Reads of a keyspace that has been replaced since the snapshot fail
// with *TimestampUnavailableError.
//
// The timestamp is fresh for the whole cluster, so View fails while any range has lost its majority. ViewAvailable
// does not.
func (db *DB) View(ctx context.Context, f func(tx *ReadTx) error) (Timestamp, error) {
	return db.runReadTx(ctx, f, func(tx *ReadTx) (err error) {
		tx.at, err = db.freshOfAll(tx.ctx)
		return err
	})
}

// ViewAvailable is View for a cluster in which some ranges may be unavailable. It waits a second for those, and then
// runs f without them: a get of one of their keys, or a scan of a span that includes one, fails with *UnavailableError.
// All other reads have the guarantees of View. It returns no timestamp, because a read of those ranges at the snapshot's
// timestamp could miss acknowledged writes.
func (db *DB) ViewAvailable(ctx context.Context, f func(tx *ReadTx) error) error {
	_, err := db.runReadTx(ctx, f, func(tx *ReadTx) (err error) {
		tx.at, *tx.unavailable, err = db.freshOfAvailable(tx.ctx)
		return err
	})
	return err
}

// View is DB.View at the timestamp of the snapshot.
func (s *Snapshot) View(ctx context.Context, f func(tx *ReadTx) error) error {
	_, err := s.db.runReadTx(ctx, f, func(tx *ReadTx) error {
		tx.at = s.at
		return nil
	})
	return err
}

// runReadTx runs f on the snapshot that begin chooses.
func (db *DB) runReadTx(ctx context.Context, f, begin func(*ReadTx) error) (_ Timestamp, err error) {
	if f == nil {
		return 0, &InvalidArgumentError{Reason: "the transaction has no function"}
	}
	ctx, trace := db.startTrace(ctx, "view", nil, "")
	defer func() { trace.end(err) }()
	tx := &ReadTx{ctx: ctx, db: db, unavailable: new([]keys.Span)}
	if err := begin(tx); err != nil {
		return 0, public(err, nil)
	}
	err = f(tx)
	if failed := tx.fail(nil); failed != nil {
		err = afterFailure(failed, err)
	}
	if err != nil {
		return 0, err
	}
	return tx.at, nil
}

// ReadTx is the read-only transaction of DB.View. It is safe for concurrent use. As with Tx, a read that fails other
// than for a missing record fails the transaction, even if the function ignores the error.
type ReadTx struct {
	ctx context.Context
	db  *DB
	at  Timestamp
	// unavailable has the spans for which at is not fresh. It is a pointer so that ReadTx stays comparable.
	unavailable *[]keys.Span
	observer    *readObserver // may be nil

	mu     sync.Mutex
	failed error
}

// Get reads a key. If it has no record, the error is ErrNotFound.
func (tx *ReadTx) Get(key Key) (Item, error) { return single(tx.GetMany(key)) }

// GetMany reads keys of any keyspaces concurrently. The result has an item for each key, whose Value is nil if there is
// no record.
func (tx *ReadTx) GetMany(wanted ...Key) ([]Item, error) {
	places := make(map[*Keyspace][]int)
	for i, key := range wanted {
		if err := cmp.Or(tx.db.checkKeyspace("key", key.ks), checkKey(key.key)); err != nil {
			return nil, tx.fail(err)
		}
		places[key.ks] = append(places[key.ks], i)
	}
	items := make([]Item, len(wanted))
	var wg sync.WaitGroup
	for ks, at := range places {
		wg.Go(func() {
			g := getter{ks: ks, keys: convert(at, func(i int) []byte { return wanted[i].key }), o: readOptions{consistency: snapshotAt(tx.at)}}
			err := ks.withLayout(tx.ctx, func(l *keys.Layout) error {
				for _, gap := range *tx.unavailable {
					if slices.ContainsFunc(g.keys, func(key []byte) bool { return gap.Contains(l.Encode(key)) }) {
						return unavailableInReadTx(ks)
					}
				}
				if err := g.run(tx.ctx, l); err != nil {
					return err
				}
				tx.observer.got(l, g.keys, g.items)
				return nil
			})
			if tx.fail(err) == nil {
				for i, item := range g.items {
					items[at[i]] = item
				}
			}
		})
	}
	wg.Wait()
	if err := tx.fail(nil); err != nil {
		return nil, err
	}
	return items, nil
}

// Scan yields the records of a span as Keyspace.Scan does. It takes the options Limit, Reverse, KeysOnly and PageBytes.
func (tx *ReadTx) Scan(span Span, opts ...ReadOption) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		if err := tx.scan(span, opts, yield); err != nil {
			yield(Item{}, tx.fail(err))
		}
	}
}

func (tx *ReadTx) scan(span Span, opts []ReadOption, yield func(Item, error) bool) error {
	o := readOptionsOf(opts)
	if o.requiresLinearizable() {
		return errSnapshotNotLinearizable
	}
	if o.consistency != nil || span.at != 0 {
		return &InvalidArgumentError{Reason: "a view has its own snapshot: its scans take no timestamp or staleness"}
	}
	if err := tx.db.checkKeyspace("span", span.ks); err != nil {
		return err
	}
	if len(*tx.unavailable) > 0 {
		err := span.ks.withLayout(tx.ctx, func(l *keys.Layout) error {
			whole, err := span.in(l)
			if err == nil && slices.ContainsFunc(*tx.unavailable, whole.Overlaps) {
				return unavailableInReadTx(span.ks)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	items := span.ks.Scan(tx.ctx, span, append(slices.Clip(opts), AtTimestamp(tx.at))...)
	if tx.observer != nil {
		items = tx.observer.scanned(tx.ctx, span, o, items)
	}
	for item, err := range items {
		if err != nil || !yield(item, nil) {
			return err
		}
	}
	return nil
}

func unavailableInReadTx(ks *Keyspace) error {
	return &UnavailableError{Reason: fmt.Sprintf("the read needs a range of keyspace %q that was unavailable when the view began", ks.name)}
}

// fail records the error of a read, which may be nil, and returns the first one.
func (tx *ReadTx) fail(err error) error {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.failed = cmp.Or(tx.failed, err)
	return tx.failed
}
