//go:build integration

package tables

import (
	"cmp"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/table"
	"github.com/locuskv/locus/table/tabledb"
	"github.com/locuskv/locus/txn"
)

type item struct {
	Shop  string   `json:"shop"`
	N     int      `json:"n"`
	Code  string   `json:"code,omitempty"`
	Price *float64 `json:"price"`
	Stock struct {
		Since time.Time `json:"since"`
	} `json:"stock"`
}

// values returns the fields of an item in an index, followed by its primary key.
func (i item) values(index string) []any {
	var price any
	if i.Price != nil {
		price = *i.Price
	}
	return append(map[string][]any{"code": {i.Code}, "price": {i.Shop, price}, "since": {i.Stock.Since}}[index], i.Shop, i.N)
}

func compare(a, b any) int {
	if a == nil || b == nil {
		rank := map[bool]int{false: 1}
		return rank[a == nil] - rank[b == nil]
	}
	switch a := a.(type) {
	case string:
		return cmp.Compare(a, b.(string))
	case int:
		return cmp.Compare(a, b.(int))
	case float64:
		return cmp.Compare(a, b.(float64))
	}
	return a.(time.Time).Compare(b.(time.Time))
}

func pick[T any](rng *rand.Rand, values ...T) T { return values[rng.IntN(len(values))] }

func randomItem(rng *rand.Rand) (i item) {
	i.Shop, i.N = pick(rng, "", "a", "a\x00", "ab", "é"), pick(rng, -300, -1, 0, 1, 9, 10, 255, 256)
	i.Code = pick(rng, "", "", "x", "x\x00", "y") + pick(rng, "", "", "1", "2", "<")
	i.Price = pick(rng, nil, new(-1.5), new(0.0), new(2.0), new(10.25))
	i.Stock.Since = time.Unix(rng.Int64N(5)-2, rng.Int64N(2)).UTC()
	return i
}

// model is a table in memory, by shop and number.
type model map[[2]any]item

func (m model) write(kind int, i item) (result string) {
	key := [2]any{i.Shop, i.N}
	_, exists := m[key]
	switch {
	case kind == inserting && exists:
		return "duplicate in "
	case (kind == updating || kind == deleting) && !exists:
		return "not found"
	case kind == deleting:
		delete(m, key)
		return "ok"
	}
	for k, other := range m {
		if k != key && i.Code != "" && other.Code == i.Code {
			return "duplicate in code"
		}
	}
	m[key] = i
	return "ok"
}

func (m model) query(q table.Query) (selected []item) {
	for _, i := range m {
		v, n := i.values(q.Index), len(q.Equal)
		switch {
		case q.Index == "code" && i.Code == "", slices.CompareFunc(v[:n], q.Equal, compare) != 0:
		case q.From != nil && compare(v[n], q.From) < 0, q.After != nil && compare(v[n], q.After) <= 0:
		case (q.Through != nil || q.Before != nil) && v[n] == nil:
		case q.Through != nil && compare(v[n], q.Through) > 0, q.Before != nil && compare(v[n], q.Before) >= 0:
		default:
			selected = append(selected, i)
		}
	}
	slices.SortFunc(selected, func(a, b item) int { return slices.CompareFunc(a.values(q.Index), b.values(q.Index), compare) })
	if q.Reverse {
		slices.Reverse(selected)
	}
	return selected
}

const (
	inserting = iota
	putting
	updating
	deleting
)

func write(tx txn.Tx, items *table.Table[item], kind int, i item) (result string) {
	var err error
	switch kind {
	case inserting:
		err = items.Insert(tx, i)
	case putting:
		err = items.Put(tx, i)
	case updating:
		err = items.Update(tx, func(old *item) error { *old = i; return nil }, i.Shop, i.N)
	case deleting:
		err = items.Delete(tx, i.Shop, i.N)
	}
	if duplicate, ok := errors.AsType[*table.DuplicateError](err); ok {
		return "duplicate in " + duplicate.Index
	} else if errors.Is(err, table.ErrNotFound) {
		return "not found"
	} else if err != nil {
		return err.Error()
	}
	return "ok"
}

