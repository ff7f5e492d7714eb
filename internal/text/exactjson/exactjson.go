// Package exactjson is encoding/json without silent changes to texts and integers. In JSON every text is UTF-8, and
// encoding/json replaces all other bytes by U+FFFD, when it encodes a text and when it decodes one. Two keys of a keyspace
// then look alike, or a function stores another text than its caller's. Marshal and Unmarshal return a *TextError instead.
//
// encoding/json decodes every number into a float64 where a type has an any, and so changes integers above 2^53. Unmarshal
// decodes those that it would change into a json.Number.
//
// What it guarantees: a value that has no such text or integer is encoded and decoded as encoding/json does it. The check of
// such a value is two searches in the encoded bytes, and allocates nothing.
//
// What it never does: it looks neither into what a type's own MarshalJSON wrote, nor for half surrogates (\ud800).
//
// Clients, native functions and Go guests use it. "locus fn new" copies it into projects (source.go), so it imports only
// the standard library.
package exactjson

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// TextError says which text of a value JSON can't carry, or which text has lost bytes.
type TextError struct {
	Text    string // cut at 64 bytes
	decoded bool
}

func (e *TextError) Error() string {
	if e.decoded {
		return fmt.Sprintf("the JSON is not UTF-8, so the text %q has lost bytes", e.Text)
	}
	return fmt.Sprintf("its text %q is not UTF-8, and JSON would replace bytes of it. "+
		"Keep such bytes in a []byte or, if they are the key of a map, write them in hex (hex.EncodeToString)", e.Text)
}

// MayHaveLostBytes reports whether the result of json.Marshal has a U+FFFD, which replaces bytes that are not UTF-8.
// encoding/json writes the character itself, or its escape in a program that is built with GOEXPERIMENT=nojsonv2.
func MayHaveLostBytes(encoded []byte) bool {
	return bytes.Contains(encoded, []byte("\ufffd")) || bytes.Contains(encoded, []byte(`\ufffd`))
}

// Marshal is json.Marshal, but returns a *TextError for a value with a text that is not UTF-8.
func Marshal(v any) ([]byte, error) {
	b, err := json.Marshal(v)
	if err == nil && MayHaveLostBytes(b) {
		if text, found := find(reflect.ValueOf(v), func(s string) bool { return !utf8.ValidString(s) }); found {
			return nil, &TextError{Text: clip(text)}
		}
	}
	return b, err
}

// Unmarshal is json.Unmarshal, but returns a *TextError if data is not UTF-8 and a text in v has lost bytes by that, and
// stores an integer that a float64 would change as a json.Number where v has an any. v is a pointer to a zero value.
func Unmarshal(data []byte, v any) error {
	if raw, ok := v.(*json.RawMessage); ok && json.Valid(data) {
		*raw = bytes.Clone(bytes.TrimSpace(data))
		return nil
	}
	err := json.Unmarshal(data, v)
	if err == nil && holdsAny(reflect.TypeOf(v), nil) && hasLongInteger(data) {
		target := reflect.ValueOf(v).Elem()
		target.SetZero()
		d := json.NewDecoder(bytes.NewReader(data))
		d.UseNumber()
		err = d.Decode(v)
		restoreFloats(target)
	}
	if err == nil && !utf8.Valid(data) {
		if text, found := find(reflect.ValueOf(v), func(s string) bool { return strings.ContainsRune(s, utf8.RuneError) }); found {
			return &TextError{Text: clip(text), decoded: true}
		}
	}
	return err
}

// clip bounds a text for an error.
func clip(s string) string { return s[:min(len(s), 64)] }

// find returns the first bad text among those that encoding/json writes for v. What a json.Marshaler returns is its own
// matter.
func find(v reflect.Value, bad func(string) bool) (text string, found bool) {
	if !v.IsValid() || holdsNoText(v.Type()) {
		return "", false
	}
	if v.CanInterface() {
		if _, own := methodsOf(v).(json.Marshaler); own {
			return "", false
		}
		if m, ok := methodsOf(v).(encoding.TextMarshaler); ok {
			if v.Kind() == reflect.Pointer && v.IsNil() {
				return "", false
			}
			b, _ := m.MarshalText() // json.Marshal has called it without an error
			return string(b), bad(string(b))
		}
	}
	switch v.Kind() {
	case reflect.String:
		return v.String(), bad(v.String())
	case reflect.Pointer, reflect.Interface:
		return find(v.Elem(), bad)
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			if text, found = find(v.Index(i), bad); found {
				return text, true
			}
		}
	case reflect.Map:
		for entries := v.MapRange(); entries.Next(); {
			if text, found = find(entries.Key(), bad); found {
				return text, true
			}
			if text, found = find(entries.Value(), bad); found {
				return text, true
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if !Written(v.Type().Field(i)) {
				continue
			}
			if text, found = find(v.Field(i), bad); found {
				return text, true
			}
		}
	}
	return "", false
}

