package engine

import (
	"bytes"
	"fmt"
	"math"

	"github.com/dgraph-io/badger/v4"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine/internal/mismatch"
)

// CountRaw counts the keys of a span and the bytes of their newest values with Badger's iterator alone, in its fastest
// mode (all versions, choosing the newest here). Every scan of this engine costs at least this much, so benchmarks
// compare scans with it. It is for benchmarks only: like Badger's iterator, it notices a block that does not match its
// checksum, but may miscount or panic over other damage.
func (b *Badger) CountRaw(span keys.Span) (records, size int64, err error) {
	if err := b.readable(math.MaxUint64); err != nil {
		return 0, 0, err
	}
	var last []byte
	watch := mismatch.NewWatch()
	txn := b.db.NewTransactionAt(math.MaxUint64, false)
	defer txn.Discard()
	it := txn.NewIterator(badger.IteratorOptions{AllVersions: true, Prefix: span.Prefix()})
	defer it.Close()
	add := func(value []byte) error {
		records++
		size += int64(len(value))
		return nil
	}
	for it.Seek(span.Start); it.Valid(); it.Next() {
		item := it.Item()
		key := item.Key()
		if span.End != nil && bytes.Compare(key, span.End) >= 0 {
			break
		}
		if bytes.Equal(key, last) {
			continue
		}
		last = append(last[:0], key...)
		if item.IsDeletedOrExpired() {
			continue
		}
		if err := item.Value(add); err != nil {
			return records, size, fmt.Errorf("engine: count: value of key %q: %w", key, err)
		}
	}
	if watch.Met() {
		suspects, _ := liveTables(b.dir) // without suspects, the next start locates the damage
		return 0, 0, b.damage.locate("a read met a block that does not match its checksum", suspects)
	}
	return records, size, nil
}
