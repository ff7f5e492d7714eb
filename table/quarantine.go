package table

import (
	"crypto/sha256"
	"iter"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// quarantineKeys returns where the key and the value of a quarantined record are kept. They are two adjacent records,
// because each may already have the maximum size.
func quarantineKeys(r txn.Record) (ofKey, ofValue []byte) {
	id := sha256.Sum256(tuple.MustPack(r.Key, r.Value))
	return tuple.MustPack(0, "quarantine", id[:], "key"), tuple.MustPack(0, "quarantine", id[:], "value")
}

func (t *Table[T]) quarantine(tx txn.Tx, r txn.Record) error {
	ofKey, ofValue := quarantineKeys(r)
	if err := tx.Put(t.indexKeyspace(), ofKey, r.Key); err != nil {
		return err
	}
	if err := tx.Put(t.indexKeyspace(), ofValue, r.Value); err != nil {
		return err
	}
	return tx.Delete(t.name, r.Key)
}

// Quarantined yields the records that Repair has moved out of the table, with their original keys and values.
func (t *Table[T]) Quarantined(r txn.Reader) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		var key []byte
		for part, err := range r.Scan(t.indexKeyspace(), txn.Prefix(tuple.MustPack(0, "quarantine"))) {
			if err != nil {
				yield(txn.Record{}, err)
				return
			}
			if e := unpacked(part.Key); len(e) == 4 && e[3] == "key" {
				key = part.Value
			} else if !yield(txn.Record{Key: key, Value: part.Value}, nil) {
				return
			}
		}
	}
}

// Discard deletes a record that Quarantined has yielded from the quarantine.
func (t *Table[T]) Discard(tx txn.Tx, r txn.Record) error {
	ofKey, ofValue := quarantineKeys(r)
	if err := tx.Delete(t.indexKeyspace(), ofKey); err != nil {
		return err
	}
	return tx.Delete(t.indexKeyspace(), ofValue)
}
