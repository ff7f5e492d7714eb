//go:build integration

package tablemodel

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// row is a record. Its values are of the type raw, or rows.
type row map[string]any

// member returns the name under which a row has a declared field. The generator spells names in lower or upper case.
func (r row) member(name string) string {
	for _, spelling := range []string{name, strings.ToLower(name), strings.ToUpper(name)} {
		if r[spelling] != nil {
			return spelling
		}
	}
	return name
}

type field struct {
	name     string
	kind     *fieldType // nil for id, whose values are their own ranks
	optional string     // "", "?" or "??", or array
}

const array = "[]"

var id = field{name: "id"}

func (f field) MarshalText() ([]byte, error) {
	if f == id {
		return []byte("id:integer"), nil
	}
	if f.optional == array {
		return []byte(f.name + "[]:" + f.kind.name), nil
	}
	return []byte(f.name + ":" + f.kind.name + f.optional), nil
}

func (f field) rank(value raw) int {
	if f == id && string(value) != "null" {
		n, err := strconv.Atoi(string(value))
		check(err)
		return n
	}
	return f.kind.rank(value)
}

// in returns the field's value, and whether the object around it is missing.
func (f field) in(r row) (value raw, orphan bool) {
	name := f.name
	if parent, child, nested := strings.Cut(name, "."); nested {
		r, _ = r[parent].(row)
		name = child
	}
	value, _ = r[r.member(name)].(raw)
	return value, r == nil
}

// of returns the rank that a query sees.
func (f field) of(r row) int {
	value, _ := f.in(r)
	return f.rank(value)
}

// indexed returns the rank under which an index lists a row.
func (f field) indexed(r row) int {
	if _, orphan := f.in(r); f.of(r) == null && (f.optional == "" || f.optional == "??" && !orphan) {
		return f.kind.zero
	}
	return f.of(r)
}

// all returns the ranks under which an index lists a row. Only an array can have none, or several.
func (f field) all(r row) []int {
	switch value, _ := f.in(r); {
	case f.optional != array:
		return []int{f.indexed(r)}
	case value == nil || string(value) == "null":
		return nil
	case value[0] != '[':
		return []int{invalid}
	default:
		return slices.DeleteFunc(convert(decode[[]raw](value), f.rank), func(rank int) bool { return rank == null })
	}
}

type index struct {
	Name   string  `json:"name"`
	Fields []field `json:"fields"`
	Unique bool    `json:"unique"`
	Sparse bool    `json:"sparse"`
}

func (x index) of(r row) []int { return convert(x.Fields, func(f field) int { return f.indexed(r) }) }

// entries returns the values of each entry of a row.
func (x index) entries(r row) [][]int {
	entries := [][]int{nil}
	for _, f := range x.Fields {
		var longer [][]int
		for _, rank := range f.all(r) {
			longer = append(longer, convert(entries, func(e []int) []int { return append(slices.Clip(e), rank) })...)
		}
		entries = longer
	}
	return slices.DeleteFunc(entries, x.omits)
}

func (x index) ranks(values []raw) (ranks []int) {
	for i, value := range values {
		ranks = append(ranks, x.Fields[i].rank(value))
	}
	return ranks
}

// omits reports whether the index leaves out the rows with these first values.
func (x index) omits(ranks []int) bool {
	for i, rank := range ranks {
		if f := x.Fields[i]; x.Sparse && (rank == null || f != id && f.optional != "?" && rank == f.kind.zero) {
			return true
		}
	}
	return false
}

// refuses returns the reason why a row cannot be in the index beside others, or nil.
func (x index) refuses(r row, others []row) any {
	if slices.ContainsFunc(x.Fields, func(f field) bool { return slices.Contains(f.all(r), invalid) }) {
		return refused("invalid")
	}
	for _, own := range x.entries(r) {
		same := func(e []int) bool { return slices.Equal(e, own) }
		if x.Unique && slices.ContainsFunc(others, func(o row) bool { return slices.ContainsFunc(x.entries(o), same) }) {
			return refused("duplicate")
		}
	}
	return nil
}

func refused(code string) any { return map[string]string{"refused": code} }

type definition struct {
	Key       []field `json:"key"`
	Indexes   []index `json:"indexes"`
	Colocated bool    `json:"colocated,omitempty"`
}

// model is a table. Its rows are in the order of their keys, and are replaced instead of changed.
type model struct {
	definition
	rows []row
}

func (m *model) index(name string) index {
	if i := slices.IndexFunc(m.Indexes, func(x index) bool { return x.Name == name }); i >= 0 {
		return m.Indexes[i]
	}
	return index{Fields: m.Key}
}

func (m *model) find(key []int) (int, bool) {
	return slices.BinarySearchFunc(m.rows, key, func(r row, key []int) int { return slices.Compare(m.index("").of(r), key) })
}

// apply returns the result of an operation.
func (m *model) apply(o op) any {
	if o.Misuse {
		return refused("invalid")
	}
	switch o.Op {
	case "define":
		return m.define(*o.Definition)
	case "insert", "put":
		return m.write(o.Op, o.Record)
	case "scan":
		return m.scan(o)
	case "query":
		return o.Query.answer(m.rows)
	case "count":
		found := m.scan(o)
		if rows, ok := found.([]any); ok {
			return len(rows)
		}
		return found
	case "get_many":
		if x := m.index(o.Index); slices.ContainsFunc(convert(o.Keys, x.ranks), x.omits) {
			return refused("invalid")
		}
		return convert(o.Keys, func(key []raw) any { return m.apply(op{Op: "get", Index: o.Index, Key: key}) })
	case "get":
		found := m.scan(op{Selection: &selection{Index: o.Index, Equal: o.Key}})
		if rows, ok := found.([]any); ok {
			return append(rows, nil)[0]
		}
		return found
	}
	i, found := m.find(m.index("").ranks(o.Key))
	switch {
	case o.Op == "delete" && found:
		m.rows = slices.Delete(m.rows, i, i+1)
	case o.Op == "rewrite" && found:
		m.rows[i] = patched(m.rows[i], row{"rewritten": raw("true")})
	case o.Set != nil && found:
		change := patched
		if o.Op == "replace_fields" {
			change = replaced
		}
		if refusal := m.write("put", change(m.rows[i], o.Set)); refusal != nil {
			return refusal
		}
		return m.rows[i]
	case o.Set != nil:
		return refused("record_not_found")
	}
	return found
}

