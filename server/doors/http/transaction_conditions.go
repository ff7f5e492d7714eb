package httpdoor

import (
	"bytes"
	"cmp"
	"context"
	"math/big"
	"regexp"
	"slices"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/lists"
)

// condition is about the state before a transaction. One on a key has holds, so that all keys can be read together. Any
// other has check.
type condition struct {
	key   client.Key
	holds func(client.Item) bool // the item has no value if there is no record
	check check
}

type check func(context.Context, *client.Tx, *reads) (bool, error)

// allHold evaluates the conditions of a transaction.
func allHold(ctx context.Context, tx *client.Tx, read *reads, conditions []condition) (bool, error) {
	onKeys := slices.DeleteFunc(slices.Clone(conditions), func(c condition) bool { return c.holds == nil })
	items, err := getAll(tx, read, lists.Map(onKeys, func(c condition) client.Key { return c.key }))
	all := err == nil
	for i, item := range items {
		all = all && onKeys[i].holds(item)
	}
	for _, c := range conditions {
		if all && c.check != nil {
			all, err = c.check(ctx, tx, read)
			all = all && err == nil
		}
	}
	return all, err
}

// spanFields are those that spanOf takes.
var spanFields = []string{"prefix", "prefix_base64", "prefix_tuple", "start", "start_base64", "start_tuple", "end", "end_base64", "end_tuple"}

func conditionOf(o *object, keyspaceOf func(*object) *client.Keyspace) condition {
	if o.has("table") {
		return condition{check: recordTestOf(o)}
	}
	ks := keyspaceOf(o)
	if o.has(spanFields...) {
		return condition{check: spanTestOf(o, ks)}
	}
	return condition{key: keyOf(o, ks), holds: testOf(o)}
}

// comparisons say for each operator whether it holds if the record's side is less, equal and greater.
var comparisons = map[string][3]bool{
	"==": {false, true, false}, "!=": {true, false, true},
	"<": {true, false, false}, "<=": {true, true, false},
	">": {false, false, true}, ">=": {false, true, true},
}

func comparisonOf(o *object) (holds [3]bool, given bool) {
	operator := o.choice("compare", "==", "!=", "<", "<=", ">", ">=")
	return comparisons[cmp.Or(operator, "==")], operator != ""
}

// testOf takes what a condition asks of a record. No comparison holds for a key without a record.
func testOf(o *object) func(client.Item) bool {
	exists, byExistence := o.flag("exists")
	asText := o.has("value")
	value, byValue := o.bytes("value")
	at := o.timestamp("timestamp")
	holds, compares := comparisonOf(o)
	_ = o.end() // a misspelled field is the better explanation
	switch {
	case byExistence && !byValue && at == 0:
		if compares {
			o.fail("compare applies to value and timestamp, not to exists")
		}
		return func(item client.Item) bool { return (item.Value != nil) == exists }
	case byValue && !byExistence && at == 0:
		compare := bytes.Compare
		if ordered := holds[0] != holds[2]; ordered && asText {
			compare = compareText
		}
		return func(item client.Item) bool { return item.Value != nil && holds[1+compare(item.Value, value)] }
	case at != 0 && !byExistence && !byValue:
		return func(item client.Item) bool { return item.Value != nil && holds[1+cmp.Compare(item.Timestamp, at)] }
	}
	o.fail("a condition must have exactly one of exists, value and timestamp")
	return nil
}

// decimalNumber has no exponent, so that a hexadecimal ID such as 1e10 is not a number.
var decimalNumber = regexp.MustCompile(`^-?\d{1,100}(\.\d{1,100})?$`)

// compareText orders two decimal numbers by their values, and anything else byte by byte.
func compareText(a, b []byte) int {
	if !decimalNumber.Match(a) || !decimalNumber.Match(b) {
		return bytes.Compare(a, b)
	}
	x, _ := new(big.Rat).SetString(string(a))
	y, _ := new(big.Rat).SetString(string(b))
	return x.Cmp(y)
}

// spanTestOf takes what a condition asks of a span. It reads no more records than decide the answer.
func spanTestOf(o *object, ks *client.Keyspace) check {
	span, byCount := spanOf(ks, o), o.has("count")
	exists, byExistence := o.flag("exists")
	count, since := o.count("count", 0), o.timestamp("unchanged_since")
	holds, compares := comparisonOf(o)
	_ = o.end()
	switch {
	case byExistence && byCount || (byExistence || byCount) == (since != 0):
		o.fail("a condition on a span must have exactly one of exists, count and unchanged_since")
	case compares && !byCount:
		o.fail("in a condition on a span, compare applies only to count")
	case exists:
		holds = comparisons[">"]
	}
	return func(ctx context.Context, tx *client.Tx, _ *reads) (bool, error) {
		if since != 0 {
			return unchanged(ctx, tx, ks, span, since)
		}
		n := 0
		for _, err := range tx.Scan(span, client.KeysOnly(), client.Limit(count+1)) {
			n++
			if err != nil {
				return false, err
			}
		}
		return holds[1+cmp.Compare(n, count)], nil
	}
}

// unchanged reports whether a span has the records that it had at a timestamp. A record that was not written after it
// existed then, so an equal number shows that none has been deleted or has expired.
func unchanged(ctx context.Context, tx *client.Tx, ks *client.Keyspace, span client.Span, since client.Timestamp) (bool, error) {
	n := 0
	for item, err := range tx.Scan(span, client.KeysOnly()) {
		n++
		if err != nil || item.Timestamp > since {
			return false, err
		}
	}
	for _, err := range ks.Scan(ctx, span, client.KeysOnly(), client.AtTimestamp(since), client.Limit(n+1)) {
		n--
		if err != nil {
			return false, err
		}
	}
	return n == 0, nil
}
