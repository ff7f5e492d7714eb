package operators

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"
	"github.com/expr-lang/expr/ast"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/record/columns"
)

// MaxJoins bounds the joins of a pipeline.
const MaxJoins = 4

// join is a compiled join. The equalities of its condition make a key, by which the records of the joined source are sorted and
// searched.
type join struct {
	name   string
	index  int // in frame.partners
	left   bool
	schema *schema
	source *plan // reads the joined source; its groups are that side of the equalities
	probes []probe
	on     compiled
	// residual says that the condition is more than its equalities, and has to be evaluated for each pair.
	residual bool

	fields []columns.Field // those of the source's inputs that expressions read
	// carried are the fields that a projected row has. They exclude those that only the source's own filter reads.
	carried []fieldExpr

	// whole is source with the additional inputs key and value. Below version.Queries, the rows are whole records.
	whole      *plan
	key, value expr
}

// probe is the side of an equality that does not read the joined source.
type probe struct {
	compiled
	isText, isOther *site // for values of a type that the other side never has
}

// sources is a set of records that an expression reads: the own one, and the partners.
type sources uint8

const ownRecord sources = 1

func (j *join) bit() sources { return 2 << j.index }

// addJoin compiles a join, and lets later expressions use its name.
func (s *schema) addJoin(m *locuspb.Join) (err error) {
	j := &join{name: m.As, index: len(s.joins), left: m.Left}
	_, part := s.parts[j.name]
	_, field := s.layout[j.name]
	switch {
	case !isName(j.name):
		return fmt.Errorf("the name %q is not a word of letters, digits and _: rename the join", j.name)
	case isWord(j.name) || operatorWord(j.name) != "" || part || field || s.joinNamed(j.name) != nil:
		return fmt.Errorf("the name %s is taken", j.name)
	}
	if j.schema, err = newSchema(queryOf(m.Source)); err != nil {
		return err
	}
	j.schema.floats = s.floats
	j.schema.joins = []*join{j} // so its condition can name fields in both ways
	j.source, err = j.schema.filter(m.Source.GetWhere())
	j.schema.joins = nil
	if err != nil {
		return err
	}
	j.source.joins = nil
	j.carried = nil
	s.joins = append(s.joins, j)
	if j.on, err = compileAs(m.On, s, false, j.addEqualities); err == nil && len(j.probes) == 0 {
		err = &ExpressionError{Expression: j.on.source, Reason: fmt.Sprintf(
			"a join needs an equality with only %s on one side, as in id == %s.key; other conditions may follow with and", j.name, j.name)}
	}
	if err != nil {
		return fmt.Errorf("on: %w", err)
	}
	return nil
}

// finish completes the plan of the joined source, once all expressions of the pipeline are compiled with s.
// sorted is Pipeline.Sorted.
func (j *join) finish(s *schema, sorted bool) {
	if !sorted { // the partners of a record come in the order of their rows, which the key then determines
		key := j.schema.input(columns.WholeKey())
		j.carried = slices.Insert(slices.DeleteFunc(j.carried, func(f fieldExpr) bool { return f == key }), 0, key)
	}
	j.fields = j.schema.fields
	j.source.takeNotes(j.schema)
	for _, f := range s.namedFields { // these may lack the name of the join
		f.input, f.compared = j.schema.input(columns.Path(f.path...)), false
		j.source.namedFields = append(j.source.namedFields, f)
	}
	whole := *j.source
	whole.inputs = &inputs{fields: slices.Clone(j.schema.fields)}
	j.whole = &whole
	j.key = whole.inputs.input(columns.WholeKey())
	j.value = whole.inputs.input(columns.WholeValue())
}

// addEqualities finds the equalities among the parts of the condition that "and" connects.
func (j *join) addEqualities(k *compiler, n ast.Node) {
	b, ok := n.(*ast.BinaryNode)
	if ok && (b.Operator == "and" || b.Operator == "&&") {
		j.addEqualities(k, b.Left)
		j.addEqualities(k, b.Right)
		return
	}
	if !ok || b.Operator != "==" {
		j.residual = true
		return
	}
	own, reads := k.alone(b.Left)
	other, otherReads := k.alone(b.Right)
	if reads == j.bit() {
		own, other = other, own
		reads, otherReads = otherReads, reads
	}
	if otherReads != j.bit() || reads == 0 || reads&j.bit() != 0 {
		j.residual = true
		return
	}
	never := func(text, other compiled) *site {
		return &site{is: fmt.Sprintf("%s is a string and %s is not, so they are never equal (int(%s) reads a number)", text.source, other.source, text.source)}
	}
	own.expr, other.expr = k.comparable(own.expr, other.expr)
	j.probes = append(j.probes, probe{own, never(own, other), never(other, own)})
	j.source.groups = append(j.source.groups, other)
}

// alone compiles a part of an expression once more, and says what it reads.
func (k *compiler) alone(n ast.Node) (compiled, sources) {
	part := *k
	part.nodes, part.read = 0, 0
	e, t := part.node(n)
	return compiled{source: n.String(), expr: e, types: t}, part.read
}

func (s *schema) joinNamed(name string) *join {
	if i := slices.IndexFunc(s.joins, func(j *join) bool { return j.name == name }); i >= 0 {
		return s.joins[i]
	}
	return nil
}

// joinOf returns the join with whose name a path begins; nil if there is none.
func (k *compiler) joinOf(n *ast.MemberNode) *join {
	for range MaxDepth {
		switch inner := n.Node.(type) {
		case *ast.IdentifierNode:
			return k.joinNamed(inner.Value)
		case *ast.MemberNode:
			n = inner
		default:
			return nil
		}
	}
	return nil
}

