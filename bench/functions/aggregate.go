package functions

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/locuskv/locus/bench/functions/native"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/flights"
	"github.com/locuskv/locus/examples/flights/delays"
	"github.com/locuskv/locus/examples/guests"
)

// layout is a format in which flights are stored.
type layout struct {
	keyspace string
	value    func(flights.Record) []byte
	// add counts a pulled record, without a general parser.
	add func(a *delays.Accumulator, key, value []byte) error
	// functions lists the functions that compute the aggregate on the nodes.
	functions []nodeFunction
	// cold and warm are the targets for the guest in C and the query: how many times faster than pulling they should
	// be when cold and when repeated.
	cold, warm float64
}

// nodeFunction is a range function that computes the aggregate.
type nodeFunction struct {
	name, function string
	module         []byte // nil: native
	aimed          bool   // whether the layout's targets apply to it
	approximate    bool   // whether its percentiles are approximate, within p95Error
	// run computes the aggregate. All questions have the same answer, but each has a different argument, so the results
	// that the nodes have cached for one are of no use for another.
	run func(ctx context.Context, span client.Span, question int) ([]flights.Airport, error)
}

var (
	jsonLayout = &layout{
		keyspace: jsonKeyspace, value: flights.Value, add: (*delays.Accumulator).AddRecord, cold: 2, warm: 10,
		functions: []nodeFunction{
			airportsByOperators(""),
			builtin(native.DelaysJSON),
			guestC("delays"),
			{name: goGuestName, function: flights.FunctionName, module: flights.Module, run: airports(flights.FunctionName)},
		},
	}
	fixedLayout = &layout{
		keyspace: fixedKeyspace, add: native.AddFixed, cold: 3, warm: 40,
		value:     func(r flights.Record) []byte { return native.FixedValue(nil, r.Delay, r.Distance, r.Destination) },
		functions: []nodeFunction{airportsByOperators("delay:i32@0"), builtin(native.DelaysFixed), guestC("delays-fixed")},
	}
	layouts = []*layout{jsonLayout, fixedLayout}
)

// goGuestName is the name of the Go guest, which receives the flights as plain structs.
const goGuestName = "guest in Go"

// argument is the argument of the functions, which ignore it.
type argument struct {
	Question int `json:"question"`
}

// builtin is a native function of package native, which is compiled into the node only for this benchmark.
func builtin(function string) nodeFunction {
	return nodeFunction{name: "native function", function: function, run: airports(function)}
}

func airports(function string, o ...client.FuncOption) func(context.Context, client.Span, int) ([]flights.Airport, error) {
	f := client.NewRangeFunc[argument, []flights.Airport](function, o...)
	return func(ctx context.Context, span client.Span, question int) ([]flights.Airport, error) {
		return f.Run(ctx, span, argument{question})
	}
}

// guestC is a function of examples/guests/c/delays.c. Its result has sums instead of means, and is not sorted.
func guestC(function string, o ...client.FuncOption) nodeFunction {
	type summed struct {
		Origin  string `json:"origin"`
		Flights int64  `json:"flights"`
		Sum     int64  `json:"sum"`
		P95     int    `json:"p95"`
	}
	f := client.NewRangeFunc[argument, []summed](function, o...)
	run := func(ctx context.Context, span client.Span, question int) ([]flights.Airport, error) {
		sums, err := f.Run(ctx, span, argument{question})
		out := make([]flights.Airport, 0, len(sums))
		for _, s := range sums {
			out = append(out, flights.Airport{Origin: s.Origin, Flights: s.Flights, MeanDelay: float64(s.Sum) / float64(s.Flights), P95: s.P95})
		}
		slices.SortFunc(out, func(a, b flights.Airport) int { return strings.Compare(a.Origin, b.Origin) })
		return out, err
	}
	return nodeFunction{name: "guest in C", function: function, module: guests.Delays, aimed: true, run: run}
}

// sameAnswer compares counts, means and percentiles. They must be exactly equal, except for approximate percentiles.
func sameAnswer(got, want []flights.Airport, approximate bool) error {
	same := func(a, b flights.Airport) bool {
		off := 0.0
		if approximate {
			off = p95Error*math.Abs(float64(b.P95)) + 0.5 // rounding adds up to 0.5
		}
		return a.Origin == b.Origin && a.Flights == b.Flights && a.MeanDelay == b.MeanDelay && math.Abs(float64(a.P95-b.P95)) <= off
	}
	if slices.EqualFunc(got, want, same) {
		return nil
	}
	for i := range min(len(got), len(want)) {
		if !same(got[i], want[i]) {
			return fmt.Errorf("a wrong answer: %+v instead of %+v", got[i], want[i])
		}
	}
	return fmt.Errorf("a wrong answer: %d origins instead of %d", len(got), len(want))
}

// method is a way to compute the aggregate: by pulling, by a function on the nodes, or by DuckDB.
type method struct {
	name     string
	function *nodeFunction // nil: pulling or DuckDB
	// ask computes the aggregate and checks it. See nodeFunction.run for the question.
	ask func(ctx context.Context, db *client.DB, question int) error
}

// methods returns all ways to compute the aggregate, pulling first, each after one unmeasured run. That run compiles
// guests, fills the caches and checks the answer against that of pulling.
func (b *bench) methods(ctx context.Context, row *Row, l *layout, db *client.DB, far string) ([]method, error) {
	if err := b.register(ctx, l.functions); err != nil {
		return nil, err
	}
	p, err := b.best(ctx, l, db, far)
	if err != nil {
		return nil, err
	}
	want, err := l.pull(ctx, db, p)
	if err != nil {
		return nil, err
	}
	out := []method{{name: "pulling: " + p.String(), ask: func(ctx context.Context, db *client.DB, _ int) error {
		got, err := l.pull(ctx, db, p)
		return cmp.Or(err, sameAnswer(got, want, false))
	}}}
	for _, f := range l.functions {
		m := method{name: f.name, function: &f, ask: func(ctx context.Context, db *client.DB, question int) error {
			got, err := f.run(ctx, db.Keyspace(l.keyspace).All(), question)
			return cmp.Or(err, sameAnswer(got, want, f.approximate))
		}}
		switch err := m.ask(ctx, db, 0); {
		case noOperators(err):
			row.skip(withoutOperators)
		case err != nil:
			return nil, fmt.Errorf("%s: %w", f.name, err)
		default:
			out = append(out, m)
		}
	}
	if b.duck == nil || l != jsonLayout || far != "" {
		return out, nil
	}
	m, err := b.duck.airportsMethod(ctx, want)
	return append(out, m), err
}

// contender returns a contender that asks the same question in every turn.
func (m method) contender(state string, db *client.DB) *contender {
	c := &contender{state: state, name: m.name, unit: "ms"}
	if m.name != duckName {
		c.db = db
	}
	c.turn = timed(func(ctx context.Context) error { return m.ask(ctx, c.db, 0) })
	return c
}

// register registers those of the functions that are guests, once.
func (b *bench) register(ctx context.Context, functions []nodeFunction) error {
	known, err := b.db.Functions(ctx)
	if err != nil {
		return err
	}
	for _, f := range functions {
		if f.module == nil || slices.ContainsFunc(known, func(i client.FunctionInfo) bool { return i.Name == f.function }) {
			continue
		}
		if _, err := b.db.RegisterFunction(ctx, f.function, f.module); err != nil {
			return err
		}
	}
	return nil
}
