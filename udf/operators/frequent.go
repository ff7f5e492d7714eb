package operators

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/locuskv/locus/api"
)

const (
	// MaxTopK is the maximum k of topk(x, k).
	MaxTopK = 100
	// FrequentError is the maximum by which a count of topk may be too small, as a share of the number of values.
	FrequentError = 1.0 / (frequentKept + 1)

	frequentKept = 999  // number of counters after a reduction
	frequentRoom = 2000 // maximum number of counters; with no more different values than that, all counts are exact
)

// frequent finds the most frequent values. It is a Misra-Gries summary ("Finding repeated elements", 1982) in its
// mergeable form (Agarwal, Cormode, Huang, Phillips, Wei and Yi, "Mergeable summaries", PODS 2012).
//
// It has one counter per value. When there are more than frequentRoom counters, a reduction subtracts the
// (frequentKept+1)-th largest count from all counters and drops those that reach zero, so that at most frequentKept
// remain. The sum of what was subtracted is lost. So
//
//	count <= true number of occurrences <= count + lost
//
// Each reduction subtracts from at least frequentKept+1 counters what it adds to lost. So lost is at most
// FrequentError times the number of values, for any values, in any order, however they are split and merged.
//
// A reduction depends only on the counts. So merging is symmetric, and the same values in the same order give the
// same summary. There is room for twice as many counters as a reduction keeps, which makes reductions rare, and keeps
// the counts exact if there are few different values.
type frequent struct {
	at       map[string]int // the position in counters of each value, as encoded by appendValue
	counters []counter
	lost     uint64
	buf      []byte
	last     int // the counter of the value that was added last, unless a reduction has followed
}

type counter struct {
	value string
	n     uint64
}

// counterSize is the approximate memory of a counter besides its value: two strings, a count, and free slots of the
// map.
const counterSize = 96

func newFrequent() *frequent { return &frequent{at: map[string]int{}} }

// add counts a scalar value, and returns by how many bytes the memory grew. That is negative if a reduction freed
// memory.
func (q *frequent) add(v value) int {
	q.buf = appendValue(q.buf[:0], v.normal())
	if i, ok := q.at[string(q.buf)]; ok {
		q.counters[i].n++
		q.last = i
		return 0
	}
	q.last = len(q.counters)
	return q.begin(string(q.buf), 1) + q.reduce()
}

func (q *frequent) begin(value string, n uint64) (grown int) {
	q.at[value] = len(q.counters)
	q.counters = append(q.counters, counter{value, n})
	return counterSize + len(value)
}

func (q *frequent) merge(o *frequent) (grown int) {
	for _, c := range o.counters {
		if i, ok := q.at[c.value]; ok {
			q.counters[i].n += c.n
		} else {
			grown += q.begin(c.value, c.n)
		}
	}
	q.lost += o.lost
	return grown + q.reduce()
}

// reduce performs a reduction if there are more than frequentRoom counters.
func (q *frequent) reduce() (grown int) {
	if len(q.counters) <= frequentRoom {
		return 0
	}
	counts := make([]uint64, len(q.counters))
	for i, c := range q.counters {
		counts[i] = c.n
	}
	slices.Sort(counts)
	less := counts[len(counts)-1-frequentKept]
	all := q.counters
	q.counters, q.at = nil, make(map[string]int, frequentRoom)
	q.lost += less
	for _, c := range all {
		grown -= counterSize + len(c.value)
		if c.n > less {
			grown += q.begin(c.value, c.n-less)
		}
	}
	return grown
}

// top returns the k values with the highest counts. Values with equal counts are in the order of the values.
func (q *frequent) top(k int) topValues {
	list := make([]frequency, len(q.counters))
	for i, c := range q.counters {
		d := newDecoder([]byte(c.value))
		list[i] = frequency{d.value(), c.n}
	}
	slices.SortFunc(list, func(a, b frequency) int { return cmp.Or(cmp.Compare(b.n, a.n), compareValues(a.value, b.value)) })
	return topValues{list[:min(k, len(list))], q.lost}
}

// topValues is the result of topk.
type topValues struct {
	list []frequency
	lost uint64
}

type frequency struct {
	value value
	n     uint64
}

func (t topValues) appendJSON(dst []byte) []byte {
	out := api.QueryTopValues{Values: make([]api.QueryFrequency, len(t.list)), Error: t.lost}
	for i, f := range t.list {
		out.Values[i] = api.QueryFrequency{Value: f.value.appendJSON(nil), Count: f.n}
	}
	b, err := json.Marshal(out)
	if err != nil {
		panic(err) // can't happen: it has only numbers and valid JSON
	}
	return append(dst, b...)
}

// append encodes lost and the counters, sorted by the bytes of their values.
func (q *frequent) append(dst []byte) []byte {
	sorted := slices.Clone(q.counters)
	slices.SortFunc(sorted, func(a, b counter) int { return strings.Compare(a.value, b.value) })
	dst = binary.AppendUvarint(dst, q.lost)
	dst = binary.AppendUvarint(dst, uint64(len(sorted)))
	for _, c := range sorted {
		dst = append(dst, c.value...)
		dst = binary.AppendUvarint(dst, c.n)
	}
	return dst
}

// read decodes what append encoded. It refuses counters that are invalid, out of order, or too many.
func (q *frequent) read(d *decoder) {
	q.lost = d.Uvarint()
	n := d.Uvarint()
	if n > frequentRoom {
		d.Fail()
		return
	}
	for before := ""; n > 0 && !d.Failed(); n-- {
		v := d.value()
		q.buf = appendValue(q.buf[:0], v.normal())
		value, count := string(q.buf), d.Uvarint()
		if d.Failed() || !v.isScalar() || value <= before {
			d.Fail()
			return
		}
		q.counters = append(q.counters, counter{value, count})
		before = value
	}
}

// parseTopK parses the arguments of topk(x, k).
func parseTopK(source, arguments string) (a aggregate, argument string, err error) {
	list := split([]string{arguments})
	if len(list) != 2 || strings.TrimSpace(list[0]) == "" {
		return a, "", fmt.Errorf("aggregate %q is not topk(expression, k), for example topk(destination, 10)", source)
	}
	k, err := strconv.Atoi(strings.TrimSpace(list[1]))
	if err != nil || k < 1 {
		return a, "", fmt.Errorf("aggregate %q: k is %s, but must be an integer from 1 to %d", source, strings.TrimSpace(list[1]), MaxTopK)
	}
	if k > MaxTopK {
		return a, "", &api.LimitError{What: fmt.Sprintf("k of aggregate %q", source), Limit: MaxTopK, Got: int64(k)}
	}
	a = aggregates[topK]
	a.result = func(c *cell) any { return c.frequent.top(k) }
	return a, strings.TrimSpace(list[0]), nil
}
