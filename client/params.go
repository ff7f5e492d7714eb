package client

import (
	"slices"

	"github.com/locuskv/locus/internal/text/params"
)

// Params has the values of parameters, which expressions write as $name in the place of a constant. Each is the constant
// that its JSON would be in a record, so integers and times are exact, and with nil, x == $name tests for null. A slice is
// a list for "x in $name", and may be empty. Values count toward the limits of an expression, and appear in the name of a
// column unless "as" gives it another one. A missing or unused parameter is an *InvalidArgumentError.
//
// With nil Params, $name is a field. Otherwise such a field is written value.$name.
type Params map[string]any

// Bind returns an expression with the values in the place of its parameters, for Where, Trigger.Where or any other
// condition. A query takes Query.Params instead.
func (p Params) Bind(expression string) (string, error) {
	if err := params.Bind(p, &expression); err != nil {
		return "", &InvalidArgumentError{Reason: err.Error()}
	}
	return expression, nil
}

// bind replaces the parameters of a copy of the caller's query, and leaves the caller's slices as they are.
func (q *Query) bind() error {
	q.GroupBy, q.Aggregates, q.Select, q.Joins = slices.Clone(q.GroupBy), slices.Clone(q.Aggregates), slices.Clone(q.Select), slices.Clone(q.Joins)
	expressions := append(params.Each(q.GroupBy, q.Aggregates, q.Select), &q.Where, &q.Having, &q.By)
	for i := range q.Joins {
		expressions = append(expressions, &q.Joins[i].On, &q.Joins[i].Where)
	}
	if err := params.Bind(q.Params, expressions...); err != nil {
		return &InvalidArgumentError{Reason: err.Error()}
	}
	q.Params = nil
	return nil
}
