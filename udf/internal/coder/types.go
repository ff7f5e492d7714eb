package coder

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/locuskv/locus/internal/text/exactjson"
)

var (
	jsonMarshaler     = reflect.TypeFor[json.Marshaler]()
	jsonUnmarshaler   = reflect.TypeFor[json.Unmarshaler]()
	textMarshaler     = reflect.TypeFor[encoding.TextMarshaler]()
	textUnmarshaler   = reflect.TypeFor[encoding.TextUnmarshaler]()
	binaryMarshaler   = reflect.TypeFor[encoding.BinaryMarshaler]()
	binaryUnmarshaler = reflect.TypeFor[encoding.BinaryUnmarshaler]()
)

// CheckArgument returns an error if JSON can't carry an argument of type T. A struct may have fields that JSON can't
// carry: they are left as they are.
func CheckArgument[T any]() error {
	return refuse[T](unsupported(reflect.TypeFor[T](), jsonUnmarshaler, textUnmarshaler, false, nil))
}

// CheckResult returns an error if JSON can't carry a result of type T.
func CheckResult[T any]() error {
	return refuse[T](unsupported(reflect.TypeFor[T](), jsonMarshaler, textMarshaler, true, nil))
}

func refuse[T any](t reflect.Type) error {
	switch t {
	case nil:
		return nil
	case reflect.TypeFor[T]():
		return fmt.Errorf("codec json can't carry %s", t)
	}
	return fmt.Errorf("codec json can't carry %s, because of its %s", TypeName[T](), t)
}

// unsupported returns the type in t that encoding/json refuses in every value of t that is not empty; nil if there is
// none. Types with one of the two methods do it themselves.
func unsupported(t, json, text reflect.Type, fields bool, within []reflect.Type) reflect.Type {
	if has(t, json) || has(t, text) {
		return nil
	}
	if slices.Contains(within, t) {
		return nil // a recursive type
	}
	within = append(within, t)
	switch t.Kind() {
	case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
		return t
	case reflect.Map:
		if k := t.Key(); !isKey(k.Kind()) && !has(k, text) {
			return t
		}
		return unsupported(t.Elem(), json, text, fields, within)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return unsupported(t.Elem(), json, text, fields, within)
	case reflect.Struct:
		for _, f := range fieldsOf(t) {
			switch f.Type.Kind() {
			case reflect.Pointer, reflect.Slice, reflect.Map:
				continue // it may always be nil
			}
			if fields && f.written && !f.optional {
				if bad := unsupported(f.Type, json, text, fields, within); bad != nil {
					return bad
				}
			}
		}
	}
	return nil
}

// has reports whether t or its pointer has a method.
func has(t, method reflect.Type) bool {
	return t.Implements(method) || reflect.PointerTo(t).Implements(method)
}

// isKey reports whether JSON can carry the keys of a map that are of this kind.
func isKey(k reflect.Kind) bool {
	return k == reflect.String || k >= reflect.Int && k <= reflect.Uintptr
}

// field is a field of a struct as encoding/json sees it.
type field struct {
	reflect.StructField
	embedded bool // Anonymous is true only if its fields count as those of the struct
	written  bool // by json.Marshal
	optional bool // it is left out if it is empty
}

func fieldsOf(t reflect.Type) []field {
	fields := make([]field, t.NumField())
	for i := range fields {
		f := t.Field(i)
		_, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		fields[i] = field{
			StructField: f, embedded: f.Anonymous, written: exactjson.Written(f),
			optional: strings.Contains(options, "omitempty") || strings.Contains(options, "omitzero"),
		}
		fields[i].Anonymous = exactjson.Promoted(f)
	}
	return fields
}
