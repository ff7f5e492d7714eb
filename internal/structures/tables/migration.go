package tables

import (
	"bytes"
	"time"

	"github.com/locuskv/locus/internal/text/rawjson"
	"github.com/locuskv/locus/txn"
)

// Migration follows the writes of a migration's call for one record, because converting a record must not change how
// long it lives. Unless a write has a time to live of its own:
//
//   - A record that the call rewrites keeps its expiry, or stays permanent.
//   - If the call deletes its own record, an added record that has most of its fields takes its place, and gets its
//     expiry. Other added records, such as totals, have that of their table.
type Migration struct {
	Key []byte // where the call's own record is stored

	deleted []byte    // the call's own record, once it is deleted
	expires time.Time // of that record
	added   []*writer // the writes of new records that Settle has not handled
}

// InMigration returns a handle whose writes belong to m. Call m.Settle after each.
func (t Table) InMigration(m *Migration) *Table {
	t.migration = m
	return &t
}

// writing gives a write the expiry of the record that it replaces.
func (m *Migration) writing(w *writer) (err error) {
	if m != nil && w.before != nil && w.ttl == 0 {
		w.expiry.TTL = 0
		w.expiry.Expires, err = w.expiryOf(w.tx, w.key)
	}
	return err
}

func (m *Migration) wrote(w *writer) {
	if m != nil && w.before == nil {
		m.added = append(m.added, w)
	}
}

func (m *Migration) deleting(w *writer) (err error) {
	if m != nil && bytes.Equal(w.key, m.Key) {
		m.deleted = bytes.Clone(w.before)
		m.expires, err = w.expiryOf(w.tx, w.key)
	}
	return err
}

// Settle passes the expiry of the call's own record on to the added ones, once it has been deleted. It returns the names
// of their tables. After an error, the transaction must not commit.
func (m *Migration) Settle(tx txn.Tx) (targets []string, _ error) {
	if m.deleted == nil {
		return nil, nil
	}
	for _, w := range m.added {
		if err := w.inherit(tx, m.deleted, m.expires); err != nil {
			return nil, err
		}
		targets = append(targets, w.name)
	}
	m.added = nil
	return targets, nil
}

// inherit writes an added record again with the expiry of a deleted one, if it takes its place.
func (w *writer) inherit(tx txn.Tx, deleted []byte, expires time.Time) error {
	unchanged := expires.IsZero() && w.defaultTTL == 0
	if unchanged || w.ttl != 0 {
		return nil
	}
	value, found, err := tx.GetForUpdate(w.keyspace, w.key)
	if err != nil || !found || !hasMostFields(value, deleted) {
		return err
	}
	if !w.expiring() {
		return w.Errorf(ErrInvalid, "a row with an expiry cannot move here; declare the table with the ttl %q", PerRecord)
	}

	r, err := w.decodeAt(w.key, value)
	if err != nil {
		return err
	}
	return w.replace(tx, r, r, txn.Write{Expires: expires})
}

// hasMostFields reports whether a record has more than half of the fields of another.
func hasMostFields(record, of []byte) bool {
	names := make(map[string]bool)
	for name := range rawjson.Members(record) {
		names[string(name)] = true
	}
	kept, all := 0, 0
	for name := range rawjson.Members(of) {
		all++
		if names[string(name)] {
			kept++
		}
	}
	return 2*kept > all
}
