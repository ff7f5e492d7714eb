package tpcc

import (
	"bytes"
	"iter"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/txn"
)

// accessLog notes the group of each key that a transaction reads or puts.
type accessLog struct {
	*memory
	groups []string
}

func (l *accessLog) note(key []byte) {
	l.groups = append(l.groups, string(key[:bytes.IndexByte(key, '/')+1]))
}

func (l *accessLog) Get(keyspace string, key []byte) ([]byte, bool, error) {
	l.note(key)
	return l.memory.Get(keyspace, key)
}

func (l *accessLog) GetMany(keys ...txn.Key) ([][]byte, error) {
	for _, k := range keys {
		l.note(k.Key)
	}
	return l.memory.GetMany(keys...)
}

func (l *accessLog) Scan(keyspace string, span txn.Span) iter.Seq2[txn.Record, error] {
	l.note(span.Start)
	return l.memory.Scan(keyspace, span)
}

func (l *accessLog) Put(keyspace string, key, value []byte) error {
	l.note(key)
	return l.memory.Put(keyspace, key, value)
}

// regrouped returns the records of the tables in the layout of app.Groups.
func regrouped(tables *memory, warehouses int64) *memory {
	m := new(memory)
	tables.records.Scan(func(name string, value []byte) bool {
		keyspace, key, _ := bytes.Cut([]byte(name), []byte(" "))
		for w := range warehouses {
			m.records.Set(flat(app.Groups, app.AppendGrouped(nil, app.GroupOf(w+1), txn.Key{Keyspace: string(keyspace), Key: key})), value)
		}
		return true
	})
	return m
}

// TestGroups checks that both layouts have the same responses and effects, that only remote requests leave their
// warehouse's group, and that they do so with their first access.
func TestGroups(t *testing.T) {
	tables, o := populated(t)
	groups := regrouped(tables, o.Warehouses)
	onTables, onGroups := app.Procedure(app.ErrUnknownItem), app.GroupedProcedure(app.ErrUnknownItem)
	remote := counts{}
	for n := range o.Warehouses {
		terminal := newTerminal(o.random(uint64(n)), Grouped, n)
		for range 20 * len(deck) {
			r, log := terminal.next(), &accessLog{memory: groups}
			want, wantErr := onTables(t.Context(), app.WithoutHints(tables), app.Encode(r))
			got, err := onGroups(t.Context(), app.WithoutHints(log), app.Encode(r))
			require.Equal(t, wantErr, err)
			require.Equal(t, want, got)

			home := string(app.GroupOf(r.Warehouse))
			if r.CustomerWarehouse != r.Warehouse || slices.ContainsFunc(r.Lines, func(l app.Line) bool { return l.Supplier != r.Warehouse }) {
				remote[r.Kind]++
				require.NotEqual(t, home, log.groups[0], r.Kind)
			} else {
				require.Equal(t, []string{home}, slices.Compact(log.groups), r.Kind)
			}
		}
	}
	require.Len(t, remote, 2)
	wantKeys, wantValues := regrouped(tables, o.Warehouses).records.KeyValues()
	keys, values := groups.records.KeyValues()
	require.True(t, slices.Equal(wantKeys, keys) && slices.EqualFunc(wantValues, values, bytes.Equal), "the records differ")
}
