package table

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/text/exactjson"
	"github.com/locuskv/locus/tuple"
)

// field is a field of a struct that can be part of the primary key or of an index. It implements tables.Codec.
type field struct {
	tables.Field
	path []int        // for reflect.Value.FieldByIndex
	typ  reflect.Type // without the pointer or the slice, if the field is one
	// opaque is set if the stored description of the field does not say how its value follows from the JSON.
	opaque bool
}

func resolveField(record reflect.Type, name string) (*field, error) {
	f := &field{Field: tables.Field{Name: name}, typ: record}
	var pointer, parentIsPointer bool
	for part := range strings.SplitSeq(name, ".") {
		path := findMember(f.typ, part)
		if path == nil {
			return nil, fmt.Errorf("%v does not store exactly one field with the JSON name %q", record, name)
		}
		for _, i := range path {
			member := f.typ.Field(i)
			_, options, _ := strings.Cut(member.Tag.Get("json"), ",")
			f.opaque = f.opaque || decodesItself(f.typ) || slices.Contains(strings.Split(options, ","), "string")
			parentIsPointer, f.typ = pointer && len(path) == 1, member.Type
			if pointer = f.typ.Kind() == reflect.Pointer; pointer {
				f.typ, f.Missing = f.typ.Elem(), tables.NullByParent
			}
		}
		f.path = append(f.path, path...)
	}
	if f.Array = f.typ.Kind() == reflect.Slice && classOf(f.typ) == ""; f.Array {
		f.opaque = f.opaque || decodesItself(f.typ)
		f.typ = f.typ.Elem()
		f.Missing = tables.Zero
		pointer = false
	}
	if f.Type = classOf(f.typ); f.Type == "" {
		return nil, fmt.Errorf("the field %q has the type %v, which cannot be part of a key; use a string, a number, a bool, "+
			"[]byte, [16]byte or time.Time, a pointer to one of them if it is optional, or in an index a slice of them", name, f.typ)
	}
	if pointer {
		f.Missing = tables.Null
	}
	f.opaque = f.opaque || f.Missing == tables.NullByParent && !parentIsPointer || !f.isStandard()
	if f.Array && f.opaque {
		return nil, fmt.Errorf("the slice %q is decoded by a method of the program, so its elements cannot be indexed", name)
	}
	return f, nil
}

func decodesItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[json.Unmarshaler]()) || p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// isStandard reports whether the field's type has the usual JSON for its class. The UUID packages have methods for that.
func (f *field) isStandard() bool {
	switch {
	case f.Type == "time":
		return f.typ == reflect.TypeFor[time.Time]()
	case f.Type == "uuid" && decodesItself(f.typ):
		sample, value := tuple.UUID{0xab, 6: 0x4c, 8: 0x8d, 15: 1}, reflect.New(f.typ)
		value.Elem().Set(reflect.ValueOf(sample).Convert(f.typ))
		text, err := json.Marshal(value.Interface())
		return err == nil && string(text) == `"`+sample.String()+`"`
	}
	return !decodesItself(f.typ)
}

// findMember returns the path to the least deeply embedded field with a JSON name, or nil if there is not exactly one.
func findMember(t reflect.Type, name string) []int {
	if t.Kind() != reflect.Struct {
		return nil
	}
	const maxEmbedding = 8 // ends the search in types that embed themselves
	type embedded struct {
		typ  reflect.Type
		path []int
	}
	level := []embedded{{typ: t}}
	for range maxEmbedding {
		var found [][]int
		var next []embedded
		for _, e := range level {
			for f := range e.typ.Fields() {
				tag := f.Tag.Get("json")
				path := slices.Concat(e.path, f.Index)
				inner := f.Type
				tagged, _, _ := strings.Cut(tag, ",")
				if inner.Kind() == reflect.Pointer {
					inner = inner.Elem()
				}
				if exactjson.Promoted(f) {
					next = append(next, embedded{inner, path})
				} else if tag != "-" && f.IsExported() && cmp.Or(tagged, f.Name) == name {
					found = append(found, path)
				}
			}
		}
		if len(found) == 1 {
			return found[0]
		} else if len(found) > 1 {
			return nil
		}
		level = next
	}
	return nil
}

