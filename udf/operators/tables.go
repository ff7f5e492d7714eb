package operators

import (
	"strconv"
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/structures/tables"
)

// inTable is the function that tells the records of a partitioned table from the other keys of their keyspace. It reads
// only the key, so it is also true of a deleted record, and it is never null. The outputs of a map function have no
// key. It is true of them, because the function gets only the table's records.
const inTable = "in_table"

func (k *compiler) inTable(n ast.Node, args []ast.Node) (expr, types) {
	t, err := tables.Open("keyspace:" + tableName(args))
	if err != nil {
		k.fail(n, "%s() takes the name of a partitioned table without its keyspace, as in %[1]s('seats')", inTable)
	}
	k.read, k.tables = k.read|ownRecord, true
	return unaryOf(k.input(columns.WholeKey()), func(_ *evalState, key, _ value) value {
		return boolean(len(key.text) == 0 || t.Owns(key.text))
	}), tBool
}

// TableOf returns RequirementsOf(q, joins...).Table, and compiles nothing if the condition cannot name a table. q may be nil.
func TableOf(q *Query, joins ...string) string {
	if q == nil || !strings.Contains(strings.ToLower(q.Where), inTable) {
		return ""
	}
	return RequirementsOf(q, joins...).Table
}

// SourceTable is TableOf for a source of a pipeline.
func SourceTable(m *locuspb.Pipeline, s *locuspb.Source) string {
	joins := lists.Map(m.Joins, func(j *locuspb.Join) string { return j.As })
	return TableOf(queryOf(s), joins...)
}

// tableTest returns the call of in_table that the condition of a query with joins requires, or nil.
func (s *schema) tableTest(q *Query) (expr, error) {
	joins := lists.Map(s.joins, func(j *join) string { return j.name })
	if len(joins) == 0 || !s.usage.tables {
		return nil, nil
	}
	name := RequirementsOf(q, joins...).Table
	if name == "" {
		return nil, nil
	}
	c, err := compileNamed(inTable+"('"+name+"')", s)
	return c.expr, err
}

func tableName(args []ast.Node) string {
	if len(args) == 1 {
		if name, ok := args[0].(*ast.StringNode); ok {
			return name.Value
		}
	}
	return ""
}

// Requirements are facts about every record for which a condition is true. They need not be all of the condition.
type Requirements struct {
	Table       string // the argument of in_table; may be empty
	Comparisons []Comparison
	// Memberships has the alternatives of each test with "in": an equality for each constant of a list, or one comparison
	// with the operator "in" if the field is an array with the constant.
	Memberships [][]Comparison
}

// Comparison says that a field has a value of the constant's type, which compares with the constant in some way.
type Comparison struct {
	Field    columns.Field
	Seconds  bool   // it is about seconds() of the field
	Operator string // ==, <, <=, > or >=, with the field on the left
	Constant any    // a bool, an int64, a uint64 above that range, a float64 or a string
	Type     string // the declared type by which the field is compared; may be empty
	Element  any    // the constant as a tuple element, if it is compared as a time, a UUID or bytes
}

// RequirementsOf examines the parts of a query's condition that "and" connects. An invalid condition has none.
// joins are the names by which it may refer to other records.
func RequirementsOf(q *Query, joins ...string) (r Requirements) {
	s, err := newSchema(q)
	if err == nil {
		for _, name := range joins {
			s.joins = append(s.joins, &join{name: name, schema: new(schema)})
		}
		_, err = compileAs(q.Where, s, false, r.add)
	}
	if err != nil {
		return Requirements{}
	}
	return r
}

// mirrored has the operators of comparisons whose sides are swapped.
var mirrored = map[string]string{"==": "==", "<": ">", "<=": ">=", ">": "<", ">=": "<="}

