package pipeline

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/shuffle"
)

var seeds = flag.Uint64("pipeline.seeds", 6, "number of fake clusters on which each query runs")

type order struct {
	key              string
	customer, amount int
	item             string
}

type customer struct {
	id   int
	city string
}

// shop has orders and customers. Some orders have no customer, and some customers are there twice.
type shop struct {
	orders    []order
	customers []customer
	records   []record
}

func newShop(seed uint64, orders int) *shop {
	s, rng := &shop{}, rand.New(rand.NewPCG(seed, 1))
	for i := range orders {
		o := order{fmt.Sprintf("o%06d", i), rng.IntN(300), rng.IntN(200) - 50, fmt.Sprint("item", rng.IntN(orders/2))}
		s.orders = append(s.orders, o)
		s.records = append(s.records, record{ordersLayout.Encode([]byte(o.key)), o.value()})
	}
	for i := range 300 {
		c := customer{rng.IntN(300), fmt.Sprint("city", rng.IntN(20))}
		s.customers = append(s.customers, c)
		s.records = append(s.records, record{customersLayout.Encode(fmt.Appendf(nil, "c%03d", i)), fmt.Appendf(nil, `{"id":%d,"city":%q}`, c.id, c.city)})
	}
	return s
}

func (o order) value() []byte {
	return fmt.Appendf(nil, `{"customer":%d,"amount":%d,"item":%q}`, o.customer, o.amount, o.item)
}

// pairs calls f for each order with each of its customers. With left, an order without one has the city "".
func (s *shop) pairs(left bool, f func(o order, city string)) {
	for _, o := range s.orders {
		found := false
		for _, c := range s.customers {
			if c.id == o.customer {
				found = true
				f(o, c.city)
			}
		}
		if left && !found {
			f(o, "")
		}
	}
}

type total struct {
	name       string
	count, sum int
}

// totals counts orders and adds their amounts by a name, in the order of the names.
func totals(each func(add func(name string, o order))) (list []total) {
	by := map[string]total{}
	each(func(name string, o order) { by[name] = total{name, by[name].count + 1, by[name].sum + o.amount} })
	for _, name := range slices.Sorted(maps.Keys(by)) {
		list = append(list, by[name])
	}
	return list
}

func (s *shop) byItem() []total {
	return totals(func(add func(string, order)) {
		for _, o := range s.orders {
			add(o.item, o)
		}
	})
}

func greatest(list []total, n int) []total {
	slices.SortStableFunc(list, func(a, b total) int { return cmp.Compare(b.sum, a.sum) })
	return list[:min(n, len(list))]
}

func cellsOf(list []total) (rows []string) {
	for _, t := range list {
		rows = append(rows, strings.Replace(fmt.Sprintf("%q %d %d", t.name, t.count, t.sum), `""`, "null", 1))
	}
	return rows
}

func recordsOf(list []total) (rows []string) {
	for _, t := range list {
		rows = append(rows, fmt.Sprintf(`%s {"item":%[1]q,"n":%d,"sum":%d}`, t.name, t.count, t.sum))
	}
	return rows
}

func source(l keys.Layout, where string) *locuspb.Source {
	return &locuspb.Source{Span: api.SpanToProto(l.All()), Where: where}
}

func withCustomers(left bool) []*locuspb.Join {
	return []*locuspb.Join{{Source: source(customersLayout, ""), As: "c", On: "customer == c.id", Left: left}}
}

var (
	countAndSum = []string{"count() as n, sum(amount) as sum"}
	byItem      = &locuspb.Pipeline{Source: source(ordersLayout, ""), GroupBy: []string{"item"}, Aggregates: countAndSum}
)

func changed(def *locuspb.Pipeline, change func(*locuspb.Pipeline)) *locuspb.Pipeline {
	def = proto.CloneOf(def)
	change(def)
	return def
}

func into(def *locuspb.Pipeline, key string) *locuspb.Pipeline {
	return changed(def, func(p *locuspb.Pipeline) { p.Into, p.IntoKey = uint32(targetLayout.ID), key })
}

