package operators

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/text/exactjson"
	"github.com/locuskv/locus/internal/text/jsonlimit"
)

// Query is a query, as the client sends it.
type Query = api.Query

// Limits of a query.
const (
	MaxExpressions = 32       // groups and aggregates together, or projections
	MaxGroups      = 100_000  // groups of one query
	MaxMemory      = 64 << 20 // bytes of memory for the groups of one part of a run
	MaxEncoded     = 8 << 20  // bytes of an encoded accumulator, and of a result
	MaxTop         = MaxGroups
)

// plan is a compiled query. It is immutable, and any number of runs can use it concurrently.
type plan struct {
	where     *compiled
	groups    []compiled
	arguments []argument
	columns   []column // aggregates or projections
	visible   int      // number of aggregates that are returned, which is known before they are compiled
	hidden    []column // aggregates and derived expressions that are computed but not returned
	having    *compiled
	names     []string // names of the group columns
	by        int      // position of the result column to order by; -1: by group
	ascending bool
	top       int // number of rows to return; 0: all
	offset    int // number of rows to leave out before them
	inputs    *inputs
	joins     []*join
	typed     bool // it reads a table

	notes       bool // whether accumulators collect notes; nodes of earlier versions can't decode them
	namedFields []namedField
	ambiguous   []ambiguousName
	remarks     []string
	parts       map[string]int
}

// argument is an expression whose values are aggregated. Aggregates of the same expression share it.
type argument struct {
	compiled
	features features
	gap      uint64   // of sessions
	second   expr     // of corr
	sites    [2]*site // of both expressions of corr
}

type column struct {
	name, source string
	aggregate
	argument int       // position in plan.arguments; -1: the aggregate counts records
	declared declared  // of its values
	derived  *compiled // nil unless it is an expression over other cells of the row
	// rounded says that the column depends on sums of floats, if there are any. These may differ when they are computed again.
	rounded bool
}

// expressions returns the sources of all expressions whose type errors are counted, in the order of
// accumulator.mistyped.
func (p *plan) expressions() (list []string) {
	where := ""
	if p.where != nil {
		where = p.where.source
	}
	list = append(list, where)
	for _, g := range p.groups {
		list = append(list, g.source)
	}
	for _, a := range p.arguments {
		list = append(list, a.source)
	}
	for _, j := range p.joins {
		list = append(list, j.on.source)
	}
	return list
}

func (p *plan) expressionCount() int { return 1 + len(p.groups) + len(p.arguments) + len(p.joins) }

// newPlan compiles an aggregation query.
func newPlan(q *Query) (*plan, error) {
	s, err := newSchema(q)
	if err != nil {
		return nil, err
	}
	return s.aggregation(q)
}

func (s *schema) aggregation(q *Query) (*plan, error) {
	p, err := s.filter(q.Where)
	if err != nil {
		return nil, err
	}
	if len(q.Select) > 0 && (!q.Notes || len(q.GroupBy)+len(q.Aggregates) > 0) {
		return nil, errors.New("a projection is streamed (by locus.select, in Go by DB.Select), and can't be combined with groups or aggregates")
	}
	groups, sources := split(q.GroupBy), split(q.Aggregates)
	if len(sources) == 0 {
		sources = []string{"count()"}
	}
	if n := len(groups) + len(sources); n > MaxExpressions {
		return nil, fmt.Errorf("%d groups and aggregates exceed the limit of %d", n, MaxExpressions)
	}
	for _, g := range groups {
		source, name := cutAlias(g)
		c, err := compileNamed(source, s)
		if _, _, aggregate := parseAggregate(source); err != nil && aggregate == nil {
			err = fmt.Errorf("%q is an aggregate: ask for it as one (--agg, Aggregates), and it is computed for each group", source)
		}
		if err != nil {
			return nil, fmt.Errorf("group: %w", err)
		}
		s.remarkColumn(&c, true)
		c.expr = s.sortKeys(c.declared, c.expr)
		p.groups, p.names = append(p.groups, c), append(p.names, name)
	}
	p.visible = len(sources)
	for _, a := range sources {
		if err := p.addColumn(a, s); err != nil {
			return nil, err
		}
	}
	if err := p.addHaving(q.Having, s); err != nil {
		return nil, err
	}
	if err := p.order(q, s); err != nil {
		return nil, err
	}
	if len(q.Select) > 0 { // the client wants notes about a projection: search for its fields too
		for _, source := range selected(q.Select) {
			source, _ = cutAlias(source)
			if _, err := compileNamed(source, s); err != nil {
				return nil, fmt.Errorf("select: %w", err)
			}
		}
	}
	p.notes = q.Notes
	p.namedFields = s.namedFields
	p.parts = s.parts
	p.remarks = s.remarks
	if len(q.Select) == 0 {
		p.ambiguous = s.ambiguous
	}
	return p, nil
}