func (r *Requirements) add(k *compiler, n ast.Node) {
	switch n := n.(type) {
	case *ast.CallNode:
		if args, ok := callOf(n, inTable); ok {
			r.Table = tableName(args)
		}
	case *ast.BinaryNode:
		if n.Operator == "and" || n.Operator == "&&" {
			r.add(k, n.Left)
			r.add(k, n.Right)
		} else if swapped, ok := mirrored[n.Operator]; ok {
			r.compare(k, n.Left, n.Operator, n.Right)
			r.compare(k, n.Right, swapped, n.Left)
		} else if n.Operator == "in" {
			field := n.Right
			operator := "in"
			constants := []ast.Node{n.Left}
			if list, ok := n.Right.(*ast.ArrayNode); ok {
				field = n.Left
				operator = "=="
				constants = list.Nodes
			}
			var each Requirements
			for _, constant := range constants {
				each.compare(k, field, operator, constant)
			}
			if len(each.Comparisons) == len(constants) {
				r.Memberships = append(r.Memberships, each.Comparisons)
			}
		}
	}
}

// compare adds a comparison if left is a field, and right is constant.
func (r *Requirements) compare(k *compiler, left ast.Node, operator string, right ast.Node) {
	args, ofSeconds := callOf(left, "seconds")
	if ofSeconds {
		left = args[0]
	}
	subject, _ := k.alone(left)
	object, reads := k.alone(right)
	field, isField := subject.expr.(fieldExpr)
	if !isField || reads != 0 {
		return
	}
	t := k.declaredOf(field)
	f, c := new(frame), Comparison{Field: k.fields[field].Exact(), Seconds: ofSeconds, Operator: operator, Type: string(t)}
	f.setRecord([]columns.Value{})
	switch v := f.single(object.expr); {
	case v.kind == kindBool:
		c.Constant = v.isTrue()
	case v.kind == kindInt:
		c.Constant = v.int()
	case v.kind == kindText:
		c.Constant = string(v.text)
		if element, ok := t.element(&f.state, v); ok && t.isText() && !ofSeconds {
			c.Element = element
		}
	case v.kind != kindFloat:
		return
	default:
		c.Constant = v.float()
		if u, err := strconv.ParseUint(string(v.text), 10, 64); err == nil {
			c.Constant = u
		}
	}
	r.Comparisons = append(r.Comparisons, c)
}

// callOf returns the arguments of a call, if n calls the function with a name.
func callOf(n ast.Node, name string) (args []ast.Node, ok bool) {
	if call, isCall := n.(*ast.CallNode); isCall {
		callee, named := call.Callee.(*ast.IdentifierNode)
		return call.Arguments, named && strings.EqualFold(callee.Value, name)
	}
	return nil, false
}

// Top describes a projection that returns only its first rows, for a planner. It is safe for concurrent use.
type Top struct {
	Rows      uint64          // including those that the offset leaves out
	Order     []columns.Field // of the rows, up to the first expression that is no field; the key breaks ties
	Ascending []bool          // for each of Order
	p         *Pipeline
}

// TopOf returns nil unless a pipeline has a limit, and makes one row of each record that its condition selects.
func TopOf(m *locuspb.Pipeline) *Top {
	p, err := NewPipeline(m)
	if err != nil || m.Top == 0 || p.grouped || len(m.Joins) > 0 || m.Map != "" {
		return nil
	}
	p.order = append(p.order, sortColumn{column: len(p.plan.arguments), ascending: true})
	p.plan.arguments = append(p.plan.arguments, argument{compiled: compiled{expr: p.plan.inputs.input(columns.WholeKey())}})
	t := &Top{Rows: m.Offset + m.Top, p: p}
	for _, c := range p.order {
		field, ok := p.plan.arguments[c.column].expr.(fieldExpr)
		if !ok {
			break
		}
		t.Order, t.Ascending = append(t.Order, p.plan.inputs.fields[field].Exact()), append(t.Ascending, c.ascending)
	}
	return t
}

// Rank returns the sort key of a record for the first n fields of Order, and whether the condition selects the record. If
// one of these fields is null, it returns nil and false.
func (t *Top) Rank(key, record []byte, n int) (rank []byte, selected bool) {
	p := t.p.plan
	f := openFrame(&columns.Block{})
	e := p.inputs.extractor()
	row := make([]value, len(p.arguments))
	defer p.inputs.extractors.Put(e)
	defer f.close()
	f.setRecord(e.Extract(key, record))
	for _, c := range t.p.order[:n] {
		row[c.column] = f.single(p.arguments[c.column].expr)
		rank = c.append(rank, &f.state, row)
		if c.declared.sortKey(&f.state, row[c.column]).kind == kindNull {
			return nil, false
		}
	}
	return rank, p.where == nil || f.single(p.where.expr).isTrue()
}
