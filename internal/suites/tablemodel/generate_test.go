//go:build integration

package tablemodel

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// step is a transaction, or operations that each run alone. A refusal is the result of its operation, and ends nothing.
type step struct {
	Table       string `json:"table"`
	Transaction bool   `json:"transaction"`
	Ops         []op   `json:"ops"`
	Partition   raw    `json:"partition,omitempty"` // if set, the step uses no other
	Detour      bool   `json:"detour,omitempty"`    // a function first reads a key outside its home range
	want        []any
}

func (s step) onlyReads() bool {
	return !slices.ContainsFunc(s.Ops, func(o op) bool {
		return o.Loop != nil || !slices.Contains([]string{"get", "get_many", "scan", "count"}, o.Op)
	})
}

// op is an operation as the interpreters get it. "rewrite" gets a record, and puts it back with one more field.
type op struct {
	Op         string      `json:"op"`
	Definition *definition `json:"definition,omitempty"`
	Record     row         `json:"record,omitempty"`
	Key        []raw       `json:"key,omitempty"`
	Keys       [][]raw     `json:"keys,omitempty"`
	Index      string      `json:"index,omitempty"`
	Set        row         `json:"set,omitempty"`
	Selection  *selection  `json:"selection,omitempty"`
	Loop       []op        `json:"loop,omitempty"` // what a scan does after each of its first rows
	Page       int         `json:"page,omitempty"` // the size of a scan's pages in Go; with 0, it calls Scan
	Query      *query      `json:"query,omitempty"`
	Partition  raw         `json:"partition,omitempty"`
	Form       int         `json:"form,omitempty"`   // how a guest in TypeScript calls its SDK
	Misuse     bool        `json:"misuse,omitempty"` // the operation is invalid, whatever the rows are
}

type selection struct {
	Index   string `json:"index,omitempty"`
	Equal   []raw  `json:"equal,omitempty"`
	From    raw    `json:"from,omitempty"`
	After   raw    `json:"after,omitempty"`
	Through raw    `json:"through,omitempty"`
	Before  raw    `json:"before,omitempty"`
	Reverse bool   `json:"reverse,omitempty"`
	Offset  int    `json:"offset,omitempty"`
	Limit   int    `json:"limit,omitempty"`
	Cursor  string `json:"cursor,omitempty"`
}

// onTable returns the operation as package txops takes it.
func (o op) onTable(table string) raw {
	fields := decode[map[string]raw](encode(o))
	if o.Selection != nil {
		fields = decode[map[string]raw](encode(o.Selection))
	}
	fields["op"], fields["table"] = encode("table."+o.Op), encode(table)
	return encode(fields)
}

type query struct {
	Where      string   `json:"where"`
	Select     []string `json:"select,omitempty"`
	GroupBy    []string `json:"group_by,omitempty"`
	Aggregates []string `json:"aggregates,omitempty"`
	By         string   `json:"by,omitempty"`

	conditions []condition
	field      field   // the one that is selected, grouped or aggregated
	columns    []field // id stands for any small integer
}

type generator struct {
	*rand.Rand
	model
	layout
	partition raw // that of the next step, if the layout is confined
	size      int
	fields    []field // the scalars outside the key
	tags      field   // an array
	steps     []step
}

// generate returns the steps of a seed for a new table with about size rows. The table's name begins with keyspace.
func generate(seed uint64, keyspace string, size int) []step {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), layout: layout{table: keyspace}, size: size}
	g.create(int(seed))
	for range size / 20 {
		g.add(true, several(20, func() op { return op{Op: "put", Record: g.row()} })...)
	}
	for range 30 {
		switch g.IntN(10) {
		case 0:
			added := g.newIndex(g.candidate())
			g.add(false, op{Op: "define", Definition: &definition{g.Key, append(slices.Clip(g.Indexes), added), false}})
		case 1, 2, 3:
			g.add(false, g.queries()...)
		case 4, 5:
			g.add(false, several(4, g.operation)...)
		case 6, 7:
			g.add(true, several(6, g.operation)...)
		default:
			g.add(true, g.write(), g.loop(), g.scan())
		}
	}
	for _, x := range append([]index{{}}, g.Indexes...) {
		g.add(false, op{Op: "scan", Selection: &selection{Index: x.Name}, Page: 50})
	}
	return g.steps
}

func several[T any](n int, f func() T) []T {
	return convert(make([]int, n), func(int) T { return f() })
}

