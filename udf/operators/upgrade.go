package operators

import (
	"encoding/json"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// Nodes below cluster version 11 know a smaller language, and compute decimal constants as floats. The node that begins a
// query or a job therefore admits it with one of the functions below (rule R1). Each takes the error of the version gate,
// which is nil if all nodes have that version. They leave it to the compiler to refuse what is invalid.
//
// A node computes the decimals of a query exactly only if the query says so, and only the node that admits it does. So
// the nodes of one query agree, whichever release coordinates it.

// usage says which parts of the language the expressions of a schema use.
type usage struct {
	extended bool // syntax that needs cluster version 11
	decimals bool // arithmetic on decimal constants
	differs  bool // which has another result with floats
}

func (u *usage) add(o usage) {
	u.extended, u.decimals, u.differs = u.extended || o.extended, u.decimals || o.decimals, u.differs || o.differs
}

// AdmitRun returns the argument with which a range or map function is to run. Only those of queries change.
func AdmitRun(function string, argument []byte, gate error) ([]byte, error) {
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
	case s.extended && gate != nil:
		return nil, gate
	case !s.decimals:
		return argument, nil
	case gate != nil:
		q.ExactDecimals, q.Where = false, withFoldedDecimals(q.Where)
	}
	return json.Marshal(q)
}

// AdmitPipeline changes a pipeline into the form in which it is to run.
func AdmitPipeline(m *locuspb.Pipeline, gate error) error {
	asked := m.ExactDecimals
	m.ExactDecimals = true
	p, err := NewPipeline(m)
	if m.ExactDecimals = asked; err != nil {
		return nil
	}
	if p.usage.extended && gate != nil {
		return gate
	}
	if m.ExactDecimals = p.usage.decimals && gate == nil; p.usage.decimals && gate != nil && m.Source != nil {
		m.Source.Where = withFoldedDecimals(m.Source.Where)
		for _, j := range m.Joins {
			if j.On = withFoldedDecimals(j.On); j.Source != nil {
				j.Source.Where = withFoldedDecimals(j.Source.Where)
			}
		}
	}
	return nil
}

// AdmitJob checks the condition of a job, and the expressions of its window. Their decimals are always exact, so the job
// needs the version if that matters.
func AdmitJob(o *locuspb.JobOptions, gate error) error {
	w, s := o.GetWindow(), &schema{delimiter: defaultDelimiter}
	_, err := s.aggregation(&Query{Where: o.GetWhere(), GroupBy: w.GetGroupBy(), Aggregates: w.GetAggregates()})
	if err == nil && w.GetTime() != "" {
		_, err = compileNamed(w.GetTime(), s)
	}
	if err == nil && (s.extended || s.differs) {
		return gate
	}
	return nil
}