func randomQuery(rng *rand.Rand) table.Query {
	q := table.Query{Index: pick(rng, table.Primary, "code", "price", "since"), Reverse: rng.IntN(2) == 0, Limit: 1 + rng.IntN(8)}
	values := func() []any {
		i := randomItem(rng)
		i.Code = cmp.Or(i.Code, "x")
		return i.values(q.Index)
	}
	fields := map[string]int{table.Primary: 2, "code": 1, "price": 2, "since": 1}[q.Index]
	n := rng.IntN(fields + 1)
	q.Equal = values()[:n]
	if n < fields {
		*pick(rng, &q.From, &q.After, new(any)) = values()[n]
		*pick(rng, &q.Through, &q.Before, new(any)) = values()[n]
	}
	return q
}

// TestModel compares random writes and queries with a table in memory. Refused writes share their transactions with
// others, which commit.
func TestModel(t *testing.T) {
	t.Run("plain", func(t *testing.T) { testModel(t, newName(), false) })
	t.Run("partitioned", func(t *testing.T) { testModel(t, "shops:items", false) })
	t.Run("colocated", func(t *testing.T) { testModel(t, "shops:items", true) })
}

func defineItems(name string) *table.Table[item] {
	return table.MustDefine[item](name, []string{"shop", "n"},
		table.Index{Name: "code", Fields: []string{"code"}, Unique: true, Sparse: true},
		table.Index{Name: "price", Fields: []string{"shop", "price"}},
		table.Index{Name: "since", Fields: []string{"stock.since"}})
}

func testModel(t *testing.T, name string, colocated bool) {
	synctest.Test(t, func(t *testing.T) {
		db, run := start(t)
		seed := rand.Uint64()
		t.Log("seed", seed)
		rng, m := rand.New(rand.NewPCG(seed, 0)), model{}
		items := defineItems(name)
		if colocated {
			createColocated(db, items)
		}
		require.NoError(t, tabledb.Create(ctx, db, items))
		for _, other := range []string{"shops:a", "shops:items2"} { // their keys lie between those of a partitioned table
			neighbor := table.MustDefine[item](other, []string{"shop", "n"}, table.Index{Name: "price", Fields: []string{"shop", "price"}})
			require.NoError(t, tabledb.Create(ctx, db, neighbor))
			for range 20 {
				require.NoError(t, put(db, neighbor, randomItem(rng)))
			}
		}

		for range 150 {
			var next model
			require.NoError(t, run.Transact(ctx, func(tx txn.Tx) error {
				next = maps.Clone(m)
				for range 4 {
					kind, i := rng.IntN(4), randomItem(rng)
					require.Equal(t, next.write(kind, i), write(tx, items, kind, i), "write %d of %+v", kind, i)
				}
				q := randomQuery(rng) // sees the transaction's own writes
				want := next.query(q)
				page, err := items.List(tx, q)
				require.Equal(t, want[:min(q.Limit, len(want))], page.Records, "%#v", q)
				return err
			}))
			m = next

			q := randomQuery(rng)
			want := m.query(q)
			require.Equal(t, want[:min(q.Limit, len(want))], scan(t, db, items, q), "%#v", q)
			for rest, more := want, true; more; more = len(rest) > 0 {
				page, err := list(db, items, q)
				require.NoError(t, err)
				require.Equal(t, rest[:min(q.Limit, len(rest))], page.Records, "%#v", q)
				rest, q.Cursor = rest[len(page.Records):], page.Next
				require.Equal(t, len(rest) > 0, page.Next != "")
			}

			i := randomItem(rng)
			stored, exists := m[[2]any{i.Shop, i.N}]
			got, err := view(db, func(r txn.Reader) (item, error) { return items.Get(r, i.Shop, i.N) })
			require.Equal(t, stored, got)
			require.Equal(t, !exists, errors.Is(err, table.ErrNotFound))
			code := cmp.Or(i.Code, "y")
			holders := m.query(table.Query{Index: "code", Equal: []any{code}})
			got, err = view(db, func(r txn.Reader) (item, error) { return items.GetBy(r, "code", code) })
			require.Equal(t, append(holders, item{})[0], got)
			require.Equal(t, holders == nil, errors.Is(err, table.ErrNotFound))
		}
		require.Empty(t, problems(t, db, items.Check))
	})
}
