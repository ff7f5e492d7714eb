package engine

import (
	"fmt"
	"math"

	"github.com/dgraph-io/badger/v4"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Versions implements Engine. Badger leaves out the tables that have no version above after.
func (b *Badger) Versions(span keys.Span, after, upTo ids.Seq, f func(Record) bool) (err error) {
	b.iterators.Add(1)
	defer b.iterators.Add(-1)
	if err := b.readable(after); err != nil {
		return err
	}
	if b.db.IsClosed() {
		return fmt.Errorf("engine: versions: %w", badger.ErrDBClosed)
	}
	guard, err := b.guardRead()
	if err != nil {
		return err
	}
	r := Record{Key: span.Start}
	defer guard.finish(&r.Key, &err)
	// NB: Badger knows no end of a span, and walks on to the next version that it may show. If it hid the versions above
	// upTo, that would be further away.
	txn := b.db.NewTransactionAt(math.MaxUint64, false)
	defer txn.Discard()
	it := txn.NewIterator(badger.IteratorOptions{AllVersions: true, Prefix: span.Prefix(), SinceTs: uint64(after)})
	defer it.Close()
	setValue := func(value []byte) error { r.Value = value; return nil }
	var meter scanMeter
	for it.Seek(span.Start); it.Valid(); meter.next(b, it) {
		if err := guard.check(r.Key, nil); err != nil {
			return err
		}
		item := it.Item()
		r = Record{Key: item.Key(), Version: ids.Seq(item.Version()), Deleted: item.IsDeletedOrExpired()}
		if !span.Contains(r.Key) {
			break
		}
		if r.Version > upTo {
			continue
		}
		if !r.Deleted {
			if err := item.Value(setValue); err != nil {
				return fmt.Errorf("engine: versions: value of key %q: %w", r.Key, err)
			}
		}
		if !f(r) {
			break
		}
	}
	return nil
}
