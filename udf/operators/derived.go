package operators

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/locuskv/locus/api"
)

// A derived expression, such as max(v) - min(v), is evaluated once for each finished group. It reads the cells of the
// group's row: the values of the groups, then plan.columns, then plan.hidden.
//
// The parser of expressions can't read count(*) or p99.9(x). So the calls of aggregates are found among the tokens and
// compiled as columns, and the parser gets the text with a name in the place of each call.

// aggregateCall is the call of an aggregate in a text.
type aggregateCall struct {
	text       string
	begin, end int // in characters
	cell       int
}

// aggregateCalls returns the outermost calls of aggregates in a text.
func aggregateCalls(source string) (calls []aggregateCall) {
	text := []rune(source)
	list := tokens(text)
	for i := 0; i < len(list); i++ {
		if list[i].kind != tokenWord || i > 0 && list[i-1].text == "." {
			continue
		}
		open := i + 1
		if open+1 < len(list) && list[open].text == "." && list[open+1].kind == tokenNumber { // p99.9
			open += 2
		}
		if open == len(list) || list[open].text != "(" || !isAggregate(strings.ToLower(string(text[list[i].begin:list[open-1].end]))) {
			continue
		}
		last := closing(list, open)
		if last < 0 {
			break
		}
		begin, end := list[i].begin, list[last].end
		calls, i = append(calls, aggregateCall{text: string(text[begin:end]), begin: begin, end: end}), last
	}
	return calls
}

// closing returns the position of the parenthesis that closes another one, or -1.
func closing(list []token, open int) int {
	for i, depth := open, 0; i < len(list); i++ {
		switch list[i].text {
		case "(":
			depth++
		case ")":
			depth--
			if depth == 0 {
				return i
			}
		}
	}
	return -1
}

// sameTokens reports whether two texts differ at most in the spaces between their tokens.
func sameTokens(a, b string) bool {
	return slices.EqualFunc(tokens([]rune(a)), tokens([]rune(b)), func(x, y token) bool { return x.text == y.text })
}

// rowScope resolves the names of one derived expression.
type rowScope struct {
	plan  *plan
	calls []aggregateCall
	reads []int // the cells that the expression reads
}

// mask replaces each call by a name of the same length, so that errors keep their positions.
func (r *rowScope) mask(source string) string {
	text := []rune(source)
	for _, c := range r.calls {
		fill(text[c.begin:c.end], '_')
		text[c.end-1] = ' ' // a word may follow the parenthesis directly
	}
	return string(text)
}

// unmasker gives the names that stand for calls the text of their calls.
type unmasker struct{ *compiler }

func (u unmasker) Visit(n *ast.Node) {
	if name, ok := (*n).(*ast.IdentifierNode); ok {
		at := u.column(name.Location().From) - 1
		if i := slices.IndexFunc(u.row.calls, func(c aggregateCall) bool { return c.begin == at }); i >= 0 {
			name.Value = u.row.calls[i].text
		}
	}
}

// find returns the cell that a node stands for: a call, the expression of a group, or the name of a column. It returns -1
// if there is none.
func (r *rowScope) find(n ast.Node) int {
	text := n.String()
	if i := slices.IndexFunc(r.calls, func(c aggregateCall) bool { return c.text == text }); i >= 0 {
		return r.calls[i].cell
	}
	if i := slices.IndexFunc(r.plan.groups, func(g compiled) bool { return !g.constants.whole && g.root.String() == text }); i >= 0 {
		return i
	}
	if _, ok := n.(*ast.IdentifierNode); ok {
		return slices.Index(r.plan.columnNames(), text)
	}
	return -1
}

// cell compiles a node of a derived expression that reads a cell. It returns nil for other nodes.
func (k *compiler) cell(n ast.Node) (expr, types) {
	p := k.row.plan
	if i := k.row.find(n); i >= 0 {
		k.row.reads = append(k.row.reads, i)
		if i < len(p.groups) {
			return cellExpr(i), p.groups[i].types
		}
		return cellExpr(i), p.columnAt(i).gives
	}
	switch n.(type) {
	case *ast.IdentifierNode, *ast.MemberNode:
		if !isNull(n) {
			k.fail(n, "%s is neither a group nor a column; use it in an aggregate, as in max(%[1]s), or in the condition on records (--where)", n)
		}
	}
	return nil, 0
}

// cellExpr reads a cell of the current row.
type cellExpr int

func (e cellExpr) eval(f *frame, _ selection, out *vector) { out.setConstant(f.cells[e]) }

// columnAt returns the column of a cell, or nil if the cell is that of a group.
func (p *plan) columnAt(cell int) *column {
	switch i := cell - len(p.groups); {
	case i >= p.visible && i-p.visible < len(p.hidden):
		return &p.hidden[i-p.visible]
	case i >= 0 && i < len(p.columns):
		return &p.columns[i]
	}
	return nil
}

// hide adds a column that is computed but not returned, and returns its cell.
func (p *plan) hide(c column) (int, error) {
	if len(p.hidden) == MaxExpressions {
		return 0, fmt.Errorf("the query has more than %d aggregates that are not columns", MaxExpressions)
	}
	p.hidden = append(p.hidden, c)
	return len(p.groups) + p.visible + len(p.hidden) - 1, nil
}