// classOf names the type of tuple element that t is packed as. The names are part of the stored definition.
func classOf(t reflect.Type) string {
	switch v := reflect.Zero(t); {
	case t == reflect.TypeFor[json.Number](): // it would sort as text
	case v.CanInt(), v.CanUint():
		return "integer"
	case v.CanFloat(), t.Kind() == reflect.Bool, t.Kind() == reflect.String:
		return t.Kind().String()
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return "bytes"
	case t.Kind() == reflect.Array && t.ConvertibleTo(reflect.TypeFor[tuple.UUID]()):
		return "uuid"
	case t.Kind() == reflect.Struct && t.ConvertibleTo(reflect.TypeFor[time.Time]()):
		return "time"
	}
	return ""
}

// Of returns the field's value in a pointer to a record, which is nil if a pointer on the way is nil.
func (f *field) Of(record any) any {
	v, err := reflect.ValueOf(record).Elem().FieldByIndexErr(f.path)
	if err != nil || f.Missing == tables.Null && v.IsNil() {
		return nil
	}
	return reflect.Indirect(v).Interface()
}

// Convert turns a caller's value into the field's type, or says why it cannot.
func (f *field) Convert(value any) (any, error) {
	v := reflect.Indirect(reflect.ValueOf(value))
	if !v.IsValid() {
		if f.Missing == tables.Zero {
			return nil, fmt.Errorf("the field %q cannot be nil", f.Name)
		}
		return nil, nil
	}
	target := reflect.New(f.typ)
	text, parses := target.Interface().(encoding.TextUnmarshaler)
	from, to := numberOf(v), numberOf(target.Elem())
	switch {
	case from != nil && to != nil:
		// A float may be rounded to a float32 field, as an assignment in Go would round it.
		c := v.Convert(f.typ)
		if n := numberOf(c); v.CanFloat() && c.CanFloat() || n.Cmp(from) == 0 {
			return c.Interface(), nil
		}
	case v.CanFloat(): // NaN, which JSON cannot store, or a field that is not a number
	case classOf(v.Type()) == f.Type && v.CanConvert(f.typ):
		return v.Convert(f.typ).Interface(), nil
	case v.Kind() == reflect.String && parses:
		if err := text.UnmarshalText([]byte(v.String())); err != nil {
			return nil, fmt.Errorf("the field %q: %w", f.Name, err)
		}
		return target.Elem().Interface(), nil
	}
	return nil, fmt.Errorf("the field %q has the type %v, and cannot hold the %T %v", f.Name, f.typ, value, v)
}

// numberOf returns the exact value of a number, and nil for NaN and for other types.
func numberOf(v reflect.Value) *big.Float {
	switch {
	case v.CanInt():
		return new(big.Float).SetInt64(v.Int())
	case v.CanUint():
		return new(big.Float).SetUint64(v.Uint())
	case v.CanFloat() && !math.IsNaN(v.Float()):
		return big.NewFloat(v.Float())
	}
	return nil
}

// Stored returns what a value of the field's type is after a round trip through JSON.
func (f *field) Stored(value any) (any, error) {
	if value == nil {
		return nil, nil
	}
	before, after := reflect.New(f.typ), reflect.New(f.typ)
	before.Elem().Set(reflect.ValueOf(value))
	b, err := json.Marshal(before.Interface())
	if err == nil {
		err = json.Unmarshal(b, after.Interface())
	}
	if err != nil {
		return nil, fmt.Errorf("the field %q: %w", f.Name, err)
	}
	return after.Elem().Interface(), nil
}