func pick[T any](g *generator, from ...T) T { return from[g.IntN(len(from))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// add appends a step. It leaves invalid operations out of transactions, because over HTTP they fail the whole transaction.
func (g *generator) add(transaction bool, ops ...op) {
	s := step{Table: g.table, Transaction: transaction, Partition: g.partition}
	for _, o := range ops {
		before := slices.Clone(g.rows)
		if want := g.apply(o); transaction && bytes.Contains(encode(want), encode(refused("invalid"))) {
			g.rows = before
		} else {
			s.Ops, s.want = append(s.Ops, o), append(s.want, want)
		}
	}
	if s.Ops != nil {
		g.steps = append(g.steps, s)
	}
}

func (g *generator) partitioned() bool { return strings.Contains(g.table, ":") && !g.colocated }

// create defines the table. Any three successive seeds have all types, and all three kinds of keys.
func (g *generator) create(seed int) {
	g.Key = []field{id}
	if seed%3 > 0 {
		g.Key = []field{{name: "k", kind: pick(g, fieldTypes...)}, id}
	}
	if seed%3 == 2 {
		g.table += ":rows"
	}
	g.define(seed)
}

// define chooses the fields and the indexes of a table that has its key, and adds the step that creates it.
func (g *generator) define(seed int) {
	for i, name := range []string{"a", "b", "o.c"} {
		f := field{name, fieldTypes[(3*seed+i)%len(fieldTypes)], pick(g, "", "?", "??")}
		g.fields = append(g.fields, f)
		x := g.newIndex(f)
		x.Unique = x.Unique && g.size < 50 // there are too few values for more rows
		g.Indexes = append(g.Indexes, x)
	}
	g.tags = field{"tags", fieldTypes[seed%len(fieldTypes)], array}
	x := g.newIndex(g.tags)
	x.Unique = x.Unique && g.size < 50
	g.Indexes = append(g.Indexes, x)
	g.add(false, op{Op: "define", Definition: &definition{g.Key, g.Indexes, g.colocated}})
}

func (g *generator) newIndex(f field) index {
	x := index{fmt.Sprint("x", len(g.Indexes)), []field{f}, g.oneIn(4), g.oneIn(3)}
	if second := pick(g, append([]field{id}, g.fields...)...); second != f && g.oneIn(2) {
		x.Fields = append(x.Fields, second)
	}
	if first := pick(g, g.fields...); f == g.tags && !slices.Contains(x.Fields, first) && g.oneIn(3) {
		x.Fields = slices.Insert(x.Fields, 0, first)
	}
	mayBeLocal := g.partitioned() && (!g.global || len(g.Indexes) != 1)
	if g.local || mayBeLocal && !g.oneIn(3) {
		x.Fields = slices.Insert(x.Fields, 0, g.Key[0])
	}
	return x
}

// candidate returns a field for an index on a table with rows. Most of those cannot be in an index on their cargo.
func (g *generator) candidate() field {
	return pick(g, append([]field{{"cargo", fieldTypes[4], "?"}, g.tags}, g.fields...)...)
}

func (g *generator) value(f field) raw {
	if f == id {
		return encode(1 + g.IntN(10*g.size))
	}
	if g.partition != nil && f == g.Key[0] {
		return raw(pick(g, strings.Fields(f.kind.values[f.rank(g.partition)])...))
	}
	return raw(pick(g, strings.Fields(pick(g, f.kind.values...))...))
}

// mayMisspell reports whether all paths store a name as it is given. A client's writes to a colocated table, unlike
// those of an app, store declared fields under their declared names.
func (g *generator) mayMisspell() bool { return !g.colocated }

// members returns random fields for a row or a patch.
func (g *generator) members() row {
	r := row{"cargo": raw(pick(g, cargo...))}
	tags := several(g.IntN(4), func() raw { return g.value(g.tags) })
	switch g.IntN(40) {
	case 0:
		r["tags"] = pick(g, g.value(g.tags), encode(append(tags, raw(g.tags.kind.wrong))))
	case 1, 2, 3:
		r["tags"] = pick(g, raw("null"), encode(append(tags, raw("null"))))
	case 4, 5, 6:
	default:
		r["tags"] = encode(tags)
	}
	for _, f := range g.fields {
		in, name := r, f.name
		if parent, child, nested := strings.Cut(name, "."); nested {
			in, name = row{}, child
			r[parent] = pick[any](g, in, in, in, in, raw("null"))
		}
		if g.mayMisspell() && g.oneIn(8) {
			name = strings.ToUpper(name)
		}
		switch n := g.IntN(60); {
		case n == 0:
			in[name] = raw(f.kind.wrong)
		case n < 8:
			in[name] = raw("null")
		case n < 50:
			in[name] = g.value(f)
		}
	}
	return r
}

func (g *generator) row() row {
	r := g.members()
	for _, f := range g.Key {
		r[f.name] = g.value(f)
		if g.mayMisspell() && g.oneIn(10) {
			r[strings.ToUpper(f.name)] = g.value(f)
		}
	}
	return r
}

// values returns values for fields. They are usually those of a row, in any spelling.
func (g *generator) values(fields []field) []raw {
	rows := slices.DeleteFunc(slices.Clone(g.rows), func(r row) bool {
		return g.partition != nil && g.Key[0].of(r) != g.Key[0].rank(g.partition)
	})
	if len(rows) == 0 || g.oneIn(8) {
		return convert(fields, g.value)
	}
	r := pick(g, rows...)
	return convert(fields, func(f field) raw {
		switch rank := f.indexed(r); {
		case f == id:
			return encode(rank)
		case f == g.tags:
			return g.value(f)
		case rank == null:
			return raw("null")
		default:
			return raw(pick(g, strings.Fields(f.kind.values[rank])...))
		}
	})
}

func (g *generator) operation() op {
	return pick(g, g.write, g.write, g.write, g.get, g.get, g.scan, g.count)()
}

func (g *generator) write() op {
	o := op{Op: pick(g, "insert", "put", "update", "update", "rewrite", "delete"), Key: g.values(g.Key)}
	switch o.Op {
	case "update":
		o.Set = g.members()
	case "insert", "put":
		o.Record = g.row()
		if g.oneIn(2) {
			for i, f := range g.Key {
				o.Record[f.name] = o.Key[i]
			}
		}
		o.Key = nil
	}
	return o
}

// anyIndex returns the primary key, or an index that the step may read.
func (g *generator) anyIndex() index {
	all := append([]index{g.index("")}, g.Indexes...)
	return pick(g, slices.DeleteFunc(all, func(x index) bool { return g.confined && x.Fields[0] != g.Key[0] })...)
}

func (g *generator) get() op {
	x := g.anyIndex()
	if !x.Unique {
		x = g.index("")
	}
	if g.oneIn(2) {
		return op{Op: "get_many", Index: x.Name, Keys: several(1+g.IntN(4), func() []raw { return g.values(x.Fields) })}
	}
	return op{Op: "get", Index: x.Name, Key: g.values(x.Fields)}
}

func (g *generator) scan() op {
	x := g.anyIndex()
	n := g.IntN(len(x.Fields) + 1)
	if g.confined {
		n = max(n, 1)
	}
	s := &selection{Index: x.Name, Equal: g.values(x.Fields[:n]), Reverse: g.oneIn(3), Offset: pick(g, 0, 0, 1, 7)}
	if n < len(x.Fields) {
		*pick(g, &s.From, &s.After, new(raw), new(raw)) = g.value(x.Fields[n])
		*pick(g, &s.Through, &s.Before, new(raw)) = g.value(x.Fields[n])
	}
	return op{Op: "scan", Selection: s, Page: pick(g, 0, 3, 17)}
}

func (g *generator) count() op {
	s := g.scan().Selection
	s.Reverse, s.Offset = false, 0
	return op{Op: "count", Selection: s}
}

// loop returns a scan whose loop writes, and also repeats the scan.
func (g *generator) loop() op {
	o := g.scan()
	if !g.oneIn(3) {
		o.Selection = &selection{Index: o.Selection.Index, Reverse: o.Selection.Reverse}
		if g.confined {
			o.Selection.Equal = []raw{g.partition}
		}
	}
	o.Loop = slices.Insert(several(12, g.write), 1, o)
	return o
}

// queries returns a query that an index can serve, and the same query in a form that needs a scan.
func (g *generator) queries() []op {
	q, o := query{field: pick(g, slices.Concat(g.Key[:len(g.Key)-1], g.fields)...)}, op{Op: "query"}
	fields := slices.Clone(g.anyIndex().Fields)
	if i := slices.Index(fields, g.tags); i >= 0 { // the index lacks the rows without tags, so it must not serve this query
		fields[i] = id
	}
	for i, f := range fields[:1+g.IntN(len(fields))] {
		c := condition{f, pick(g, "==", "==", "!=", "<", "<=", ">", ">=", "in", "== null"), []raw{g.value(f)}}
		switch {
		case c.operator == "== null":
			c.values = nil
		case c.operator == "in":
			c.values = append(c.values, g.value(f))
		case i < len(fields)-1 && g.oneIn(2):
			c.operator = "=="
		}
		q.conditions = append(q.conditions, c)
	}
	q.Where = strings.Join(convert(q.conditions, condition.String), " and ")
	if partition := g.value(g.Key[0]); g.partitioned() && g.oneIn(2) && string(partition) != `""` { // an empty one is refused
		o.Partition = partition
		q.conditions = append(q.conditions, condition{g.Key[0], "==", []raw{o.Partition}})
	}
	name := q.field.name
	switch g.IntN(3) {
	case 0:
		q.Select = []string{name, "id"}
		q.By = name + " desc, id desc"
		q.columns = []field{q.field, id}
	case 1:
		q.GroupBy = []string{name}
		q.Aggregates = []string{"count()"}
		q.By = name + " desc"
		q.columns = []field{q.field, id}
	default:
		q.Aggregates = strings.Fields(strings.ReplaceAll("min(_) max(_) exact_distinct(_) count(_)", "(_)", "("+name+")"))
		q.columns = []field{q.field, q.field, id, id}
	}
	scanned := q
	scanned.Where = "(" + q.Where + ") or id < 0"
	return convert([]*query{&q, &scanned}, func(q *query) op { o.Query = q; return o })
}
