package operators

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/record/columns"
)

// Pipeline is a compiled pipeline. Its stages make rows, each a key and a value, which the caller sorts by their keys between
// two stages:
//
//	NewJoined  records ─▶ key of the join        | the record            the rows of a Table
//	NewSide    records ─▶ key of the join        | the fields in use     the same, from version.Queries on
//	NewScan    records ─▶ group                  | its aggregates so far, or else as the last three lines
//	NewProbe   records ─▶ key of a shuffled join | the fields in use     or as NewScan, if no such join is left
//	NewMerge   those   ─▶ as NewProbe
//	NewGroups  groups  ─▶ order, and then group  | cells                 for a client
//	                   ─▶ key in the target      | JSON object           for a keyspace
//	                   ─▶ order, and then group  | both of these         for a keyspace that takes the first rows: see Unwrap
//
// It is immutable, and any number of stages can use it concurrently.
type Pipeline struct {
	plan    *plan
	grouped bool
	order   []sortColumn
	tie     expr // the key of the record, which orders equal rows; nil unless the rows of a projection are sorted
	inTable expr // tells the records of a partitioned table from the other keys before they are joined; may be nil
	top     uint64
	usage   usage
	key     template // nil: the rows are for a client
	members [][]byte // the names of the columns in a JSON object, with what precedes them; nil: records keep their values
}

// NewPipeline compiles a pipeline. An invalid one is an *api.InvalidArgumentError or an *api.LimitError.
func NewPipeline(m *locuspb.Pipeline) (*Pipeline, error) {
	if len(m.Joins) > MaxJoins {
		return nil, &api.LimitError{What: "joins of a query", Limit: MaxJoins, Got: int64(len(m.Joins))}
	}
	p, err := compilePipeline(m)
	if err != nil {
		return nil, &api.InvalidArgumentError{Reason: err.Error()}
	}
	return p, nil
}

func queryOf(s *locuspb.Source) *Query {
	return &Query{Where: s.GetWhere(), Key: s.GetKey(), Delimiter: s.GetDelimiter(), Layout: s.GetLayout(), Types: s.GetTypes()}
}

func compilePipeline(m *locuspb.Pipeline) (*Pipeline, error) {
	q := queryOf(m.Source)
	q.GroupBy = m.GroupBy
	q.Aggregates = m.Aggregates
	q.Select = m.Select
	q.Having, q.ExactDecimals = m.Having, m.ExactDecimals
	s, err := newSchema(q)
	if err != nil {
		return nil, err
	}
	for _, j := range m.Joins {
		if err := s.addJoin(j); err != nil {
			return nil, fmt.Errorf("join %s: %w", j.As, err)
		}
	}
	groups, selects := len(split(m.GroupBy))+len(split(m.Aggregates)) > 0, len(split(m.Select)) > 0
	p := &Pipeline{grouped: groups || !selects && m.Into == 0, top: m.Top}
	switch {
	case groups && selects:
		err = errors.New("a projection can't be combined with groups or aggregates")
	case m.Offset > 0 && m.Top == 0 && m.Into != 0:
		err = errors.New("a keyspace keeps rows in the order of their keys; an offset can only be used with top")
	case m.Offset+m.Top < m.Top:
		err = errors.New("the sum of offset and top is too large")
	case p.grouped:
		p.plan, err = s.aggregation(q)
	default:
		p.plan, err = s.projection(q)
	}
	if err == nil {
		err = p.addOrder(m.By, s)
	}
	if err == nil && m.Into != 0 {
		err = p.addTarget(m, s)
	}
	if err != nil {
		return nil, err
	}
	if m.Map != "" && slices.ContainsFunc(s.ambiguous, func(a ambiguousName) bool { return a.name == keyName }) && (selects || groups) {
		s.remark("key is empty: the outputs of a map function have no keys")
	}
	if len(m.Joins) > 0 && !p.grouped && selectsAll(split(m.Select)) {
		s.remark("the rows contain only the record, not the joined records: select their fields, as in %s.key", m.Joins[0].As)
	}
	if p.inTable, err = s.tableTest(q); err != nil {
		return nil, err
	}
	p.plan.takeNotes(s)
	p.usage = s.usage
	p.usage.add(usage{extended: m.Offset > 0})
	for _, j := range s.joins {
		j.finish(s, p.Sorted())
		p.usage.add(j.schema.usage)
	}
	if !p.grouped && p.Sorted() {
		p.tie = s.input(columns.WholeKey())
	}
	return p, nil
}

// takeNotes lets the accumulators of a plan collect notes about all that was compiled with a schema.
func (p *plan) takeNotes(s *schema) {
	p.notes = true
	p.namedFields = s.namedFields
	p.parts = s.parts
	p.remarks = s.remarks
	p.ambiguous = s.ambiguous
}

// column returns the position of a column in a row. Any other expression is computed too, without being returned.
func (p *Pipeline) column(name string, s *schema) (int, error) {
	if i := p.plan.column(name); i >= 0 {
		return i, nil
	}
	if i := slices.IndexFunc(p.plan.groups, func(g compiled) bool { return g.source == strings.TrimSpace(name) }); i >= 0 {
		return i, nil
	}
	if p.grouped {
		return p.plan.orderCell(name, s)
	}
	if len(p.plan.arguments) >= 2*MaxExpressions {
		return 0, fmt.Errorf("the query has more than %d expressions", 2*MaxExpressions)
	}
	c, err := compileNamed(name, s)
	if err == nil && c.constants.whole { // in SQL it would be the position or the name of a column
		hint := "; use a column name, not a number"
		if c.constants.name != "" {
			hint = s.written(c.constants.name)
		}
		err = fmt.Errorf("it is a constant, the same for all records%s", hint)
	}
	p.plan.arguments = append(p.plan.arguments, argument{compiled: c})
	return len(p.plan.arguments) - 1, err
}

