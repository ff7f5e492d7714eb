package raftstore

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Rewrite implements Tx.
func (t *evalTx) Rewrite(key, value []byte) error {
	rec, _, err := t.get(key) // if the key does not exist, the new record never expires
	if err != nil {
		return err
	}
	return t.add(entry.DataWrite{Key: bytes.Clone(key), Value: bytes.Clone(value), Expires: rec.Expires})
}

// Rewrite implements Tx. The expiry is taken from the existing record, which counts as read. So the write is valid only
// if that record is unchanged.
func (t *snapshotTx) Rewrite(key, value []byte) error {
	w := optimisticWrite{DataWrite: entry.DataWrite{Key: bytes.Clone(key), Value: bytes.Clone(value)}}
	if _, own := t.view.overlay.writes.Get(string(key)); own {
		for _, before := range slices.Backward(t.attempt.writes) {
			if bytes.Equal(before.Key, key) {
				w.Expires, w.ttlMillis, w.fixed = before.Expires, before.ttlMillis, before.fixed
				break
			}
		}
		return t.add(w)
	}
	if _, _, err := t.Get(key); err != nil {
		return err
	}
	rec, _, err := t.view.get(key)
	if err != nil {
		t.failed = err
		return err
	}
	if rec.Expires != 0 {
		w.Expires, w.fixed = rec.Expires, true
		w.ttlMillis = rec.Expires.Sub(t.now).Milliseconds() // for the response of a dry run
	}
	return t.add(w)
}
