package output

import (
	"encoding"
	"encoding/json"
	"reflect"
	"sync"
)

// withLists returns a copy of v in which each nil list is an empty one, because programs that read the output expect [] and
// not null. Bytes, and types that encode themselves, stay as they are.
func withLists(v any) any {
	if v == nil || !hasLists(reflect.TypeOf(v)) {
		return v
	}
	return listsOf(reflect.ValueOf(v)).Interface()
}

func listsOf(v reflect.Value) reflect.Value {
	t := v.Type()
	if !hasLists(t) {
		return v
	}
	out := reflect.New(t).Elem()
	out.Set(v)
	switch t.Kind() {
	case reflect.Interface:
		if !v.IsNil() {
			out.Set(listsOf(v.Elem()))
		}
	case reflect.Pointer:
		if !v.IsNil() {
			out.Set(reflect.New(t.Elem()))
			out.Elem().Set(listsOf(v.Elem()))
		}
	case reflect.Struct:
		fillFields(out)
	case reflect.Slice:
		out.Set(reflect.MakeSlice(t, v.Len(), v.Len()))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			out.Index(i).Set(listsOf(v.Index(i)))
		}
	case reflect.Map:
		if !v.IsNil() {
			out.Set(reflect.MakeMapWithSize(t, v.Len()))
			for entries := v.MapRange(); entries.Next(); {
				out.SetMapIndex(entries.Key(), listsOf(entries.Value()))
			}
		}
	}
	return out
}

// fillFields replaces the nil lists in the fields of a struct.
func fillFields(v reflect.Value) {
	for i := range v.NumField() {
		switch f := v.Type().Field(i); {
		case f.IsExported():
			v.Field(i).Set(listsOf(v.Field(i)))
		case f.Anonymous && f.Type.Kind() == reflect.Struct:
			fillFields(v.Field(i))
		}
	}
}

// listTypes has the results of hasLists. Some commands write a line for each record.
var listTypes sync.Map

// hasLists reports whether a value of type t can have a list that encoding/json would write.
func hasLists(t reflect.Type) bool {
	if known, ok := listTypes.Load(t); ok {
		return known.(bool)
	}
	listTypes.Store(t, false) // for a recursive type
	has := false
	switch {
	case t.Kind() == reflect.Interface:
		has = true
	case t.Implements(reflect.TypeFor[json.Marshaler]()), t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
	case t.Kind() == reflect.Slice:
		has = t.Elem().Kind() != reflect.Uint8
	case t.Kind() == reflect.Pointer, t.Kind() == reflect.Map, t.Kind() == reflect.Array:
		has = hasLists(t.Elem())
	case t.Kind() == reflect.Struct:
		for i := range t.NumField() {
			f := t.Field(i)
			has = has || (f.IsExported() || f.Anonymous) && hasLists(f.Type)
		}
	}
	listTypes.Store(t, has)
	return has
}