// Written reports whether json.Marshal writes a field of a struct, or the fields of an embedded one.
func Written(f reflect.StructField) bool {
	inner := f.Type
	if inner.Kind() == reflect.Pointer {
		inner = inner.Elem()
	}
	return (f.IsExported() || f.Anonymous && inner.Kind() == reflect.Struct) && f.Tag.Get("json") != "-"
}

// Promoted reports whether json.Marshal writes the fields of a struct in f as those of the enclosing struct.
func Promoted(f reflect.StructField) bool {
	inner := f.Type
	if inner.Kind() == reflect.Pointer {
		inner = inner.Elem()
	}
	name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
	embedded := f.Anonymous || f.IsExported() && options == "embed"
	return embedded && name == "" && inner.Kind() == reflect.Struct
}

// methodsOf returns v with the methods that encoding/json calls: those of its pointer too, if it has an address.
func methodsOf(v reflect.Value) any {
	if v.Kind() != reflect.Pointer && v.CanAddr() {
		return v.Addr().Interface()
	}
	return v.Interface()
}

var textMarshaler = reflect.TypeFor[encoding.TextMarshaler]()

// holdsNoText reports whether a type is a number, or a list of numbers.
func holdsNoText(t reflect.Type) bool {
	if t.Kind() == reflect.Slice || t.Kind() == reflect.Array {
		t = t.Elem()
	}
	return t.Kind() < reflect.Array && !t.Implements(textMarshaler)
}

// HoldsAny reports whether a value of type T can have a number in an any, which json.Unmarshal may change.
func HoldsAny[T any]() bool { return holdsAny(reflect.TypeFor[T](), nil) }

var unmarshaler = reflect.TypeFor[json.Unmarshaler]()

// holdsAny reports whether encoding/json chooses the type of a number somewhere in a value of type t, which is part of the
// types in within.
func holdsAny(t reflect.Type, within []reflect.Type) bool {
	if reflect.PointerTo(t).Implements(unmarshaler) || slices.Contains(within, t) {
		return false
	}
	switch t.Kind() {
	case reflect.Interface:
		return t.NumMethod() == 0
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return holdsAny(t.Elem(), append(within, t))
	case reflect.Struct:
		within = append(within, t)
		for i := range t.NumField() {
			if Written(t.Field(i)) && holdsAny(t.Field(i).Type, within) {
				return true
			}
		}
	}
	return false
}

// maxExact is the number of decimal digits of the integers that a float64 holds without exception.
const maxExact = 15

// hasLongInteger reports whether data has more than maxExact digits in a row.
func hasLongInteger(data []byte) bool {
	digits := 0
	for _, c := range data {
		digits++
		if c < '0' || c > '9' {
			digits = 0
		}
		if digits > maxExact {
			return true
		}
	}
	return false
}

// restoreFloats replaces each json.Number that is in an any by the float64 that encoding/json decodes it into, unless it
// is an integer that the float64 would change.
func restoreFloats(v reflect.Value) {
	if !holdsAny(v.Type(), nil) {
		return
	}
	switch v.Kind() {
	case reflect.Interface:
		if !v.IsNil() {
			v.Set(reflect.ValueOf(numbers(v.Interface())))
		}
	case reflect.Pointer:
		if !v.IsNil() {
			restoreFloats(v.Elem())
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			restoreFloats(v.Index(i))
		}
	case reflect.Map:
		for _, k := range v.MapKeys() {
			e := reflect.New(v.Type().Elem()).Elem()
			e.Set(v.MapIndex(k))
			restoreFloats(e)
			v.SetMapIndex(k, e)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if Written(v.Type().Field(i)) {
				restoreFloats(v.Field(i))
			}
		}
	}
}

// numbers is restoreFloats for what encoding/json stores in an any.
func numbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		return number(v)
	case []any:
		for i, e := range v {
			v[i] = numbers(e)
		}
	case map[string]any:
		for k, e := range v {
			v[k] = numbers(e)
		}
	}
	return v
}

// number returns n as a float64, or n itself if it is an integer that the float64 neither equals nor is written as.
func number(n json.Number) any {
	f, _ := n.Float64() // json.Unmarshal has done it without an error
	s := string(n)
	if strings.ContainsAny(s, ".eE") || math.Abs(f) < 1<<53 ||
		s == strconv.FormatFloat(f, 'f', -1, 64) || s == strconv.FormatFloat(f, 'f', 0, 64) {
		return f
	}
	return n
}