// filter begins a plan with its condition, which may be empty.
func (s *schema) filter(where string) (*plan, error) {
	p := &plan{by: -1, inputs: &s.inputs, joins: s.joins, typed: len(s.declared) > 0}
	if strings.TrimSpace(where) != "" {
		c, err := compile(where, s)
		if err == nil && c.types&tBool == 0 {
			err = &ExpressionError{Expression: c.source, Reason: fmt.Sprintf("a condition must be true or false, and this is %s", c.types)}
		}
		if err == nil && len(c.constants.tests) > 0 {
			err = s.refuseConstant(&c, "a condition needs a field")
		}
		if err != nil {
			return nil, fmt.Errorf("where: %w", err)
		}
		s.remarkTests(&c)
		p.where = &c
	}
	return p, nil
}

// addColumn compiles an aggregate or an expression over aggregates, which may have a name.
func (p *plan) addColumn(text string, s *schema) error {
	source, name := cutAlias(text)
	col, err := p.compileAggregate(source, s)
	if _, _, syntax := parseAggregate(source); syntax != nil {
		if calls := aggregateCalls(source); len(calls) == 0 { // it may use earlier columns
			if derived, failed := p.derive(source, s); failed == nil {
				col, err = derived, nil
			}
		} else if calls[0].text != source {
			if col, err = p.derive(source, s); err != nil {
				err = fmt.Errorf("aggregate: %w", err)
			}
		}
	}
	col.name = name
	p.columns = append(p.columns, col)
	return err
}

// compileAggregate compiles the call of an aggregate, and adds its argument to the plan.
func (p *plan) compileAggregate(source string, s *schema) (column, error) {
	a, inner, err := parseAggregate(source)
	if err != nil {
		return column{}, err
	}
	s.extended = s.extended || a.needs&(featExact|featPairs) != 0
	col := column{source: source, aggregate: a, argument: -1, rounded: a.needs&(featNumbers|featPairs) != 0}
	col.gives = tNumber
	if inner == "" {
		return col, nil
	}
	arg := argument{gap: a.gap}
	arg.compiled, err = s.argumentOf(a, inner)
	if err == nil && a.second != "" {
		var y compiled
		y, err = s.argumentOf(a, a.second)
		arg.second, arg.sites = y.expr, [2]*site{{operand: arg.source, number: true}, {operand: y.source, number: true}}
		arg.source += ", " + y.source
	}
	if err != nil {
		return column{}, fmt.Errorf("aggregate %q: %w", source, err)
	}
	if hint := countHint(&arg.compiled); hint != "" && a.needs == 0 {
		s.remark("%s counts where %s is false, too%s", source, arg.source, hint)
	}
	if a.needs&featLists != 0 {
		col.gives = tJSON
	} else if a.needs == featExtremes {
		col.gives, col.declared = arg.types&tScalar, arg.declared
	}
	if a.needs&featCompared != 0 {
		arg.expr = s.sortKeys(arg.declared, arg.expr)
	} else {
		arg.declared = ""
	}
	col.argument = slices.IndexFunc(p.arguments, func(x argument) bool {
		// The two kinds of exact aggregates keep different values: only quantiles round large integers and skip strings.
		return x.source == arg.source && x.declared == arg.declared && x.gap == a.gap && (x.features|a.needs)&featExact != featExact
	})
	if col.argument < 0 {
		col.argument = len(p.arguments)
		p.arguments = append(p.arguments, arg)
	}
	p.arguments[col.argument].features |= a.needs
	return col, nil
}

