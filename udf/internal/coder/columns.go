package coder

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Columns returns the members that encoding/json writes for a struct, as the fields of a table, such as
// "tags:string[]?". Those named in required are not optional. It returns nil if t is not encoded by its fields.
func Columns(t reflect.Type, required []string) (all []string) {
	t = indirect(t)
	if t.Kind() != reflect.Struct || has(t, jsonMarshaler) || has(t, textMarshaler) {
		return nil
	}

	columns := columnsOf(t, nil)
	for i, c := range columns {
		if isHidden(columns, i) {
			continue
		}
		text := c.name + ":" + c.typeName
		if c.optional && !slices.Contains(required, c.name) {
			text += "?"
		}
		all = append(all, text)
	}
	return all
}

type column struct {
	name, typeName string
	optional       bool
	// rank decides between fields with the same name: the least deeply embedded wins, and then the one with a tag.
	rank int
}

// isHidden reports whether encoding/json leaves out a column because of another one with its name.
func isHidden(columns []column, i int) bool {
	for j, other := range columns {
		if j != i && other.name == columns[i].name && other.rank <= columns[i].rank {
			return true
		}
	}
	return false
}

// columnsOf returns the fields of a struct that is embedded in the structs of within.
func columnsOf(t reflect.Type, within []reflect.Type) (all []column) {
	if slices.Contains(within, t) {
		return nil // a recursive type
	}
	within = append(within, t)

	nilable := []reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Map, reflect.Interface}
	for _, f := range fieldsOf(t) {
		optional := slices.Contains(nilable, f.Type.Kind())
		switch {
		case !f.written:
		case f.Anonymous:
			for _, c := range columnsOf(f.elem(), within) {
				c.optional = c.optional || optional
				all = append(all, c)
			}
		default:
			tag := strings.Split(f.Tag.Get("json"), ",")
			c := column{cmp.Or(tag[0], f.Name), columnType(indirect(f.Type)), optional || f.optional, 2 * len(within)}
			if tag[0] == "" {
				c.rank++
			}
			quotable := []string{"integer", "float64", "float32", "bool"}
			if slices.Contains(tag[1:], "string") && slices.Contains(quotable, c.typeName) {
				c.typeName = "string"
			}
			all = append(all, c)
		}
	}
	return all
}

func columnType(t reflect.Type) string {
	isList := t.Kind() == reflect.Slice || t.Kind() == reflect.Array
	if !isList || has(t, jsonMarshaler) || has(t, textMarshaler) {
		return scalarType(t)
	}

	switch element := scalarType(t.Elem()); {
	case element == "json":
		return element
	case element == "integer" && t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return "bytes"
	default:
		return element + "[]"
	}
}

// scalarType returns "json" for a pointer, because only that type can be null in an array.
func scalarType(t reflect.Type) string {
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time]():
		return "time"
	case kind == reflect.Pointer || kind == reflect.Interface:
		return "json"
	case has(t, jsonMarshaler) || t == reflect.TypeFor[json.Number]():
		return "json"
	case has(t, textMarshaler):
		return "string"
	case kind >= reflect.Int && kind <= reflect.Uintptr:
		return "integer"
	case kind == reflect.String || kind == reflect.Bool || kind == reflect.Float64 || kind == reflect.Float32:
		return kind.String()
	}
	return "json"
}

func indirect(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}