// ofPartner compiles a.city, a.key[0] or a["odd name"] as the same without a, on the partner.
func (k *compiler) ofPartner(j *join, n *ast.MemberNode) (expr, types) {
	k.read |= j.bit()
	side := *k
	side.schema = j.schema
	e, t := side.node(k.withoutJoin(n))
	if field, ok := e.(fieldExpr); ok { // otherwise the name of the join is repeated, and e reads the partner
		e = &partnerExpr{join: j.index, field: field, declared: j.schema.declaredOf(field)}
		if !slices.Contains(j.carried, field) {
			j.carried = append(j.carried, field)
		}
	}
	return e, t
}

// partnerExpr reads a field of the current partner in a join.
type partnerExpr struct {
	join     int
	field    fieldExpr // in the inputs of the join's source
	declared declared
}

func (e *partnerExpr) eval(f *frame, rows selection, out *vector) {
	switch {
	case f.partners == nil:
		e.field.eval(f, rows, out)
	case f.partners[e.join] == nil:
		out.setConstant(null)
	default:
		f.load(out, &f.partners[e.join][e.field], rows)
	}
}

// withoutJoin removes the name of a join from the beginning of a path.
func (k *compiler) withoutJoin(n *ast.MemberNode) ast.Node {
	if n.Optional || n.Method {
		k.fail(n, "methods and ?. can't be used here")
	}
	rest := *n
	if inner, ok := n.Node.(*ast.MemberNode); ok {
		rest.Node = k.withoutJoin(inner)
		return &rest
	}
	first := &ast.IdentifierNode{Value: valueName}
	first.SetLocation(n.Location())
	if name, ok := n.Property.(*ast.StringNode); ok && isName(name.Value) && name.Value != "null" {
		first.Value = name.Value
		return first
	}
	rest.Node = first
	return &rest
}

// Table has the records of a joined source. Once it is filled, any number of scans can use it at the same time.
type Table struct {
	rows      []byte   // each: the key of the join as a text, and the value of the row
	starts    []uint32 // of the rows, in the order of their keys
	kinds     Kinds
	projected bool // the rows are those of NewSide, and not of NewJoined
}

// Kinds has, for each equality of a join, the set of the classes of the values that the joined source has.
type Kinds []byte

// add adds the classes in the key of a row.
func (k Kinds) add(key []byte) {
	d := newDecoder(key)
	for i := range k {
		k[i] |= 1 << d.value().kind.class()
	}
}

// NewTable returns an empty table for the rows of NewJoined, with capacity for the given number of rows and total size in bytes.
func (p *Pipeline) NewTable(join int, rows, size uint64) *Table {
	return &Table{rows: make([]byte, 0, size), starts: make([]uint32, 0, rows), kinds: make(Kinds, len(p.plan.joins[join].probes))}
}

// NewSideTable is NewTable for the rows of NewSide.
func (p *Pipeline) NewSideTable(join int, rows, size uint64) *Table {
	t := p.NewTable(join, rows, size)
	t.projected = true
	return t
}

// TableSize returns the memory of a table.
func TableSize(rows, size uint64) uint64 { return size + 4*rows }

// Add adds a row that the scan of the joined source has made. Rows must come in order.
func (t *Table) Add(key, value []byte) {
	t.kinds.add(key)
	t.starts = append(t.starts, uint32(len(t.rows)))
	t.rows = append(wire.AppendBytes(t.rows, key), value...)
}

// search returns the position of the first row whose key is not less than key.
func (t *Table) search(key []byte) int {
	return sort.Search(len(t.starts), func(i int) bool {
		d := newDecoder(t.rows[t.starts[i]:])
		return bytes.Compare(d.Bytes(), key) >= 0
	})
}

// searchCache remembers results of Table.search by the hash of their keys. Each is the first row with its key.
type searchCache [1024]uint32

func (c *searchCache) search(t *Table, key []byte) int {
	at := &c[xxhash.Sum64(key)%uint64(len(c))]
	if _, found := t.partner(int(*at), key); !found {
		*at = uint32(t.search(key))
	}
	return int(*at)
}

// partner returns the value of the row at a position, if it has the key.
func (t *Table) partner(i int, key []byte) (row []byte, found bool) {
	if i >= len(t.starts) {
		return nil, false
	}
	end := len(t.rows)
	if i+1 < len(t.starts) {
		end = int(t.starts[i+1])
	}
	d := newDecoder(t.rows[t.starts[i]:end])
	found = bytes.Equal(d.Bytes(), key)
	return d.Rest(), found
}

// joinValue returns what an equality of a join compares; null if nothing is equal to it. An integer beyond 64 bits becomes its
// nearest float.
func (f *frame) joinValue(c *compiled) value {
	v := f.single(c.expr)
	if v.kind == kindJSON {
		f.mismatch(v, aScalar, 0)
		return null
	}
	if v.kind == kindFloat {
		v.text = nil
	}
	return v.normal()
}

// appendProbe appends the key by which the partners of a record are found. possible is false if there can't be any.
// Unless it is exact, records with the key may not fit the condition.
func (j *join) appendProbe(dst []byte, f *frame, kinds Kinds) (_ []byte, possible, exact bool) {
	exact = !j.residual
	for i := range j.probes {
		p := &j.probes[i]
		v := f.joinValue(&p.compiled)
		switch has := types(kinds[i]); {
		case v.kind == kindNull:
		case has&(1<<v.kind.class()) != 0:
			dst, exact = appendValue(dst, v), exact && !v.isHuge()
			continue
		case v.kind == kindText && has != 0:
			f.mismatch(v, p.isText, 0)
		case has&tText != 0:
			f.mismatch(v, p.isOther, 0)
		}
		return dst, false, exact
	}
	return dst, true, exact
}
