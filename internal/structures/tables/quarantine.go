package tables

import (
	"crypto/sha256"
	"iter"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// quarantineKeys returns where the key and the value of a quarantined record are kept. They are two adjacent records,
// because each may already have the maximum size.
func (t *Table) quarantineKeys(r txn.Record) (ofKey, ofValue []byte) {
	id := sha256.Sum256(tuple.MustPack(r.Key, r.Value))
	a := t.shared().within(0, "quarantine", id[:])
	return a.within("key").mark, a.within("value").mark
}

func (t *Table) quarantine(tx txn.Tx, r txn.Record) error {
	ofKey, ofValue := t.quarantineKeys(r)
	if err := write(tx, txn.Write{Keyspace: t.shared().keyspace, Key: ofKey, Value: r.Key}); err != nil {
		return err
	}
	if err := write(tx, txn.Write{Keyspace: t.shared().keyspace, Key: ofValue, Value: r.Value}); err != nil {
		return err
	}
	return remove(tx, t.keyspace, r.Key)
}

// Quarantined yields the records that Repair has moved out of the table, with their original keys and values.
func (t *Table) Quarantined(r txn.Reader) iter.Seq2[txn.Record, error] {
	return func(yield func(txn.Record, error) bool) {
		var key []byte
		for part, err := range r.Scan(t.shared().keyspace, txn.Prefix(t.shared().within(0, "quarantine").mark)) {
			if err != nil {
				yield(txn.Record{}, err)
				return
			}
			if e := unpacked(part.Key); len(e) > 0 && e[len(e)-1] == "key" {
				key = part.Value
			} else if !yield(txn.Record{Key: key, Value: part.Value}, nil) {
				return
			}
		}
	}
}

// Discard deletes a record that Quarantined has yielded from the quarantine.
func (t *Table) Discard(tx txn.Tx, r txn.Record) error {
	ofKey, ofValue := t.quarantineKeys(r)
	if err := remove(tx, t.shared().keyspace, ofKey); err != nil {
		return err
	}
	return remove(tx, t.shared().keyspace, ofValue)
}
