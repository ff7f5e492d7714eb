package client

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/undolog"
	"github.com/locuskv/locus/txn"
)

// Portable returns the transaction as a txn.Tx, for code that also runs in procedures.
func (tx *Tx) Portable() txn.Tx { return portableTx{portableReader{tx.db, tx}, tx} }

// Portable returns the transaction as a txn.Reader, for code that also runs in procedures.
func (tx *ReadTx) Portable() txn.Reader { return portableReader{tx.db, tx} }

type portableReader struct {
	db   *DB
	from interface {
		GetMany(...Key) ([]Item, error)
		Scan(Span, ...ReadOption) iter.Seq2[Item, error]
	}
}

// key does not copy its argument, because transactions do not retain a Key.
func (p portableReader) key(keyspace string, key []byte) Key {
	return Key{p.db.Keyspace(keyspace), key}
}

func (p portableReader) Get(keyspace string, key []byte) ([]byte, bool, error) {
	return singleValue(p.from.GetMany(p.key(keyspace, key)))
}

func singleValue(items []Item, err error) ([]byte, bool, error) {
	if err != nil {
		return nil, false, err
	}
	return items[0].Value, items[0].Value != nil, nil
}

func (p portableReader) GetMany(keys ...txn.Key) ([][]byte, error) {
	items, err := p.from.GetMany(convert(keys, func(k txn.Key) Key { return p.key(k.Keyspace, k.Key) })...)
	if err != nil {
		return nil, err
	}
	return convert(items, func(item Item) []byte { return item.Value }), nil
}

func (p portableReader) Scan(keyspace string, s txn.Span) iter.Seq2[txn.Record, error] {
	if len(s.Start) == 0 {
		s.Start = nil
	}
	span := p.db.Keyspace(keyspace).Span(s.Start, s.End)
	opts := []ReadOption{Limit(s.Limit)}
	if s.Reverse {
		opts = append(opts, Reverse())
	}
	if s.KeysOnly {
		opts = append(opts, KeysOnly())
	}

	return func(yield func(txn.Record, error) bool) {
		for item, err := range p.from.Scan(span, opts...) {
			if !yield(txn.Record{Key: item.Key, Value: item.Value}, err) {
				return
			}
		}
	}
}

type portableTx struct {
	portableReader
	tx *Tx
}

func (p portableTx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	return singleValue(p.tx.get(forUpdate, p.key(keyspace, key)))
}

func (p portableTx) Put(keyspace string, key, value []byte) error {
	p.tx.Put(p.key(keyspace, key), value)
	return p.failure()
}

func (p portableTx) Add(keyspace string, key []byte, n int64) error {
	p.tx.Add(p.key(keyspace, key), n)
	return p.failure()
}

func (p portableTx) Delete(keyspace string, key []byte) error {
	p.tx.Delete(p.key(keyspace, key))
	return p.failure()
}

// Write implements txn.Writer.
func (p portableTx) Write(w txn.Write) error {
	m := &locuspb.Mutation{Delete: w.Delete, ByTable: w.ByTable}
	if !w.Delete {
		m.Value = bytes.Clone(w.Value)
	}
	var opts []WriteOption
	if w.TTL != 0 {
		opts = append(opts, TTL(w.TTL))
	}
	if !w.Expires.IsZero() {
		opts = append(opts, ExpiresAt(w.Expires))
	}
	p.tx.mu.Lock()
	defer p.tx.mu.Unlock()
	p.tx.fail(p.tx.write(p.key(w.Keyspace, w.Key), m, opts))
	return p.tx.failed
}

// Expiry implements txn.Writer.
func (p portableTx) Expiry(keyspace string, key []byte) (time.Time, error) {
	items, err := p.tx.GetMany(p.key(keyspace, key))
	if err != nil || items[0].Expires == 0 {
		return time.Time{}, err
	}
	return items[0].Expires.Time(), nil
}

// Send implements txn.Sender.
func (p portableTx) Send(m txn.Message) error {
	p.tx.mu.Lock()
	defer p.tx.mu.Unlock()
	p.tx.fail(p.tx.addMessage(p.key(m.Keyspace, m.Key), message.Of(m, nil)))
	return p.tx.failed
}

// HasPartitions implements queuefmt.Layouts.
func (p portableTx) HasPartitions(keyspace string) (bool, error) {
	p.tx.mu.Lock()
	defer p.tx.mu.Unlock()
	k, err := p.tx.keyspace("key", p.db.Keyspace(keyspace))
	p.tx.fail(err)
	return err == nil && k.layout.Group.Elements == 1, p.tx.failed
}

// UndoLog lets the scans of tables ignore the writes of their loops.
func (p portableTx) UndoLog() *undolog.Log { return &p.tx.undo }

// AdmitArrayIndex returns an error unless all nodes can maintain an index on an array, and otherwise can log a warning.
func (p portableTx) AdmitArrayIndex(table, warning string, log bool) error {
	if err := p.db.needVersion(p.tx.ctx, version.Views, "adding an index on an array to "+table); err != nil {
		return err
	}
	if log {
		OnWarning(nil).report("table "+table, warning)
	}
	return nil
}

// AdmitFormat returns an error unless all nodes know colocated tables and required fields, or schemas.
func (p portableTx) AdmitFormat(table string, hasSchema bool) error {
	if hasSchema {
		return p.db.needVersion(p.tx.ctx, version.Schemas, "declaring the fields of "+table)
	}
	return p.db.needVersion(p.tx.ctx, version.Apps, "defining "+table+" as colocated or with required fields")
}

func (db *DB) needVersion(ctx context.Context, n version.Number, purpose string) error {
	status, err := db.Status(ctx)
	var gate version.Gate
	gate.Raise(version.Number(status.Upgrade.Version))
	if err = cmp.Or(err, gate.Refuse(n)); err != nil {
		return fmt.Errorf("%s: %w", purpose, public(err, nil))
	}
	return nil
}

func (p portableTx) failure() error {
	p.tx.mu.Lock()
	defer p.tx.mu.Unlock()
	return p.tx.failed
}