// cellOf returns the cell of an aggregate, and adds the aggregate if the plan does not have it.
func (p *plan) cellOf(call string, s *schema) (int, error) {
	same := func(c column) bool { return c.derived == nil && sameTokens(c.source, call) }
	if i := slices.IndexFunc(p.columns, same); i >= 0 {
		return len(p.groups) + i, nil
	}
	if i := slices.IndexFunc(p.hidden, same); i >= 0 {
		return len(p.groups) + p.visible + i, nil
	}
	c, err := p.compileAggregate(call, s)
	if err != nil {
		return 0, err
	}
	return p.hide(c)
}

// errNoCell is the error for a derived expression that is the same for all groups.
var errNoCell = errors.New("it reads no aggregate, group or column")

// derive compiles an expression over aggregates, groups and the columns that precede it.
func (p *plan) derive(source string, s *schema) (_ column, err error) {
	source = strings.TrimSpace(source)
	row := &rowScope{plan: p}
	if len(source) <= MaxSource { // otherwise compile refuses it
		row.calls = aggregateCalls(source)
	}
	for i := range row.calls {
		if row.calls[i].cell, err = p.cellOf(row.calls[i].text, s); err != nil {
			return column{}, err
		}
	}
	s.row, s.extended = row, true
	c, err := compile(source, s)
	s.row = nil
	if err != nil {
		return column{}, err
	}
	if len(row.reads) == 0 {
		return column{}, fmt.Errorf("expression %q: %w", source, errNoCell)
	}
	col := column{name: source, source: source, derived: &c, declared: c.declared, aggregate: aggregate{gives: c.types}}
	for _, cell := range row.reads {
		if from := p.columnAt(cell); from != nil {
			col.rounded = col.rounded || from.rounded
			if from.relative+from.standard+from.share > 0 {
				s.remark("%s uses %s, which is approximate%s", source, from.source, exactHint(from))
			}
		}
	}
	return col, nil
}

// exactHint returns the end of a remark about an approximate column.
func exactHint(c *column) string {
	switch {
	case c.standard > 0:
		return "; exact_distinct is exact"
	case c.relative > 0:
		return "; exact_median and exact_p0 to exact_p100 are exact"
	}
	return ""
}

// addHaving compiles the condition on groups, which may be empty.
func (p *plan) addHaving(source string, s *schema) error {
	if strings.TrimSpace(source) == "" {
		return nil
	}
	c, err := p.derive(source, s)
	if err == nil && c.gives&tBool == 0 {
		err = &ExpressionError{Expression: c.source, Reason: fmt.Sprintf("a condition must be true or false, and this is %s", c.gives)}
	}
	if err != nil {
		return fmt.Errorf("having: %w", err)
	}
	s.remarkTests(c.derived)
	p.having = c.derived
	return nil
}

// orderCell returns the cell by which groups are ordered: that of a column, or of any derived expression.
func (p *plan) orderCell(by string, s *schema) (int, error) {
	if i := p.column(by); i >= 0 {
		return i, nil
	}
	if len(split([]string{by})) > 1 {
		return 0, errors.New("an order by several columns needs a pipeline (in Go, DB.QueryRows)")
	}
	c, err := p.derive(by, s)
	switch {
	case err != nil && len(aggregateCalls(by)) == 0:
		return 0, p.noSuchColumn()
	case err != nil:
		return 0, err
	}
	return p.hide(c)
}

// finish appends the columns of a group to the values of its key, and reports whether the row meets the condition on groups.
//
// A value of the wrong type is an error here. Unlike a record, a group can't be counted as skipped once the scans have
// made their summaries, and it must not vanish without notice.
func (p *plan) finish(cells []value, g *group) (_ []value, keep bool, err error) {
	for i := range p.groups {
		cells[i] = p.groups[i].declared.canonical(cells[i])
	}
	derives := p.having != nil
	for _, list := range [][]column{p.columns, p.hidden} {
		for i := range list {
			switch c := &list[i]; {
			case c.derived != nil:
				cells, derives = append(cells, null), true
			case c.argument < 0:
				cells = append(cells, integer(int64(g.rows)))
			default:
				cells = append(cells, p.arguments[c.argument].declared.result(c.result(&g.cells[c.argument])))
			}
		}
	}
	if !derives {
		return cells, true, nil
	}
	f := frames.Get().(*frame)
	defer f.close()
	f.cells = cells
	for i := len(p.groups); i < len(cells); i++ {
		if c := p.columnAt(i).derived; c != nil {
			if cells[i], err = f.derive(c); err != nil {
				return cells, false, err
			}
		}
	}
	if p.having == nil {
		return cells, true, nil
	}
	v, err := f.derive(p.having)
	if err == nil && v.kind > kindBool {
		err = wrongCell(p.having, typeMismatch{v, aBool})
	}
	return cells, v.isTrue(), err
}

// derive evaluates a derived expression. Its value outlives the frame.
func (f *frame) derive(c *compiled) (value, error) {
	f.seek(0, 1)
	v := f.single(c.expr)
	if f.mistypedRows > 0 {
		return null, wrongCell(c, f.firstMismatch)
	}
	v.text = bytes.Clone(v.text)
	return v, nil
}

func wrongCell(c *compiled, m typeMismatch) error {
	return &api.InvalidArgumentError{Reason: fmt.Sprintf("expression %q has a value of the wrong type in a group: %s", c.source, m.reason(c.source, nil))}
}
