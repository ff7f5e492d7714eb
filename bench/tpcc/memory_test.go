package tpcc

import (
	"context"
	"iter"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tidwall/btree"

	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/txn"
)

// memory is a Store that runs one transaction at a time, and is also that transaction.
type memory struct {
	mu      sync.Mutex
	records btree.Map[string, []byte]
}

// populated returns a small population with its options.
func populated(t *testing.T) (*memory, Options) {
	m, o := new(memory), Defaults()
	o.Scale = 0.01
	o.Warmup = 0
	o.Duration = 1
	o.Rows = Rows{{Plain, 50}}
	_, err := populate(t.Context(), m, &o)
	require.NoError(t, err)
	return m, o
}

func (m *memory) Load(_ context.Context, records iter.Seq2[txn.Key, []byte]) error {
	for key, value := range records {
		m.records.Set(flat(key.Keyspace, key.Key), value)
	}
	return nil
}

func (m *memory) View(_ context.Context, f func(txn.Reader) error) error { return f(m) }

func (m *memory) Retries() uint64 { return 0 }

func (m *memory) Do(_ context.Context, _ Form, r *app.Request) (*app.Response, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return r.Run(app.WithoutHints(m))
}

func flat(keyspace string, key []byte) string { return keyspace + " " + string(key) }

func (m *memory) Get(keyspace string, key []byte) ([]byte, bool, error) {
	value, found := m.records.Get(flat(keyspace, key))
	return value, found, nil
}

func (m *memory) GetMany(keys ...txn.Key) ([][]byte, error) {
	values := make([][]byte, len(keys))
	for i, k := range keys {
		values[i], _ = m.records.Get(flat(k.Keyspace, k.Key))
	}
	return values, nil
}

func (m *memory) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	var records []txn.Record
	m.records.Ascend(flat(keyspace, span.Start), func(key string, value []byte) bool {
		inside := key < flat(keyspace, span.End)
		if inside {
			records = append(records, txn.Record{Key: []byte(key[len(keyspace)+1:]), Value: value})
		}
		return inside
	})
	if span.Reverse {
		slices.Reverse(records)
	}
	return func(yield func(txn.Record, error) bool) {
		for i, r := range records {
			if !yield(r, nil) || i+1 == span.Limit {
				return
			}
		}
	}
}

func (m *memory) Put(keyspace string, key, value []byte) error {
	m.records.Set(flat(keyspace, key), slices.Clone(value))
	return nil
}

func (m *memory) Delete(keyspace string, key []byte) error {
	m.records.Delete(flat(keyspace, key))
	return nil
}

// change rewrites a row.
func change[T any, P interface {
	*T
	app.Row
}](t *testing.T, m *memory, key txn.Key, f func(P)) {
	row := P(new(T))
	require.NoError(t, app.Read(m.Get, key, row))
	f(row)
	require.NoError(t, m.Put(key.Keyspace, key.Key, app.Encode(row)))
}
