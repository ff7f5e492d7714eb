package app

import (
	"bytes"
	"iter"
	"slices"

	"github.com/locuskv/locus/txn"
)

// Groups is the keyspace of the layout in which each warehouse is a group. A key there is the id of the warehouse, a
// letter for the table, and the key in that table: "a2/" + "d" + "a2/b10/". Each group has a copy of the items.
const Groups = "tpcc-groups"

// tableLetters has a letter for each of Keyspaces.
const tableLetters = "wdchonlis"

// GroupOf returns the prefix of the keys of a warehouse in Groups.
func GroupOf(w int64) []byte { return Key(Groups, w).Key }

// AppendGrouped appends to dst the key that a row has in Groups. Items, and other keys that name no warehouse, belong to
// the group home.
func AppendGrouped(dst, home []byte, key txn.Key) []byte {
	group := home
	for rest := key.Key; key.Keyspace != Items; {
		n := bytes.IndexByte(rest, '/') + 1
		if n == 0 {
			break
		}
		if rest[1] <= '9' { // an id, and not a tag such as "name/"
			group = rest[:n]
			break
		}
		rest = rest[n:]
	}
	dst = append(append(dst, group...), tableLetters[slices.Index(Keyspaces, key.Keyspace)])
	return append(dst, key.Key...)
}

// ReadGroups returns a reader of the tables that finds them in Groups, with the items of warehouse w.
func ReadGroups(tx txn.Reader, w int64) txn.Reader { return &groupReader{tx: tx, home: GroupOf(w)} }

type groupReader struct {
	tx     txn.Reader
	home   []byte
	buffer []byte // holds the keys of one access
}

func (g *groupReader) key(keyspace string, key []byte) []byte {
	g.buffer = AppendGrouped(g.buffer[:0], g.home, txn.Key{Keyspace: keyspace, Key: key})
	return g.buffer
}

func (g *groupReader) Get(keyspace string, key []byte) ([]byte, bool, error) {
	return g.tx.Get(Groups, g.key(keyspace, key))
}

func (g *groupReader) GetMany(keys ...txn.Key) ([][]byte, error) {
	const usualKeyBytes = 24
	grouped := make([]txn.Key, len(keys))
	g.buffer = slices.Grow(g.buffer[:0], usualKeyBytes*len(keys))
	for i, key := range keys {
		at := len(g.buffer)
		g.buffer = AppendGrouped(g.buffer, g.home, key)
		grouped[i] = txn.Key{Keyspace: Groups, Key: slices.Clip(g.buffer[at:])}
	}
	return g.tx.GetMany(grouped...)
}

// Scan requires a span that has an end, and lies within one warehouse.
func (g *groupReader) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	start := bytes.Clone(g.key(keyspace, span.Start))
	prefix := start[:len(start)-len(span.Start)]
	span.Start, span.End = start, slices.Concat(prefix, span.End)
	return func(yield func(txn.Record, error) bool) {
		for record, err := range g.tx.Scan(Groups, span) {
			record.Key = bytes.TrimPrefix(record.Key, prefix)
			if !yield(record, err) {
				return
			}
		}
	}
}

// groupTx is a transaction on the tables that finds them in Groups.
type groupTx struct {
	groupReader
	writer txn.Tx
}

func (g *groupTx) GetForUpdate(keyspace string, key []byte) ([]byte, bool, error) {
	return g.writer.GetForUpdate(Groups, g.key(keyspace, key))
}

func (g *groupTx) Put(keyspace string, key, value []byte) error {
	return g.writer.Put(Groups, g.key(keyspace, key), value)
}

func (g *groupTx) Add(keyspace string, key []byte, n int64) error {
	return g.writer.Add(Groups, g.key(keyspace, key), n)
}

func (g *groupTx) Delete(keyspace string, key []byte) error {
	return g.writer.Delete(Groups, g.key(keyspace, key))
}

// runInGroups is Run for the layout of Groups.
//
// A node drops a run at its first access outside the home range, and starts again in a transaction. A New-Order
// therefore reads remote stock before it does any other work; the transaction remembers those reads. A Payment begins
// with its customer anyway.
func (r *Request) runInGroups(tx txn.Tx) (*Response, error) {
	g := &groupTx{groupReader{tx: tx, home: GroupOf(r.Warehouse)}, tx}
	var remote []txn.Key
	for _, l := range r.Lines {
		if l.Supplier != r.Warehouse && r.Kind == NewOrder {
			remote = append(remote, Key(Stocks, l.Supplier, l.Item))
		}
	}
	if remote != nil {
		if _, err := g.GetMany(remote...); err != nil {
			return nil, err
		}
	}
	return r.Run(g)
}
