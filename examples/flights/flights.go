package flights

import (
	"bytes"
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/locuskv/locus/examples/flights/delays"
)

// FunctionName is the name that Module declares for its function. It takes no argument (JSON null), and
// its result is a JSON array of Airport, by code.
const FunctionName = "flights-delays"

// Module is the function, as WebAssembly.
//
//go:embed flights.wasm
var Module []byte

//go:embed data/flights-100k.csv.gz
var sample []byte

// Sample returns a bundled file with 100,000 flights from the first half of 2001, as gzipped CSV for Read.
func Sample() io.ReadCloser { return io.NopCloser(bytes.NewReader(sample)) }

// Accumulator summarizes records; see package delays.
type Accumulator = delays.Accumulator

// Airport is the summary of one origin.
type Airport = delays.Airport

// Top returns the n airports with the highest mean delay among those with at least minFlights flights. Equal means are
// ordered by code.
func Top(a []Airport, n int, minFlights int64) []Airport {
	top := slices.DeleteFunc(slices.Clone(a), func(x Airport) bool { return x.Flights < minFlights })
	slices.SortFunc(top, func(x, y Airport) int {
		return cmp.Or(cmp.Compare(y.MeanDelay, x.MeanDelay), strings.Compare(x.Origin, y.Origin))
	})
	return top[:min(n, len(top))]
}

// Numberer makes the keys of records. Its zero value is ready to use. It holds one counter per origin and day.
type Numberer struct{ seen map[string]int }

// Key returns ORIGIN/YYYY-MM-DD/NNNN, where NNNN counts the flights of this origin and day in the order of the calls,
// from 0001 on. It has more digits if necessary.
func (n *Numberer) Key(r Record) []byte {
	if n.seen == nil {
		n.seen = make(map[string]int)
	}
	day, _, _ := strings.Cut(r.Date, "T")
	prefix := r.Origin + "/" + day + "/"
	i := n.seen[prefix] + 1
	n.seen[prefix] = i
	return fmt.Appendf(nil, "%s%04d", prefix, i)
}

// stored is the JSON form of a record.
type stored struct {
	Date        string `json:"date"`
	Delay       int    `json:"delay"`
	Distance    int    `json:"distance"`
	Origin      string `json:"origin"`
	Destination string `json:"destination"`
}

// Value returns a record as a small JSON object:
// {"date":"2001-01-01T00:01","delay":33,"distance":2176,"origin":"LAS","destination":"PHL"}
func Value(r Record) []byte {
	b, err := json.Marshal(stored(r))
	if err != nil {
		panic(err) // strings and numbers always marshal
	}
	return b
}

// SplitKeys divides the key space into at most n parts of about equal weight. A key begins with an airport, and weight
// counts the records of each airport. It returns the airports that begin a part, in ascending order. An airport is
// never split, so if one outweighs a part, there are fewer parts than n.
func SplitKeys(weight map[string]int64, n int) [][]byte {
	var total, before int64
	for _, w := range weight {
		total += w
	}
	var out [][]byte
	for i, airport := range slices.Sorted(maps.Keys(weight)) {
		// The airport belongs to the part that contains its first record.
		if i > 0 && before*int64(n)/total > int64(len(out)) {
			out = append(out, []byte(airport))
		}
		before += weight[airport]
	}
	return out
}
