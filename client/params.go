package client

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/locuskv/locus/internal/protocol/nullparam"
	"github.com/locuskv/locus/internal/text/exactjson"
	"github.com/locuskv/locus/tuple"
)

// Params has the values of parameters, which expressions write as $name in the place of a constant. Each value means
// what its JSON would mean in a record, so integers and times are exact, and x == $name tests for null if the value is
// nil. A slice is a list for "x in $name", and may be empty. Values count toward the limits of an expression, and
// appear in the name of a column unless "as" gives the column another name. A missing or unused parameter is an
// *InvalidArgumentError.
//
// A delete, a job or a trigger refuses a null parameter in its condition, because "id != $keep" would then select all
// records. It accepts "x == $name", and a condition that handles null, as with "$name == null" or "$name ?? 0".
//
// If Params is nil, $name refers to a field. Otherwise such a field is written value.$name.
type Params map[string]any

// Bind replaces the parameters of an expression, for Where, Trigger.Where or any other condition outside a Query.
func (p Params) Bind(expression string) (string, error) {
	q, err := Query{Where: expression, Params: p}.bound()
	return q.Where, err
}

// UnmarshalJSON decodes an object, and keeps all digits of its numbers.
func (p *Params) UnmarshalJSON(object []byte) error {
	d := json.NewDecoder(bytes.NewReader(object))
	d.UseNumber()
	invalid := exactjson.Unmarshal(object, new(any)) // unlike the decoder, it refuses text that is not UTF-8
	err := d.Decode((*map[string]any)(p))
	return cmp.Or(invalid, err)
}

// maxLiteralBytes bounds the literals of a query, in which a large value could be repeated many times.
const maxLiteralBytes = 128 << 10

// expressionToken matches the tokens that can contain a $: strings, comments and words. A word includes a preceding
// dot, which makes it a field. The pattern also matches the operators and parentheses that nullparam.Mark needs.
var expressionToken = regexp.MustCompile(`(?s)"(?:\\.|[^"])*"?|'(?:\\.|[^'])*'?|\x60[^\x60]*\x60?|` +
	`//[^\n]*|/\*.*?(?:\*/|$)|(?:\.\s*)?[\pL\p{Nd}_$]+|[()]|[<>=!?&|]+`)

// bound returns the query with a literal for each parameter, so that nodes of every release can run it.
//
// Rule H8: A parameter is one literal, whatever its value is.
// Names are found among the tokens of an expression, in one pass, so never in a string, a comment or another value.
//
// Without it: a user's text changes the condition that it is put into.
//
// Tests: in udf/operators, FuzzH8ParameterIsOneLiteral.
func (q Query) bound() (_ Query, err error) {
	if q.Params == nil {
		return q, nil
	}

	unused := maps.Clone(q.Params)
	size := 0
	nulls := map[string]bool{}
	// replace returns the text that takes the place of a token. It stores the first error in err.
	replace := func(token string) string {
		// Comments are emptied, because nodes split lists at commas, and would mistake a quote in a comment for the
		// start of a string.
		isComment := strings.HasPrefix(token, "//") || token[0] == '/' && strings.HasSuffix(token[2:], "*/")
		if isComment {
			return "/**/"
		}
		if token[0] != '$' || token == "$" || err != nil {
			return token
		}

		name := token[1:]
		value, given := q.Params[name]
		text, invalid := literalOf(value)
		size += len(text)
		switch {
		case !given:
			err = &InvalidArgumentError{Reason: fmt.Sprintf(
				"the parameter %s has no value; a field of that name is written value.%[1]s", token)}
		case invalid != nil || size > maxLiteralBytes:
			why := cmp.Or(invalid, errors.New("it is too large"))
			err = &InvalidArgumentError{Reason: fmt.Sprintf("the parameter %s: %v", token, why)}
		}
		delete(unused, name)
		nulls[token] = text == "null"
		return text
	}
	bind := func(expression string) string { return expressionToken.ReplaceAllStringFunc(expression, replace) }

	// Bind every expression of the query. bind fills nulls before Mark reads it. The slices are cloned because the
	// caller owns them.
	q.Where = bind(q.Where) + nullparam.Mark(expressionToken.FindAllString(q.Where, -1), nulls)
	q.Having = bind(q.Having)
	q.By = bind(q.By)
	q.Joins = slices.Clone(q.Joins)
	for i, j := range q.Joins {
		q.Joins[i].On = bind(j.On)
		q.Joins[i].Where = bind(j.Where)
	}
	for _, list := range []*[]string{&q.GroupBy, &q.Aggregates, &q.Select} {
		*list = slices.Clone(*list)
		for i, expression := range *list {
			(*list)[i] = bind(expression)
		}
	}
	q.Params = nil

	if err == nil && len(unused) > 0 {
		name := slices.Sorted(maps.Keys(unused))[0]
		err = &InvalidArgumentError{Reason: fmt.Sprintf(
			"the parameter %q is not used; write it as $%[1]s, without quotes", name)}
	}
	return q, err
}

// literalOf returns the constant that equals the value as a record's JSON would store it, or a list of such constants.
func literalOf(value any) (text string, err error) {
	if id, ok := value.(tuple.UUID); ok { // its JSON is an array of numbers
		value = id.String()
	}
	raw, err := exactjson.Marshal(value)
	if err != nil {
		return "", err
	}

	list := reflect.ValueOf(value)
	switch {
	case raw[0] == '"':
		err = exactjson.Unmarshal(raw, &text)
		return strconv.Quote(text), err // expressions have the escapes of Go, and not all those of JSON
	case list.Kind() == reflect.Slice && list.Type().Elem().Kind() != reflect.Uint8:
		items := make([]string, list.Len())
		for i := range items {
			item := list.Index(i).Interface()
			if _, nested := item.([]any); nested || item == nil {
				return "", errors.New("a list cannot contain null or a list")
			}
			if items[i], err = literalOf(item); err != nil {
				break
			}
		}
		return "[" + strings.Join(items, ",") + "]", err
	case raw[0] == '{' || raw[0] == '[':
		return "", errors.New("it must be a string, a number, true, false, null or a list")
	}
	return string(raw), nil
}