// argumentOf compiles an expression whose values an aggregate takes.
func (s *schema) argumentOf(a aggregate, source string) (compiled, error) {
	c, err := compileNamed(source, s)
	if err == nil && c.types == tText && a.takes&tText == 0 && source == valueName && !s.fixed {
		// The record's own value is a text, which the aggregate can't take. So the JSON field named value must be
		// meant.
		s.ambiguous = s.ambiguous[:len(s.ambiguous)-1]
		c, err = compile(valueName+"."+source, s)
	}
	if err == nil && c.types == tText {
		err = s.refuseConstant(&c, "an aggregate needs a field")
	}
	if err == nil && c.types != tNothing && c.types&a.takes == 0 {
		err = &ExpressionError{Expression: c.source, Reason: fmt.Sprintf("the aggregate takes %s, and this is %s%s", a.takes, c.types, countHint(&c))}
	}
	if err == nil {
		s.remarkTests(&c)
	}
	return c, err
}

// countHint returns the end of a message about an aggregate of a condition: how to count the records that fulfil it.
func countHint(c *compiled) string {
	if c.types != tBool || isName(c.source) {
		return ""
	}
	return fmt.Sprintf("; sum(%s ? 1 : 0) counts where it is true", c.source)
}

// order finds the result column to order rows by.
func (p *plan) order(q *Query, s *schema) (err error) {
	if q.Top < 0 || q.Top > MaxTop {
		return fmt.Errorf("top %d is not between 0 and %d", q.Top, MaxTop)
	}
	if q.Offset < 0 {
		return fmt.Errorf("offset %d is negative", q.Offset)
	}
	p.top = q.Top
	p.offset = q.Offset
	s.extended = s.extended || q.Offset > 0
	if q.By == "" {
		if q.Top > 0 {
			p.by = len(p.groups) // the first aggregate
		}
		return p.checkOrder(p.by)
	}
	by, ascending := cutDirection(q.By)
	p.ascending = ascending
	if p.by, err = p.orderCell(by, s); err != nil {
		return fmt.Errorf("order by %q: %w", q.By, err)
	}
	return p.checkOrder(p.by)
}

// cutDirection removes "asc" or "desc" from the end of a column by which rows are ordered.
func cutDirection(by string) (column string, ascending bool) {
	by = strings.TrimSpace(by)
	if i := strings.LastIndexByte(by, ' '); i > 0 {
		switch strings.ToLower(by[i+1:]) {
		case "asc":
			return by[:i], true
		case "desc":
			return by[:i], false
		}
	}
	return by, false
}

// columnNames returns the names of all columns of a result.
func (p *plan) columnNames() []string {
	names := slices.Clone(p.names)
	for _, c := range p.columns {
		names = append(names, c.name)
	}
	return names
}

// column returns the position of the result column with a name; -1 if there is none. Spaces don't count.
func (p *plan) column(name string) int {
	plain := func(s string) string { return strings.Join(strings.Fields(s), "") }
	return slices.IndexFunc(p.columnNames(), func(n string) bool { return plain(n) == plain(name) })
}

func (p *plan) noSuchColumn() error {
	return fmt.Errorf("there is no such column; the columns are %s", strings.Join(p.columnNames(), ", "))
}

// checkOrder refuses to order rows by a column that contains lists.
func (p *plan) checkOrder(column int) error {
	if c := p.columnAt(column); c != nil && c.gives == tJSON {
		return fmt.Errorf("order by %q: that is a list; name another column to order by, for example count()", c.name)
	}
	return nil
}

// GroupsOf returns the part of an encoded query that determines its groups and their aggregates. Queries that differ
// only in the order, the number or the names of what they return have equal parts.
func GroupsOf(encoded []byte) []byte {
	var q Query
	if json.Unmarshal(encoded, &q) != nil {
		return encoded
	}
	var hidden []string // the order and the condition matter only through the aggregates that they add
	if len(aggregateCalls(q.By))+len(aggregateCalls(q.Having)) > 0 {
		p, err := newPlan(&q)
		if err != nil {
			return encoded
		}
		for _, c := range p.hidden {
			if c.derived == nil {
				hidden = append(hidden, c.source)
			}
		}
	}
	q.By = ""
	q.Top = 0
	q.Offset = 0
	q.Having = strings.Join(hidden, ",")
	q.GroupBy, q.Aggregates = withoutNames(q.GroupBy), withoutNames(q.Aggregates)
	out, err := json.Marshal(&q)
	if err != nil {
		return encoded
	}
	return out
}

func withoutNames(lists []string) (sources []string) {
	for _, text := range split(lists) {
		source, _ := cutAlias(text)
		sources = append(sources, source)
	}
	return sources
}

// Columns returns the column names of a projection. Its rows don't contain them.
func Columns(selects []string) (names []string) {
	for _, source := range selected(selects) {
		_, name := cutAlias(source)
		names = append(names, name)
	}
	return names
}

