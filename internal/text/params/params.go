// Package params binds the parameters of expressions: it replaces each $name by a literal. That happens before a request
// is sent, so nodes of every release, the planner and stored jobs see only ordinary constants.
//
// Rule H8: A parameter is one literal, whatever its value is.
// Names are found among the tokens of an expression, in one pass, so never in a string, a comment or another value.
//
// Without it: a user's text changes the condition that it is put into.
//
// Tests: in udf/operators, FuzzH8ParameterIsOneLiteral.
package params

import (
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

	"github.com/locuskv/locus/internal/text/exactjson"
	"github.com/locuskv/locus/tuple"
)

// maxBytes bounds the literals of one call, in which a large value could be repeated many times.
const maxBytes = 128 << 10

// token matches what can contain a $: the three kinds of strings, comments, and words. A word includes a dot before it,
// which makes it a field.
var token = regexp.MustCompile(`(?s)"(?:\\.|[^"])*"?|'(?:\\.|[^'])*'?|\x60[^\x60]*\x60?|//[^\n]*|/\*.*?\*/|/\*.*|(?:\.\s*)?[\pL\p{Nd}_$]+`)

// Bind replaces the parameters in some expressions, which together must use each of the values. If values is nil, it does
// nothing, and $name remains a field.
func Bind(values map[string]any, expressions ...*string) (err error) {
	if values == nil {
		return nil
	}
	unused, size := maps.Clone(values), 0
	replace := func(word string) string {
		if strings.HasPrefix(word, "//") || word[0] == '/' && strings.HasSuffix(word[2:], "*/") {
			return "/**/" // nodes split lists at commas, and would take a quote in a comment for the start of a string
		}
		name, isParameter := strings.CutPrefix(word, "$")
		if !isParameter || name == "" || err != nil {
			return word
		}
		value, given := values[name]
		text, invalid := literal(value)
		switch size += len(text); {
		case !given:
			err = fmt.Errorf("the parameter %s has no value; a field of that name is written value.%[1]s", word)
		case invalid != nil:
			err = fmt.Errorf("the parameter %s: %w", word, invalid)
		case size > maxBytes:
			err = fmt.Errorf("the parameter %s is too large for an expression", word)
		}
		delete(unused, name)
		return text
	}
	for _, e := range expressions {
		*e = token.ReplaceAllStringFunc(*e, replace)
	}
	if err == nil && len(unused) > 0 {
		err = fmt.Errorf("the parameter %q is not used; write it as $%[1]s, without quotes", slices.Sorted(maps.Keys(unused))[0])
	}
	return err
}

// Each returns the expressions of some lists, as Bind takes them.
func Each(lists ...[]string) (expressions []*string) {
	for _, list := range lists {
		for i := range list {
			expressions = append(expressions, &list[i])
		}
	}
	return expressions
}

// Parse returns the values of a JSON object, with all digits of their numbers. For nil, it returns nil.
func Parse(object []byte) (map[string]any, error) {
	if object == nil {
		return nil, nil
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal(object, &fields) != nil || fields == nil {
		return nil, errors.New(`params must be a JSON object, such as {"id": 7}`)
	}
	values := make(map[string]any, len(fields))
	for name, value := range fields {
		values[name] = value
	}
	return values, nil
}

// literal returns a constant or a list of constants.
func literal(value any) (string, error) {
	var elements []json.RawMessage
	if raw, ok := value.(json.RawMessage); ok && json.Unmarshal(raw, &elements) == nil && elements != nil {
		value = elements
	}
	list := reflect.ValueOf(value)
	if list.Kind() != reflect.Slice && list.Kind() != reflect.Array || list.Type().Elem().Kind() == reflect.Uint8 {
		return constant(value)
	}
	items := make([]string, list.Len())
	for i := range items {
		var err error
		if items[i], err = constant(list.Index(i).Interface()); err != nil || items[i] == "null" {
			return "", cmp.Or(err, errors.New("a list cannot contain null"))
		}
	}
	return "[" + strings.Join(items, ",") + "]", nil
}

// constant returns the constant that equals a value in the JSON of a record.
func constant(value any) (text string, _ error) {
	if id, ok := value.(tuple.UUID); ok { // its JSON is an array of numbers
		value = id.String()
	}
	raw, err := exactjson.Marshal(value)
	switch {
	case err != nil:
		return "", err
	case raw[0] == '{' || raw[0] == '[':
		return "", errors.New("it must be a string, a number, true, false, null or a list of such values")
	case raw[0] == '"':
		err = exactjson.Unmarshal(raw, &text)
		return strconv.Quote(text), err // expressions have the escapes of Go, and not all those of JSON
	}
	return string(raw), nil
}