// define creates the table, or adds the last index.
func (m *model) define(d definition) any {
	for i, r := range m.rows {
		added := d.Indexes[len(d.Indexes)-1]
		if added.refuses(r, nil) != nil {
			return refused("bad_record")
		}
		if refusal := added.refuses(r, m.rows[:i]); refusal != nil {
			return refusal
		}
	}
	m.definition = d
	return nil
}

func (m *model) write(verb string, r row) any {
	i, found := m.find(m.index("").of(r))
	others := slices.Clone(m.rows)
	if found && verb == "insert" {
		return refused("duplicate")
	} else if found {
		others = slices.Delete(others, i, i+1)
	}
	for _, rivals := range [][]row{nil, others} { // types are checked first
		for _, x := range m.Indexes {
			if refusal := x.refuses(r, rivals); refusal != nil {
				return refusal
			}
		}
	}
	m.rows = slices.Insert(others, i, r)
	return nil
}

func patched(old, patch row) row {
	r := row{}
	maps.Copy(r, old)
	for name, change := range patch {
		name = r.member(name)
		if nested, ok := change.(row); ok {
			inner, _ := r[name].(row)
			r[name] = patched(inner, nested)
		} else {
			r[name] = change
			if string(change.(raw)) == "null" {
				delete(r, name)
			}
		}
	}
	return r
}

func replaced(old, fields row) row {
	r := maps.Clone(old)
	for name, value := range fields {
		r[r.member(name)] = value
	}
	return r
}

// scan returns each row, followed by the results of the operations that the loop runs for it.
func (m *model) scan(o op) any {
	s := o.Selection
	x := m.index(s.Index)
	equal := x.ranks(s.Equal)
	if x.omits(equal) {
		return refused("invalid")
	}
	var entries [][]int // each ends with the position of its row
	for i, r := range m.rows {
		for _, e := range x.entries(r) {
			selected := slices.Equal(e[:len(equal)], equal)
			for operator, bound := range map[string]raw{">=": s.From, ">": s.After, "<=": s.Through, "<": s.Before} {
				if bound == nil {
					continue
				}
				if c := (condition{x.Fields[len(equal)], operator, []raw{bound}}); c.field.optional == array {
					selected = selected && c.holdsFor(e[len(equal)])
				} else {
					selected = selected && c.holds(r)
				}
			}
			if selected {
				entries = append(entries, append(e, i))
			}
		}
	}
	slices.SortFunc(entries, slices.Compare)
	if s.Reverse {
		slices.Reverse(entries)
	}
	rows := []row{}
	seen := map[int]bool{}
	results := []any{}
	for _, e := range entries {
		if i := e[len(x.Fields)]; !seen[i] {
			rows, seen[i] = append(rows, m.rows[i]), true
		}
	}
	rows = rows[min(s.Offset, len(rows)):]
	if s.Limit > 0 {
		rows = rows[:min(s.Limit, len(rows))]
	}
	for i, r := range rows {
		results = append(results, r)
		if i < len(o.Loop) {
			results = append(results, m.apply(o.Loop[i]))
		}
	}
	return results
}

// condition is a term of a query's condition.
type condition struct {
	field    field
	operator string
	values   []raw
}

func (c condition) String() string {
	values := strings.Join(convert(c.values, func(v raw) string { return string(v) }), ", ")
	if c.operator == "in" {
		values = "[" + values + "]"
	}
	return c.field.name + " " + c.operator + " " + values
}

func (c condition) holds(r row) bool { return c.holdsFor(c.field.of(r)) }

func (c condition) holdsFor(have int) bool {
	if c.operator == "== null" || have == null {
		return c.operator == "== null" && have == null
	}
	want := convert(c.values, c.field.rank)
	return map[string]bool{
		"==": have == want[0], "!=": have != want[0], "<": have < want[0], "<=": have <= want[0], ">": have > want[0], ">=": have >= want[0],
		"in": slices.Contains(want, have),
	}[c.operator]
}

// answer returns the rows of a query, with ranks for values.
func (q *query) answer(rows []row) [][]int {
	answer, counts := [][]int{}, make(map[int]int)
	for _, r := range rows {
		if !slices.ContainsFunc(q.conditions, func(c condition) bool { return !c.holds(r) }) {
			answer = append(answer, []int{q.field.of(r), id.of(r)})
			counts[q.field.of(r)]++
		}
	}
	values := slices.Sorted(maps.Keys(counts))
	switch {
	case q.GroupBy != nil:
		answer = convert(values, func(v int) []int { return []int{v, counts[v]} })
	case q.Aggregates != nil:
		values = slices.DeleteFunc(values, func(v int) bool { return v == null })
		if len(values) == 0 {
			return [][]int{{null, null, 0, 0}}
		}
		return [][]int{{values[0], slices.Max(values), len(values), len(answer) - counts[null]}}
	}
	slices.SortFunc(answer, func(a, b []int) int { return slices.Compare(b, a) })
	return answer
}