var nullsFirst, nullsLast = regexp.MustCompile(`(?i)\snulls\s+first\s*$`), regexp.MustCompile(`(?i)\snulls\s+last\s*$`)

func (p *Pipeline) addOrder(by string, s *schema) error {
	if err := checkLengths(by); err != nil {
		return err
	}
	list := split([]string{by})
	if len(list) > MaxExpressions {
		return fmt.Errorf("order by: %d columns exceed the limit of %d", len(list), MaxExpressions)
	}
	if len(list) == 0 && p.grouped && p.top > 0 {
		list = []string{p.plan.columns[0].name + " desc"}
	}
	for _, item := range list {
		if nullsFirst.MatchString(item) {
			return fmt.Errorf("order by %q: nulls come last; a projection can order by x == null before x", strings.TrimSpace(item))
		}
		name, ascending := cutDirection(nullsLast.ReplaceAllString(item, ""))
		i, err := p.column(name, s)
		if err != nil {
			return fmt.Errorf("order by %q: %w", strings.TrimSpace(item), err)
		}
		if err := p.plan.checkOrder(i); err != nil {
			return err
		}
		c := sortColumn{column: i, ascending: ascending}
		if p.grouped {
			c.declared = p.plan.declaredAt(i)
		} else if c.declared = p.plan.arguments[i].declared; c.declared == "" {
			s.markCompared(p.plan.arguments[i].expr)
		}
		p.order = append(p.order, c)
	}
	return nil
}

func (p *Pipeline) addTarget(m *locuspb.Pipeline, s *schema) (err error) {
	if p.order != nil && p.top == 0 {
		return errors.New("a keyspace keeps rows in the order of their keys; an order can only be used to select the top rows")
	}
	if p.key, err = p.plan.parseTemplate(m.IntoKey, func(name string) (int, error) { return p.column(name, s) }); err != nil {
		return fmt.Errorf("the key of the rows, %.80q: %w", m.IntoKey, err)
	}
	if !p.grouped && selectsAll(split(m.Select)) {
		return nil
	}
	names := p.plan.columnNames()
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			return fmt.Errorf("two columns have the name %q: rename one of them with \"as\"", name)
		}
		p.members = append(p.members, append(gjson.AppendJSONString([]byte{','}, name), ':'))
	}
	p.members[0][0] = '{'
	return nil
}

// Grouped reports whether the rows of the scans have to pass through NewGroups.
func (p *Pipeline) Grouped() bool { return p.grouped }

// Sorted reports whether the order of the rows matters, so that none can be used before all are made. Otherwise the rows of each
// scan are in the order of their records.
func (p *Pipeline) Sorted() bool { return p.grouped || p.order != nil || p.key != nil }

// Columns returns the number of cells in a row for a client.
func (p *Pipeline) Columns() int { return len(p.plan.names) + len(p.plan.columns) }

// Summary returns the result of the query without rows. scans has the summaries of the scans, and joined those of each join.
func (p *Pipeline) Summary(scans [][]byte, joined [][][]byte) (api.QueryResult, error) {
	out, _, err := p.plan.summaryOf(scans)
	if err != nil {
		return out, err
	}
	for i, summaries := range joined {
		j := p.plan.joins[i]
		side, notes, err := j.source.summaryOf(summaries)
		if err != nil {
			return out, err
		}
		j.addNotes(&out, side, notes)
	}
	return out, nil
}

func (p *plan) summaryOf(summaries [][]byte) (api.QueryResult, *notes, error) {
	a, expiring := newAccumulator(p), false
	for _, s := range summaries {
		d := newDecoder(s)
		expiring = d.Byte() != 0 || expiring
		if err := a.merge(d.Rest()); err != nil {
			return api.QueryResult{}, nil, err
		}
	}
	out := p.summary(a)
	if expiring {
		out.Notes = append(out.Notes, "some records that were read have a time to live, and the rows have none; locus expire (DB.ExpireSpan) gives them one")
	}
	return out, a.notes, nil
}

// addNotes adds what the scans of a joined source have found to the result of the query.
func (j *join) addNotes(out *api.QueryResult, side api.QueryResult, n *notes) {
	for i := range j.source.namedFields {
		f, own := &j.source.namedFields[i], i < len(j.schema.namedFields)
		switch at := slices.IndexFunc(out.Missing, func(m api.QueryMissing) bool { return m.Field == f.name() }); {
		case own && !n.found[i] && side.Records > 0:
			out.Missing = append(out.Missing, api.QueryMissing{Field: j.qualify(fieldName(f.path)), Nearest: j.qualify(n.nearest[i].name)})
		case !own && n.found[i] && at >= 0:
			out.Missing[at].Nearest = j.qualify(fieldName(f.path))
		}
	}
	out.Skipped = append(out.Skipped, side.Skipped...)
	if side.Matched == 0 {
		side.Notes = append(side.Notes, "it has no record that could match")
	}
	for _, note := range side.Notes {
		out.Notes = append(out.Notes, "join "+j.name+": "+note)
	}
}

// qualify puts the name of the join before that of a field. An empty name stays empty.
func (j *join) qualify(field string) string {
	if rest, ok := strings.CutPrefix(field, valueName+"["); ok && rest != `"key"]` && rest != `"value"]` {
		return j.name + "[" + rest
	} else if field != "" {
		return j.name + "." + field
	}
	return ""
}
