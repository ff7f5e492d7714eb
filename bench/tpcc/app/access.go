package app

import (
	"fmt"
	"strconv"

	"github.com/locuskv/locus/txn"
)

// batch is a list of rows that are read or written together.
type batch struct {
	keys []txn.Key
	rows []Row
}

// newBatch returns a batch with room for n rows.
func newBatch(n int) batch { return batch{make([]txn.Key, 0, n), make([]Row, 0, n)} }

func (b *batch) add(key txn.Key, row Row) { b.keys, b.rows = append(b.keys, key), append(b.rows, row) }

// read fills in the rows. All must exist, except for items: a missing one keeps its zero value.
func (b *batch) read(tx txn.Reader) error {
	values, err := tx.GetMany(b.keys...)
	if err != nil {
		return err
	}
	var c codec
	for i, value := range values {
		if value == nil && b.keys[i].Keyspace == Items {
			continue
		}
		if err := c.decodeAt(b.keys[i], value, b.rows[i]); err != nil {
			return err
		}
	}
	return nil
}

func (b *batch) write(tx txn.Tx) error {
	const usualRowBytes = 384
	c := codec{data: make([]byte, 0, usualRowBytes)}
	for i, key := range b.keys {
		if err := tx.Put(key.Keyspace, key.Key, c.encode(b.rows[i])); err != nil {
			return err
		}
	}
	return nil
}

func (c *codec) decodeAt(key txn.Key, value []byte, row Row) error {
	if err := c.decode(value, row); err != nil {
		return fmt.Errorf("key %s of %s: %w", key.Key, key.Keyspace, err)
	}
	return nil
}

// Read reads a row that must exist. get is the method Get or GetForUpdate of a transaction.
func Read(get func(string, []byte) ([]byte, bool, error), key txn.Key, row Row) error {
	value, _, err := get(key.Keyspace, key.Key)
	if err != nil {
		return err
	}
	return new(codec).decodeAt(key, value, row)
}

// ReadTotal reads a decimal integer. A missing record counts as 0.
func ReadTotal(tx txn.Reader, key txn.Key) (int64, error) {
	value, found, err := tx.Get(key.Keyspace, key.Key)
	if err != nil || !found {
		return 0, err
	}
	return strconv.ParseInt(string(value), 10, 64)
}

// ReadAll returns the rows whose keys begin with prefix.
func ReadAll[T any, P rowPointer[T]](tx txn.Reader, prefix txn.Key) ([]T, error) {
	return scan[T, P](tx, prefix.Keyspace, txn.Prefix(prefix.Key))
}

func scan[T any, P rowPointer[T]](tx txn.Reader, keyspace string, span txn.Span) ([]T, error) {
	var (
		rows []T
		c    codec
	)
	for record, err := range tx.Scan(keyspace, span) {
		if err != nil {
			return nil, err
		}
		rows = append(rows, *new(T))
		if err := c.decodeAt(txn.Key{Keyspace: keyspace, Key: record.Key}, record.Value, P(&rows[len(rows)-1])); err != nil {
			return nil, err
		}
	}
	return rows, nil
}

// Basic is a transaction without GetForUpdate and Add.
type Basic interface {
	txn.Reader
	Put(keyspace string, key, value []byte) error
	Delete(keyspace string, key []byte) error
}

// WithoutHints returns a transaction whose GetForUpdate is a Get, and whose Add is a Get and a Put.
func WithoutHints(tx Basic) txn.Tx { return unhinted{tx} }

type unhinted struct{ Basic }

func (tx unhinted) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	return tx.Get(keyspace, key)
}

func (tx unhinted) Add(keyspace string, key []byte, n int64) error {
	old, err := ReadTotal(tx, txn.Key{Keyspace: keyspace, Key: key})
	if err != nil {
		return err
	}
	return tx.Put(keyspace, key, strconv.AppendInt(nil, old+n, 10))
}