// selected returns the expressions of a projection.
func selected(lists []string) []string {
	list := split(lists)
	if selectsAll(list) {
		return []string{keyName, valueName}
	}
	return list
}

// selectsAll reports whether the expressions of a projection stand for the whole record.
func selectsAll(list []string) bool {
	return len(list) == 0 || len(list) == 1 && strings.TrimSpace(list[0]) == "*"
}

// newProjection compiles a projection query.
func newProjection(q *Query) (*plan, error) {
	s, err := newSchema(q)
	if err != nil {
		return nil, err
	}
	return s.projection(q)
}

func (s *schema) projection(q *Query) (*plan, error) {
	p, err := s.filter(q.Where)
	if err != nil {
		return nil, err
	}
	if len(q.GroupBy) > 0 || len(q.Aggregates) > 0 || q.By != "" || q.Top != 0 {
		return nil, errors.New("a projection can't be combined with groups, aggregates or an order")
	}
	if strings.TrimSpace(q.Having) != "" {
		return nil, errors.New("having is a condition on groups, and a projection has none; use where")
	}
	if q.Offset != 0 {
		return nil, errors.New("the ranges stream a projection independently, so its offset needs DB.Select or a pipeline")
	}
	list := selected(q.Select)
	if len(list) > MaxExpressions {
		return nil, fmt.Errorf("%d projections exceed the limit of %d", len(list), MaxExpressions)
	}
	for _, source := range list {
		source, name := cutAlias(source)
		c, err := compileNamed(source, s)
		if err != nil {
			return nil, fmt.Errorf("select: %w", err)
		}
		s.remarkColumn(&c, false)
		p.columns = append(p.columns, column{name: name, argument: len(p.arguments)})
		p.arguments = append(p.arguments, argument{compiled: c})
	}
	p.remarks = s.remarks
	return p, nil
}

// planCache holds the plans of recent queries. A node gets the same query for each part of a range, and for each
// merge.
type planCache struct {
	function string
	compile  func(*Query) (*plan, error)

	mu struct {
		sync.Mutex
		list map[string]*plan
	}
}

const maxPlans = 64

func (c *planCache) get(arg []byte) (*plan, error) {
	c.mu.Lock()
	p := c.mu.list[string(arg)]
	c.mu.Unlock()
	if p != nil {
		return p, nil
	}
	q, err := decodeQuery(c.function, arg)
	if err != nil {
		return nil, err
	}
	p, err = c.compile(q)
	if limit, ok := errors.AsType[*api.LimitError](err); ok {
		return nil, limit
	}
	if err != nil {
		return nil, &api.InvalidArgumentError{Reason: err.Error()}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.list == nil || len(c.mu.list) >= maxPlans {
		c.mu.list = make(map[string]*plan)
	}
	c.mu.list[string(arg)] = p
	return p, nil
}

// decodeQuery decodes the argument of a function that takes a query.
func decodeQuery(function string, arg []byte) (*Query, error) {
	q := new(Query)
	err := jsonlimit.Check(arg, jsonlimit.Definition)
	if err == nil {
		err = exactjson.Unmarshal(arg, q)
	}
	if err != nil {
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q takes a query as JSON: %s", function, jsonReason(err))}
	}
	if name, found := unknownField(arg); found {
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("the query of function %q has no field %q: it takes %s", function, name, strings.Join(queryFields, ", "))}
	}
	return q, nil
}

// queryFields are the names of the fields of a Query in JSON, sorted.
var queryFields = func() (names []string) {
	for f := range reflect.TypeFor[Query]().Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}()

// unknownField returns a field of a query that a Query doesn't have, if there is one. Without a misspelt "where",
// a query would silently count all records. Letters of either case are the same, as for encoding/json.
func unknownField(arg []byte) (name string, found bool) {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(arg, &fields) // a Query was decoded from it
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if !slices.ContainsFunc(queryFields, func(known string) bool { return strings.EqualFold(known, name) }) {
			return name, true
		}
	}
	return "", false
}

// jsonReason says what is wrong with a query. The message of encoding/json names types of Go.
func jsonReason(err error) string {
	var wrong *json.UnmarshalTypeError
	if !errors.As(err, &wrong) {
		return err.Error()
	}
	return fmt.Sprintf("%s can't be of the type %s", cmp.Or(wrong.Field, "it"), wrong.Value)
}
