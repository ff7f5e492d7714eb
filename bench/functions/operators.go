package functions

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/examples/flights/delays"
)

// The built-in operators are a range function that every node has since queries exist. Older nodes are measured without
// them, and the report says so.
const (
	operators     = "locus.query"
	operatorsName = "built-in operators"
)

// query is the argument of the operators, as far as it is needed here.
type query struct {
	Key        string   `json:"key,omitempty"` // the names of the key's parts
	Layout     string   `json:"layout,omitempty"`
	Where      string   `json:"where,omitempty"`
	GroupBy    []string `json:"group_by,omitempty"`
	Aggregates []string `json:"aggregates"`
}

type queried struct {
	Columns []struct {
		RelativeError float64 `json:"relative_error"`
	} `json:"columns"`
	Rows [][]json.RawMessage `json:"rows"`
}

var runOperators = client.NewRangeFunc[query, queried](operators)

// cells decodes a row.
func cells(row []json.RawMessage, to ...any) error {
	if len(row) != len(to) {
		return fmt.Errorf("a row of %d cells instead of %d", len(row), len(to))
	}
	for i, cell := range row {
		if err := json.Unmarshal(cell, to[i]); err != nil {
			return fmt.Errorf("cell %d: %w", i, err)
		}
	}
	return nil
}

// airportsByOperators computes the aggregate over flights with the operators. Its percentile is rounded, and within the
// error that the answer states.
func airportsByOperators(layout string) nodeFunction {
	airports := func(ctx context.Context, span client.Span, question int) ([]flights.Airport, error) {
		q := query{
			Key: "origin/date/seq", Layout: layout, Where: allFlights(question), GroupBy: []string{"origin"},
			Aggregates: []string{"count()", "mean(delay)", "p95(delay)"},
		}
		got, err := runOperators.Run(ctx, span, q)
		if err != nil {
			return nil, err
		}
		if n := len(got.Columns); n != 4 || got.Columns[3].RelativeError > p95Error {
			return nil, fmt.Errorf("the columns are %+v", got.Columns)
		}
		var out []flights.Airport
		for _, row := range got.Rows {
			var a flights.Airport
			var p95 float64
			if err := cells(row, &a.Origin, &a.Flights, &a.MeanDelay, &p95); err != nil {
				return nil, err
			}
			a.P95 = int(math.Round(p95))
			out = append(out, a)
		}
		return out, nil
	}
	return nodeFunction{name: operatorsName, function: operators, aimed: true, approximate: true, run: airports}
}

// allFlights returns a condition, valid in a query and in SQL, that all flights meet and that is unique to a question.
func allFlights(question int) string { return fmt.Sprintf("delay >= -%d", delays.MaxDelay+question) }

// p95Error is the maximum relative error of the operators' percentiles.
const p95Error = 0.02

// sumByOperators computes the sum of a field with the operators.
func sumByOperators(ctx context.Context, span client.Span, offset uint32) (t native.Total, err error) {
	q := query{Layout: fmt.Sprintf("field:i64@%d", offset), Aggregates: []string{"count()", "sum(field)"}}
	got, err := runOperators.Run(ctx, span, q)
	if err != nil {
		return t, err
	}
	if len(got.Rows) != 1 {
		return t, fmt.Errorf("%d rows instead of 1", len(got.Rows))
	}
	return t, cells(got.Rows[0], &t.Count, &t.Sum)
}

// noOperators says whether an error means that the nodes have no operators.
func noOperators(err error) bool {
	missing := new(client.FunctionNotFoundError)
	return errors.As(err, &missing) && missing.Name == operators
}

const withoutOperators = operatorsName + ": the nodes have no function " + operators
