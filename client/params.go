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

// Params has the values of parameters, which expressions write as $name in the place of a constant. Each is the constant
// that its JSON would be in a record, so integers and times are exact, and with nil, x == $name tests for null. A slice is
// a list for "x in $name", and may be empty. Values count toward the limits of an expression, and appear in the name of a
// column unless "as" gives it another one. A missing or unused parameter is an *InvalidArgumentError.
//
// A delete, a job or a trigger refuses a null parameter in its condition, with which "id != $keep" would select all
// records. It accepts "x == $name", and a condition that provides for null, as with "$name == null" or "$name ?? 0".
//
// With nil Params, $name is a field. Otherwise such a field is written value.$name.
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
	return cmp.Or(exactjson.Unmarshal(object, new(any)), d.Decode((*map[string]any)(p))) // the first refuses what is not UTF-8
}

// maxLiteralBytes bounds the literals of a query, in which a large value could be repeated many times.
const maxLiteralBytes = 128 << 10

// expressionToken matches what can contain a $: strings, comments, and words with any dot that makes them a field. It
// also matches the operators and parentheses that nullparam.Mark needs.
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
	replace := func(word string) string {
		if strings.HasPrefix(word, "//") || word[0] == '/' && strings.HasSuffix(word[2:], "*/") {
			return "/**/" // nodes split lists at commas, and would take a quote in a comment for the start of a string
		}
		if word[0] != '$' || word == "$" || err != nil {
			return word
		}
		value, given := q.Params[word[1:]]
		text, invalid := literalOf(value)
		switch size += len(text); {
		case !given:
			err = &InvalidArgumentError{Reason: fmt.Sprintf("the parameter %s has no value; a field of that name is written value.%[1]s", word)}
		case invalid != nil || size > maxLiteralBytes:
			err = &InvalidArgumentError{Reason: fmt.Sprintf("the parameter %s: %v", word, cmp.Or(invalid, errors.New("it is too large")))}
		}
		delete(unused, word[1:])
		nulls[word] = text == "null"
		return text
	}
	bind := func(expression string) string { return expressionToken.ReplaceAllStringFunc(expression, replace) }
	q.Where = bind(q.Where) + nullparam.Mark(expressionToken.FindAllString(q.Where, -1), nulls)
	q.Having = bind(q.Having)
	q.By = bind(q.By)
	q.Joins = slices.Clone(q.Joins)
	for i, j := range q.Joins {
		q.Joins[i].On, q.Joins[i].Where = bind(j.On), bind(j.Where)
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
		err = &InvalidArgumentError{Reason: fmt.Sprintf("the parameter %q is not used; write it as $%[1]s, without quotes", name)}
	}
	return q, err
}

// literalOf returns the constant that equals a value in the JSON of a record, or a list of such constants.
func literalOf(value any) (text string, err error) {
	if id, ok := value.(tuple.UUID); ok { // its JSON is an array of numbers
		value = id.String()
	}
	raw, err := exactjson.Marshal(value)
	switch list := reflect.ValueOf(value); {
	case err != nil:
		return "", err
	case raw[0] == '"':
		err = exactjson.Unmarshal(raw, &text)
		return strconv.Quote(text), err // expressions have the escapes of Go, and not all those of JSON
	case list.Kind() == reflect.Slice && list.Type().Elem().Kind() != reflect.Uint8:
		items := make([]string, list.Len())
		for i := 0; err == nil && i < len(items); i++ {
			item := list.Index(i).Interface()
			if _, nested := item.([]any); nested || item == nil {
				return "", errors.New("a list cannot contain null or a list")
			}
			items[i], err = literalOf(item)
		}
		return "[" + strings.Join(items, ",") + "]", err
	case raw[0] == '{' || raw[0] == '[':
		return "", errors.New("it must be a string, a number, true, false, null or a list")
	}
	return string(raw), nil
}
