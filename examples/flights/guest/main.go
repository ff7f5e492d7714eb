// Command guest is the WebAssembly range function of the flights example: the exact delays of each origin airport. The
// node extracts the fields that delays.Flight declares, so the guest parses no records.
package main

import (
	"context"

	"github.com/locuskv/locus/examples/flights/delays"
	"github.com/locuskv/locus/udf/guest"
)

type summary = *delays.Accumulator

func init() {
	guest.RangeRows("flights-delays", guest.RowAggregate[any, delays.Flight, summary, []delays.Airport]{
		Init: func(any) (summary, error) { return new(delays.Accumulator), nil },
		Add: func(_ context.Context, s summary, flights []delays.Flight) (summary, error) {
			return s, s.AddFlights(flights)
		},
		Merge: func(a, b summary) (summary, error) {
			a.Merge(b)
			return a, nil
		},
		Result: func(s summary) ([]delays.Airport, error) { return s.Airports(), nil },
	})
}

// main is never called: the host runs init functions only.
func main() {}
