package operators

import (
	"encoding/json"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// Nodes below cluster version 11 know a smaller language, and compute decimal constants as floats. The node that begins a
// query or a job therefore admits it with one of the methods of Gate (rule R1). They leave it to the compiler to refuse
// what is invalid.
//
// A node computes the decimals of a query exactly only if the query says so, and only the node that admits it does. So
// the nodes of one query agree, whichever release coordinates it.

// Gate has the errors of the version gate, each of which is nil if all nodes have the version.
type Gate struct {
	Queries error // of version 11
	Tables  error // of version 14, for in_table
}

// refuse returns the error of a version that expressions need.
func (g Gate) refuse(u usage) error {
	if u.tables && g.Tables != nil {
		return g.Tables
	}
	if u.extended {
		return g.Queries
	}
	return nil
}

// usage says which parts of the language the expressions of a schema use.
type usage struct {
	extended bool // syntax that needs cluster version 11
	tables   bool // in_table
	decimals bool // arithmetic on decimal constants
	differs  bool // which has another result with floats
}

func (u *usage) add(o usage) {
	u.extended = u.extended || o.extended
	u.decimals = u.decimals || o.decimals
	u.differs = u.differs || o.differs
	u.tables = u.tables || o.tables
}

// AdmitRun returns the argument with which a range or map function is to run. Only those of queries change.
func (g Gate) AdmitRun(function string, argument []byte) ([]byte, error) {
	compile := (*schema).aggregation
	if function == api.FunctionSelect {
		compile = (*schema).projection
	} else if function != api.FunctionQuery {
		return argument, nil
	}
	q, err := decodeQuery(function, argument)
	if err != nil {
		return argument, nil
	}
	q.ExactDecimals = true
	s, err := newSchema(q)
	if err == nil {
		_, err = compile(s, q)
	}
	switch {
	case err != nil:
		return argument, nil
	case g.refuse(s.usage) != nil:
		return nil, g.refuse(s.usage)
	case !s.decimals:
		return argument, nil
	case g.Queries != nil:
		q.ExactDecimals, q.Where = false, withFoldedDecimals(q.Where)
	}
	return json.Marshal(q)
}

// QueryOf returns the query that a run has as its argument, or nil if it runs another function.
func QueryOf(function string, argument []byte) *Query {
	if function != api.FunctionQuery && function != api.FunctionSelect {
		return nil
	}
	q, _ := decodeQuery(function, argument)
	return q
}

// AdmitPipeline changes a pipeline into the form in which it is to run.
func (g Gate) AdmitPipeline(m *locuspb.Pipeline) error {
	asked := m.ExactDecimals
	m.ExactDecimals = true
	p, err := NewPipeline(m)
	m.ExactDecimals = asked
	if err != nil {
		return nil
	}
	if err := g.refuse(p.usage); err != nil {
		return err
	}
	m.ExactDecimals = p.usage.decimals && g.Queries == nil
	if p.usage.decimals && g.Queries != nil && m.Source != nil {
		m.Source.Where = withFoldedDecimals(m.Source.Where)
		for _, j := range m.Joins {
			j.On = withFoldedDecimals(j.On)
			if j.Source != nil {
				j.Source.Where = withFoldedDecimals(j.Source.Where)
			}
		}
	}
	return nil
}

// AdmitJob checks the condition of a job, and the expressions of its window. Their decimals are always exact, so the job
// needs the version if that matters.
func (g Gate) AdmitJob(o *locuspb.JobOptions) error {
	w, s := o.GetWindow(), &schema{delimiter: defaultDelimiter}
	_, err := s.aggregation(&Query{Where: o.GetWhere(), GroupBy: w.GetGroupBy(), Aggregates: w.GetAggregates()})
	if err == nil && w.GetTime() != "" {
		_, err = compileNamed(w.GetTime(), s)
	}
	if err != nil {
		return nil
	}
	s.extended = s.extended || s.differs
	return g.refuse(s.usage)
}

// AdmitRun is Gate.AdmitRun with one error for all versions.
func AdmitRun(function string, argument []byte, gate error) ([]byte, error) {
	return Gate{gate, gate}.AdmitRun(function, argument)
}

// AdmitPipeline is Gate.AdmitPipeline with one error for all versions.
func AdmitPipeline(m *locuspb.Pipeline, gate error) error { return Gate{gate, gate}.AdmitPipeline(m) }

// AdmitJob is Gate.AdmitJob with one error for all versions.
func AdmitJob(o *locuspb.JobOptions, gate error) error { return Gate{gate, gate}.AdmitJob(o) }
