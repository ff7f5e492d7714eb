package operators

import (
	"bytes"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// features are the statistics that a cell keeps of the values of one expression. All aggregates of the same
// expression share a cell.
type features uint16

const (
	featNumbers   features = 1 << iota // sum, mean, variance
	featSquares                        // variance
	featExtremes                       // min, max
	featQuantiles                      // pNN
	featDistinct
	featFrequent // topk
	featSessions
	featExactDistinct
	featExactQuantiles
	featPairs // corr

	featExact   = featExactDistinct | featExactQuantiles
	featNumeric = featNumbers | featSquares | featQuantiles | featExactQuantiles
	featLists   = featFrequent | featSessions // the features whose results are lists

	featCompared = featExtremes | featDistinct | featFrequent | featExactDistinct // those that compare values
)

// cell holds the statistics of one expression in one group.
type cell struct {
	values uint64 // number of values that are not null
	numbers
	squares   *squares
	extremes  *extremes
	quantiles *quantiles
	distinct  *distinct
	frequent  *frequent
	sessions  *sessions
	exact     *exact
	pairs     *pairs
}

// extremes are the smallest and the greatest value. Numbers are smaller than texts.
type extremes struct{ least, greatest value }

// add adds a value, and returns by how many bytes the memory grew.
func (c *cell) add(f features, r *evalState, v value) (grown int) {
	c.values++
	if f&featNumeric != 0 {
		if !v.isNumeric() {
			r.mismatch(v, aNumber)
		} else {
			if f&featNumbers != 0 {
				c.numbers.add(v)
			}
			if f&featQuantiles != 0 {
				grown += c.quantiles.add(v)
			}
			if f&featSquares != 0 {
				c.squares.add(v)
			}
			if f&featExactQuantiles != 0 {
				grown += c.exact.add(value{kind: v.kind, bits: v.bits}) // a large integer is rounded
			}
		}
	}
	if f&featSessions != 0 {
		if at := v.normal(); at.kind == kindInt {
			grown += c.sessions.add(session{at.int(), at.int(), 1})
		} else {
			r.mismatch(v, noWholeNumber)
		}
	}
	if f&featCompared != 0 {
		if !v.isScalar() {
			r.mismatch(v, aScalar)
			return grown
		}
		if f&featExtremes != 0 {
			grown += c.extremes.add(v)
		}
		if f&featDistinct != 0 {
			grown += c.distinct.add(v)
		}
		if f&featFrequent != 0 {
			grown += c.frequent.add(v)
		}
		if f&featExactDistinct != 0 {
			grown += c.exact.add(v)
		}
	}
	return grown
}

// addInteger is a faster add for an integer. REQUIRES: f has none of featLists.
func (c *cell) addInteger(f features, i int64) (grown int) {
	c.values++
	if f&featNumbers != 0 {
		c.numbers.addInteger(i)
	}
	if f&featQuantiles != 0 {
		grown = c.quantiles.addInteger(i)
	}
	if f&featSquares != 0 {
		c.squares.add(integer(i))
	}
	if f&featExtremes != 0 && !c.extremes.enclose(i) {
		grown += c.extremes.add(integer(i))
	}
	if f&featDistinct != 0 {
		grown += c.distinct.add(integer(i))
	}
	if f&featExact != 0 {
		grown += c.exact.ints.add(i, 1)
	}
	return grown
}

// enclose reports whether the extremes are integers that adding i would not change.
func (e *extremes) enclose(i int64) bool {
	return e.least.kind == kindInt && e.greatest.kind == kindInt && i >= int64(e.least.bits) && i <= int64(e.greatest.bits)
}

func (e *extremes) add(v value) (grown int) {
	if e.least.kind == kindNull || compareValues(v, e.least) < 0 {
		e.least, grown = retained(v)
	}
	if e.greatest.kind == kindNull || compareValues(v, e.greatest) > 0 {
		var more int
		e.greatest, more = retained(v)
		grown += more
	}
	return grown
}

// retained returns a copy of a value that outlives its record, and the size of its text. It is normalized, because
// which of the equal values 1 and 1.0 comes first depends on the order of the records.
func retained(v value) (value, int) {
	if v.kind == kindFloat {
		v.text = nil // a large integer stays a number here, and is rounded
	}
	v = v.normal()
	if v.kind == kindText {
		v.text = bytes.Clone(v.text)
	}
	return v, len(v.text)
}

// merge adds a decoded cell, except for its quantiles, sessions, exact values and pairs, which are added as they are read.
func (c *cell) merge(o *cell) (grown int, err error) {
	c.values += o.values
	c.numbers.merge(&o.numbers)
	if c.squares != nil {
		c.squares.merge(o.squares)
	}
	if c.extremes != nil && o.extremes.least.kind != kindNull {
		grown += c.extremes.add(o.extremes.least) + c.extremes.add(o.extremes.greatest)
	}
	if c.frequent != nil {
		grown += c.frequent.merge(o.frequent)
	}
	if c.distinct != nil {
		err = c.distinct.sketch.Merge(o.distinct.sketch)
		grown += c.distinct.charge(o.distinct.charged)
	}
	return grown, err
}

// Approximate sizes in bytes, for the accounting of memory.
const (
	cellSize      = 120
	squaresSize   = 48
	extremesSize  = 80
	quantilesSize = 96
	frequentSize  = 128
	groupSize     = 160
)

func newCell(a *argument) (c cell, size int) {
	f, size := a.features, cellSize
	if f&featSquares != 0 {
		c.squares, size = new(squares), size+squaresSize
	}
	if f&featExtremes != 0 {
		c.extremes, size = new(extremes), size+extremesSize
	}
	if f&featQuantiles != 0 {
		c.quantiles, size = new(quantiles), size+quantilesSize
	}
	if f&featDistinct != 0 {
		c.distinct, size = newDistinct(), size+distinctSize
	}
	if f&featFrequent != 0 {
		c.frequent, size = newFrequent(), size+frequentSize
	}
	if f&featSessions != 0 {
		c.sessions, size = &sessions{gap: a.gap}, size+sessionsSize
	}
	if f&featExact != 0 {
		c.exact, size = new(exact), size+exactSize
	}
	if f&featPairs != 0 {
		c.pairs, size = new(pairs), size+pairsSize
	}
	return c, size
}

// aggregate is an aggregate function, such as mean or p99.
type aggregate struct {
	needs    features
	takes    types
	gives    types   // set when the aggregate is compiled
	relative float64 // maximum relative error
	standard float64 // standard error
	share    float64 // maximum error of the counts, as a share of the number of values
	gap      uint64  // of sessions
	second   string  // the second expression of corr
	result   func(c *cell) any
}

// topK and sessions take an argument besides the expression.
const topK = "topk"

// aggregates has the aggregates by name. To add one:
//
//  1. Add an entry like that of stddev.
//  2. If it needs new state, add a feature bit and a field of cell. Update the cell's allocation, its methods add,
//     addInteger and merge, and codec.go, whose encoding nodes exchange and window jobs store.
//  3. Make it need a cluster version in upgrade.go.
//  4. Name it in the error of parseAggregate, the help of "locus query", client/query.go and the reference of
//     expressions.
var aggregates = map[string]aggregate{
	"count":    {takes: tAny, result: func(c *cell) any { return int64(c.values) }},
	"sum":      {needs: featNumbers, takes: tNumber, result: func(c *cell) any { return c.total() }},
	"mean":     {needs: featNumbers, takes: tNumber, result: func(c *cell) any { return c.mean() }},
	"variance": {needs: featNumbers | featSquares, takes: tNumber, result: func(c *cell) any { return c.squares.variance(&c.numbers) }},
	"stddev":   {needs: featNumbers | featSquares, takes: tNumber, result: deviation},
	"min":      {needs: featExtremes, takes: tScalar, result: func(c *cell) any { return c.extremes.least }},
	"max":      {needs: featExtremes, takes: tScalar, result: func(c *cell) any { return c.extremes.greatest }},
	"distinct": {needs: featDistinct, takes: tScalar, standard: DistinctError, result: func(c *cell) any { return int64(c.distinct.sketch.Estimate()) }},
	topK:       {needs: featFrequent, takes: tScalar, share: FrequentError}, // parseTopK sets result

	sessionsName:     {needs: featSessions, takes: tNumber, result: func(c *cell) any { return c.sessions.result() }},
	correlationName:  {needs: featPairs, takes: tNumber, result: func(c *cell) any { return c.pairs.correlation() }},
	"exact_distinct": {needs: featExactDistinct, takes: tScalar, result: func(c *cell) any { return c.exact.distinct() }},
}

// otherNames are alternative names of aggregates that users of other systems know.
var otherNames = map[string]string{
	"avg": "mean", "average": "mean", "var": "variance", "stdev": "stddev", "std": "stddev", "median": "p50",
	"exact_median": "exact_p50",
}

func deviation(c *cell) any {
	if v, ok := c.squares.variance(&c.numbers).(float64); ok {
		return math.Sqrt(max(v, 0))
	}
	return nil
}

var percentile = regexp.MustCompile(`^p([0-9]{1,2}(\.[0-9]{1,4})?|100)$`)

// lookupAggregate returns the aggregate with a name. The names p0 to p100 and exact_p0 to exact_p100 are quantiles.
func lookupAggregate(name string) (aggregate, bool) {
	if same, ok := otherNames[name]; ok {
		name = same
	}
	short, exact := strings.CutPrefix(name, "exact_")
	if m := percentile.FindStringSubmatch(short); m != nil {
		p, err := strconv.ParseFloat(m[1], 64)
		if exact {
			return aggregate{needs: featExactQuantiles, takes: tNumber, result: func(c *cell) any { return c.exact.quantile(p / 100) }}, err == nil
		}
		return aggregate{
			needs: featQuantiles, takes: tNumber, relative: QuantileError,
			result: func(c *cell) any { return c.quantiles.at(p / 100) },
		}, err == nil
	}
	a, ok := aggregates[name]
	return a, ok
}

func isAggregate(name string) bool {
	_, ok := lookupAggregate(name)
	return ok
}

// alias matches a column with a name of its own: mean(delay) as late.
var alias = regexp.MustCompile(`^(?s)(.*\S)\s+(?i:as)\s+([A-Za-z_][A-Za-z0-9_]*)$`)

func cutAlias(s string) (source, name string) {
	s = strings.TrimSpace(s)
	if m := alias.FindStringSubmatch(s); m != nil {
		return m[1], m[2]
	}
	return s, s
}

// endsBefore reports whether the parenthesis that an aggregate opens is closed before the end of the text, as in
// sum(a) / count().
func endsBefore(rest string) bool {
	depth := 1
	for _, t := range tokens([]rune(rest)) {
		switch t.text {
		case "(":
			depth++
		case ")":
			depth--
		default:
			if depth == 0 {
				return true
			}
		}
	}
	return false
}

var countDistinct = regexp.MustCompile(`^(?is)distinct\s+(\S.*)$`)

// distinctName matches an argument that asks for the distinct values of a field, and not arithmetic on a field named distinct.
var distinctName = regexp.MustCompile(`^(?i)distinct\s+[a-z_][\w.]*$`)

// parseAggregate parses name(expression) and returns the aggregate and the expression.
func parseAggregate(source string) (a aggregate, argument string, err error) {
	name, rest, called := strings.Cut(source, "(")
	name = strings.ToLower(strings.TrimSpace(name))
	argument, closed := strings.CutSuffix(rest, ")")
	argument = strings.TrimSpace(argument)
	if name == "count" { // as in SQL
		if argument == "*" {
			argument = ""
		} else if m := countDistinct.FindStringSubmatch(argument); m != nil {
			name, argument = "distinct", m[1]
		}
	}
	a, known := lookupAggregate(name)
	switch {
	case strings.EqualFold(source, "count"):
		return aggregates["count"], "", nil
	case !called || !closed || endsBefore(rest):
		return a, "", fmt.Errorf("aggregate %q is not name(expression), for example mean(delay); specify the grouping separately (--group, GroupBy)", source)
	case !known:
		return a, "", fmt.Errorf("aggregate %q: %q is not one of count, sum, mean, variance, stddev, min, max, distinct, topk, sessions, corr, median, "+
			"p0 to p100, exact_distinct, exact_median and exact_p0 to exact_p100", source, name)
	case distinctName.MatchString(argument):
		return a, "", fmt.Errorf("aggregate %q: only count takes distinct; group by the value to get each one once", source)
	case name == topK:
		return parseTopK(source, argument)
	case name == sessionsName:
		return parseSessions(source, argument)
	case name == correlationName:
		return parseCorrelation(source, argument)
	case argument == "" && name != "count":
		return a, "", fmt.Errorf("aggregate %q: %s() takes an expression, for example %s(delay)", source, name, name)
	}
	return a, argument, nil
}

// maxItem bounds an item of a list, which can have two expressions and a name.
const maxItem = 3 * MaxSource

// checkLengths refuses lists of expressions that are far too long. An item is split into tokens before compile checks the
// lengths of its expressions, and that takes hundreds of bytes for each character.
func checkLengths(lists ...string) error {
	size := 0
	for _, list := range lists {
		size += len(list)
	}
	if size > 2*MaxExpressions*maxItem {
		return fmt.Errorf("the expressions have %d bytes, and a query can have %d of %d", size, MaxExpressions, MaxSource)
	}

	for _, item := range split(lists) {
		if len(item) > maxItem {
			return fmt.Errorf("expression %.40q: it has %d bytes, more than %d"+longList, item, len(item), MaxSource)
		}
	}
	return nil
}

// split splits lists at the commas that are outside of quotes and brackets.
func split(lists []string) (out []string) {
	for _, s := range lists {
		depth := 0
		quote := byte(0)
		begin := 0
		for i := 0; i < len(s); i++ {
			switch c := s[i]; {
			case quote != 0:
				if c == '\\' && quote != '`' {
					i++
				} else if c == quote {
					quote = 0
				}
			case c == '"' || c == '\'' || c == '`':
				quote = c
			case c == '(' || c == '[' || c == '{':
				depth++
			case c == ')' || c == ']' || c == '}':
				depth--
			case c == ',' && depth <= 0:
				out = append(out, s[begin:i])
				begin = i + 1
			}
		}
		if last := s[min(begin, len(s)):]; begin > 0 || strings.TrimSpace(last) != "" {
			out = append(out, last)
		}
	}
	return out
}