// queries are pipelines, each with a plain loop that computes its rows.
var queries = []struct {
	name string
	def  *locuspb.Pipeline
	want func(*shop) []string
}{
	{"groups", byItem, func(s *shop) []string { return cellsOf(s.byItem()) }},
	{"top groups", changed(byItem, func(p *locuspb.Pipeline) { p.By, p.Top = "sum", 70 }), func(s *shop) []string { return cellsOf(greatest(s.byItem(), 70)) }},
	{"left join", changed(byItem, func(p *locuspb.Pipeline) { p.Joins, p.GroupBy = withCustomers(true), []string{"c.city"} }), func(s *shop) []string {
		return cellsOf(totals(func(add func(string, order)) { s.pairs(true, func(o order, city string) { add(city, o) }) }))
	}},
	{"order", &locuspb.Pipeline{Source: source(ordersLayout, "amount != 7"), Select: []string{"key"}, By: "amount, item asc"}, func(s *shop) (rows []string) {
		for _, o := range slices.SortedStableFunc(slices.Values(s.orders), func(a, b order) int { return cmp.Or(b.amount-a.amount, cmp.Compare(a.item, b.item)) }) {
			if o.amount != 7 {
				rows = append(rows, fmt.Sprintf("%q", o.key))
			}
		}
		return rows
	}},
	{"stream", &locuspb.Pipeline{Source: source(ordersLayout, ""), Joins: withCustomers(false), Select: []string{"key, c.city"}}, func(s *shop) (rows []string) {
		s.pairs(false, func(o order, city string) { rows = append(rows, fmt.Sprintf("%q %q", o.key, city)) })
		return rows
	}},
	{"join into", into(&locuspb.Pipeline{Source: source(ordersLayout, ""), Joins: withCustomers(true), Select: []string{"amount"}}, "{key}/{c.key ?? 'none'}"), func(s *shop) (rows []string) {
		for _, o := range s.orders {
			before := len(rows)
			for i, c := range s.customers {
				if c.id == o.customer {
					rows = append(rows, fmt.Sprintf(`%s/c%03d {"amount":%d}`, o.key, i, o.amount))
				}
			}
			if len(rows) == before {
				rows = append(rows, fmt.Sprintf(`%s/none {"amount":%d}`, o.key, o.amount))
			}
		}
		return rows
	}},
	{"groups into", into(byItem, "{item}"), func(s *shop) []string { return recordsOf(s.byItem()) }},
	{"top into", into(changed(byItem, func(p *locuspb.Pipeline) { p.By, p.Top = "sum", 70 }), "{item}"), func(s *shop) []string { return recordsOf(greatest(s.byItem(), 70)) }},
	{"records into", into(&locuspb.Pipeline{Source: source(ordersLayout, "")}, "{customer:04}/{key}"), func(s *shop) (rows []string) {
		for _, o := range s.orders {
			rows = append(rows, fmt.Sprintf("%04d/%s %s", o.customer, o.key, o.value()))
		}
		return rows
	}},
}

func (f *fake) query(def *locuspb.Pipeline) ([]string, error) {
	r := f.newRun(def)
	to := &lines{columns: r.compiled.Columns()}
	err := r.Each(f.t.Context(), true, to)
	return to.rows, err
}

// job plays a job, whose coordinators are replaced and whose writer takes a few rows at a time. It returns what was written.
func (f *fake) job(def *locuspb.Pipeline) (written []string) {
	ctx, all := f.t.Context(), targetLayout.All()
	r := f.newRun(def)
	for next, round := all.Start, 0; !bytes.Equal(next, all.End); round++ {
		if round%3 == 2 {
			r = f.newRun(def)
			r.Adopt(ctx)
		}
		outputs, err := r.Rows(ctx)
		require.NoError(f.t, err)
		feed := NewFeed(ctx, shuffle.Inputs{Run: "run", Outputs: outputs, Fetch: f.ReadOutput}, all.End)
		rows, err := feed.From(next)
		if lost := (*shuffle.LostError)(nil); errors.As(err, &lost) {
			r.Lost(ctx, lost.Store)
			continue
		}
		require.NoError(f.t, err)
		next = rows.Span.End
		for i, row := range rows.List {
			if i == 150 {
				next = row.Key
				break
			}
			written = append(written, fmt.Sprintf("%s %s", row.Key[targetLayout.HeaderLen():], row.Value))
		}
	}
	return written
}

// TestH3OnlyWhatIsLostIsMadeAgain: neither the loss of a store nor a new coordinator repeats the work of the other stores.
func TestH3OnlyWhatIsLostIsMadeAgain(t *testing.T) {
	s := newShop(1, 1500)
	f, def := newFake(t, 1, s.records), into(&locuspb.Pipeline{Source: source(ordersLayout, "")}, "{key}")
	r := f.newRun(def)
	before, err := r.Rows(t.Context())
	require.NoError(t, err)
	victim := before[0].Store
	lost := len(slices.DeleteFunc(slices.Clone(before), func(o *locuspb.Output) bool { return o.Store != victim }))
	require.Less(t, lost, len(before))

	f.reads = 0
	next := f.newRun(def)
	next.Adopt(t.Context())
	same, err := next.Rows(t.Context())
	require.NoError(t, err)
	require.Zero(t, f.reads)
	require.True(t, slices.EqualFunc(before, same, func(a, b *locuspb.Output) bool { return proto.Equal(a, b) }))

	f.kill(ids.StoreID(victim))
	next.Lost(t.Context(), ids.StoreID(victim))
	_, err = next.Rows(t.Context())
	require.NoError(t, err)
	require.Equal(t, lost, f.reads)
}

