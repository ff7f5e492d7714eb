//go:build integration

package conformance

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

type object = map[string]any

// variables are the values that a step can refer to.
type variables object

func (v variables) with(name string, value any) variables {
	v = maps.Clone(v)
	v[name] = value
	return v
}

// at sets the variables of a loop: i counts from 1, text is i as a string, and iii has leading zeros, for keys that sort.
func (v variables) at(i int) variables {
	return v.with("i", number(i)).with("text", strconv.Itoa(i)).with("iii", fmt.Sprintf("%03d", i))
}

var reference = regexp.MustCompile(`\$\{[\w.]+\}`)

// expand returns a copy of a value in which these forms are replaced:
//
//	"${name.field}"                   the value of a variable, or inside a longer string its text
//	{"$sum": [A, B]}                  the sum of two integers
//	{"$each": [FIRST, LAST, VALUE]}   an array with VALUE for each i from FIRST up or down to LAST
func (v variables) expand(value any) any {
	switch value := value.(type) {
	case string:
		if value != "" && reference.FindString(value) == value {
			return v.lookUp(value)
		}
		return reference.ReplaceAllStringFunc(value, func(name string) string { return fmt.Sprint(v.lookUp(name)) })
	case []any:
		list := make([]any, len(value))
		for i, element := range value {
			list[i] = v.expand(element)
		}
		return list
	case object:
		if terms, ok := value["$sum"].([]any); ok {
			return number(integer(v.expand(terms[0])) + integer(v.expand(terms[1])))
		}
		if loop, ok := value["$each"].([]any); ok {
			return v.each(integer(loop[0]), integer(loop[1]), loop[2])
		}
		fields := object{}
		for name, field := range value {
			fields[name] = v.expand(field)
		}
		return fields
	}
	return value
}

func (v variables) each(first, last int, value any) (list []any) {
	direction := 1
	if last < first {
		direction = -1
	}
	for i := first; i != last+direction; i += direction {
		list = append(list, v.at(i).expand(value))
	}
	return list
}

// lookUp leaves a reference to an unknown variable as it is, so that it shows in the failure.
func (v variables) lookUp(ref string) any {
	var value any = object(v)
	for name := range strings.SplitSeq(strings.Trim(ref, "${}"), ".") {
		fields, _ := value.(object)
		if value = fields[name]; value == nil {
			return ref
		}
	}
	return plain(value)
}

func number(n int) json.Number { return json.Number(strconv.Itoa(n)) }

// integer returns 0 for a value that is missing or not an integer.
func integer(value any) int {
	n, _ := strconv.Atoi(fmt.Sprint(value))
	return n
}

// plain removes the choices that a driver has: it turns $int into a number, and $hex into a string if it is UTF-8.
func plain(value any) any {
	fields, _ := value.(object)
	if digits, ok := fields["$int"].(string); ok {
		return json.Number(digits)
	}
	if digits, ok := fields["$hex"].(string); ok {
		if b, err := hex.DecodeString(digits); err == nil && utf8.Valid(b) {
			return string(b)
		}
	}
	return value
}

// match returns the first difference between two values. The objects in got may have additional fields.
func match(path string, want, got any) error {
	switch want := plain(want).(type) {
	case object:
		if fields, ok := got.(object); ok {
			for name := range want {
				if err := match(path+"."+name, want[name], fields[name]); err != nil {
					return err
				}
			}
			return nil
		}
	case []any:
		if list, ok := got.([]any); ok {
			for i := range min(len(want), len(list)) {
				if err := match(fmt.Sprintf("%s[%d]", path, i), want[i], list[i]); err != nil {
					return err
				}
			}
			return match("the length of "+path, len(want), len(list))
		}
	default:
		if want == plain(got) {
			return nil
		}
	}
	return fmt.Errorf("%s is %s, want %s", path, brief(plain(got)), brief(want))
}

func brief(value any) string {
	text, _ := json.Marshal(value) // it was decoded from JSON
	return fmt.Sprintf("%.400s", text)
}