// TestH1AnOutputOfALostAnswerIsNotRead: a new coordinator finds two attempts at each part, and must use one.
func TestH1AnOutputOfALostAnswerIsNotRead(t *testing.T) {
	s := newShop(2, 1500)
	f, def := newFake(t, 1, s.records), into(&locuspb.Pipeline{Source: source(ordersLayout, "")}, "{key}")
	for _, f.partBytes = range []int{8 << 10, 5 << 10} {
		_, err := f.newRun(def).Rows(t.Context())
		require.NoError(t, err)
	}
	r := f.newRun(def)
	r.Adopt(t.Context())
	outputs, err := r.Rows(t.Context())
	require.NoError(t, err)
	rows := uint64(0)
	for _, o := range outputs {
		rows += o.Rows
	}
	require.EqualValues(t, len(s.orders), rows)
}

// TestRowsThatArrivedAreNotRepeated: all stores lose their outputs after the first row. Ordered rows end with an error. A stream
// goes on behind the part that has arrived.
func TestRowsThatArrivedAreNotRepeated(t *testing.T) {
	s := newShop(3, 1500)
	for _, q := range queries[:5] {
		f, want := newFake(t, 1, s.records), q.want(s)
		if q.name == "groups" {
			f.fetchBytes = 256 // or else all rows are fetched before the first one is passed on
		}
		r := f.newRun(q.def)
		to := &lines{columns: r.compiled.Columns()}
		to.onRow = func() {
			if len(to.rows) == 1 || len(to.rows) == 200 {
				f.mu.Lock()
				defer f.mu.Unlock()
				for _, store := range f.Stores() {
					f.restart(store)
				}
			}
		}
		err := r.Each(t.Context(), true, to)
		require.Equal(t, want[:min(len(want), len(to.rows))], to.rows, q.name)
		if len(to.rows) < len(want) || q.name == "groups" {
			require.ErrorAs(t, err, new(*api.UnavailableError), q.name)
			require.NotEqual(t, "stream", q.name)
		}
	}
}

func TestSummary(t *testing.T) {
	s := newShop(4, 1500)
	f := newFake(t, 4, s.records)
	f.faults, f.chance = 3, 0.05
	r := f.newRun(changed(byItem, func(p *locuspb.Pipeline) { p.Top, p.Source.Where = 3, "amount > 0 or amont > 0" }))
	_, err := r.Rows(t.Context())
	require.NoError(t, err)
	encoded, err := r.Summary()
	require.NoError(t, err)
	var got api.QueryResult
	require.NoError(t, json.Unmarshal(encoded, &got))
	s.orders = slices.DeleteFunc(s.orders, func(o order) bool { return o.amount <= 0 })
	require.Equal(t, []int{1500, len(s.orders), len(s.byItem())}, []int{int(got.Records), int(got.Matched), int(got.Groups)})
	require.Equal(t, []api.QueryMissing{{Field: "amont", Nearest: "amount"}}, got.Missing)
}

// TestH6TwoRowsWithOneKey: the second row is found also if the first one is the last of those that are handed out at a time.
func TestH6TwoRowsWithOneKey(t *testing.T) {
	large := bytes.Repeat([]byte("x"), feedBytes/4)
	for twice := range 6 {
		var records []record
		for i := range 7 {
			records = append(records, record{ordersLayout.Encode(fmt.Appendf(nil, "%d/%d", i-min(1, max(0, i-twice)), i)), large})
		}
		f, all := newFake(t, 2, records), targetLayout.All()
		outputs, err := f.newRun(into(&locuspb.Pipeline{Source: source(ordersLayout, "")}, "{key[0]}")).Rows(t.Context())
		require.NoError(t, err)
		feed := NewFeed(t.Context(), shuffle.Inputs{Run: "run", Outputs: outputs, Fetch: f.ReadOutput}, all.End)
		var duplicate *DuplicateError
		for next := all.Start; duplicate == nil; {
			require.NotEqual(t, all.End, next, "all rows were handed out")
			rows, err := feed.From(next)
			if !errors.As(err, &duplicate) {
				require.NoError(t, err)
				next = rows.Span.End
			}
		}
		require.Equal(t, targetLayout.Encode(fmt.Append(nil, twice)), duplicate.Key)
	}
}

// TestR3UnknownFieldsAreRefused: a node must not answer a query of a later release without one of its parts.
func TestR3UnknownFieldsAreRefused(t *testing.T) {
	for i := range 4 {
		def := changed(byItem, func(p *locuspb.Pipeline) { p.Joins = withCustomers(false) })
		[]proto.Message{def, def.Source, def.Joins[0], def.Joins[0].Source}[i].ProtoReflect().SetUnknown([]byte{0xf8, 1, 1})
		_, err := Compile(def)
		require.ErrorContains(t, err, "upgrade all nodes")
	}
	_, err := Compile(nil)
	require.ErrorAs(t, err, new(*api.InvalidArgumentError))
}
