// Package rows derives the columns of a function from a struct type, and fills slices of that type from column batches
// (docs/reference/abi.md). Native functions and Go guests both use it, so they see the same rows.
//
// The type is inspected once, when the function is declared (plan.go). A batch is then copied one column at a time, by
// loops that call no functions, because calls are expensive in WebAssembly compiled from Go (decode.go).
package rows

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"
	"reflect"
	"slices"
	"strings"

	"github.com/locuskv/locus/udf/internal/shape"
)

// field says how one field of a struct is filled.
type field struct {
	offset uintptr
	typ    reflect.Type
	column int
	source shape.ColumnType
	// For a pointer, slab is a slice of the type that it points to, and target says how that type is filled.
	slab   reflect.Type
	target []field
}

// place is the position of a field in the row type and in a record.
type place struct {
	name   string // in Go, for errors
	path   []string
	offset uintptr
}

func (at place) refuse(format string, args ...any) error {
	return fmt.Errorf("field %s %s", at.name, fmt.Sprintf(format, args...))
}

// planner collects the columns of a row type.
type planner struct {
	columns []shape.Column
	taken   []place        // the fields that have a JSON name
	within  []reflect.Type // the structs that enclose the current field
}

func plan(t reflect.Type) ([]shape.Column, []field, error) {
	if t.Kind() != reflect.Struct || decodesItself(t) {
		return nil, nil, fmt.Errorf("%s must be a struct without the methods UnmarshalJSON and UnmarshalText", t)
	}
	var p planner
	fields, err := p.members(t, place{name: t.Name()})
	if err == nil && len(p.columns) == 0 {
		err = errors.New(t.String() + " has no exported field with a JSON tag")
	}
	return p.columns, fields, err
}

// members plans the fields of a struct.
func (p *planner) members(t reflect.Type, at place) (fields []field, err error) {
	if slices.Contains(p.within, t) {
		return nil, at.refuse("has the recursive type %s", t)
	}
	p.within = append(p.within, t)
	for i := range t.NumField() {
		f := t.Field(i)
		more, err := p.member(f, place{strings.TrimPrefix(at.name+"."+f.Name, "."), at.path, at.offset + f.Offset})
		if err != nil {
			return nil, err
		}
		fields = append(fields, more...)
	}
	p.within = p.within[:len(p.within)-1]
	return fields, nil
}

// member interprets the tags of a field. at.path is that of the enclosing object.
func (p *planner) member(f reflect.StructField, at place) ([]field, error) {
	tag, own := f.Tag.Get("json"), f.Tag.Get("locus")
	name, options, _ := strings.Cut(tag, ",")
	switch {
	case own != "" && (own != "key" || f.Type.Kind() != reflect.String || !f.IsExported()):
		return nil, at.refuse("has a locus tag, which must be `locus:\"key\"` on an exported string")
	case own != "":
		at.path = nil
		return p.add(f.Type, shape.TypeKey, at)
	case tag == "-", !f.IsExported() && !f.Anonymous && tag == "":
		return nil, nil
	case f.Anonymous && name == "" && f.Type.Kind() == reflect.Struct:
		return p.members(f.Type, at)
	case !f.IsExported() && !f.Anonymous:
		return nil, at.refuse("has a JSON tag but is not exported")
	case name == "":
		// encoding/json would ignore the case of the name, and queries do not. Guessing would yield zeros without an error.
		return nil, at.refuse("needs a tag with its exact name in the records, such as `json:%q`, or `json:\"-\"`", strings.ToLower(f.Name))
	case slices.Contains(strings.Split(options, ","), "string"):
		return nil, at.refuse("has the unsupported tag option string; declare it as a string and parse it")
	case len(at.path) == shape.MaxColumnDepth:
		return nil, at.refuse("is nested more than %d levels deep", shape.MaxColumnDepth)
	}
	at.path = append(slices.Clip(at.path), name)
	for _, other := range p.taken {
		if slices.Equal(other.path, at.path) {
			return nil, at.refuse("has the same JSON name as %s", other.name)
		}
	}
	p.taken = append(p.taken, at)
	return p.value(f.Type, at)
}

// value plans a field with a JSON name.
func (p *planner) value(t reflect.Type, at place) ([]field, error) {
	if !isDecodable(t) {
		return nil, at.refuse("has the type %s, which cannot hold JSON", t)
	}
	source := columnType(t)
	if source == shape.TypeObject {
		return p.members(t, at)
	}
	if t.Kind() != reflect.Pointer || columnType(t.Elem()) == shape.TypeJSON {
		return p.add(t, source, at)
	}
	source = columnType(t.Elem())
	fields, err := p.add(t, source, at)
	if err != nil {
		return nil, err
	}
	f := &fields[0]
	f.slab, f.target = reflect.SliceOf(t.Elem()), []field{{typ: t.Elem(), column: f.column, source: source}}
	if source == shape.TypeObject {
		f.target, err = p.members(t.Elem(), place{name: at.name, path: at.path})
	}
	return fields, err
}

// add declares a column, and returns the one field that it fills.
func (p *planner) add(t reflect.Type, source shape.ColumnType, at place) ([]field, error) {
	if len(p.columns) == shape.MaxColumns {
		return nil, at.refuse("exceeds the limit of %d fields", shape.MaxColumns)
	}
	p.columns = append(p.columns, shape.Column{Type: source, Path: at.path})
	return []field{{offset: at.offset, typ: t, column: len(p.columns) - 1, source: source}}, nil
}

func columnType(t reflect.Type) shape.ColumnType {
	if decodesItself(t) || t == reflect.TypeFor[json.Number]() {
		return shape.TypeJSON
	}
	size := shape.ColumnType(bits.TrailingZeros(uint(t.Size())))
	switch t.Kind() {
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return shape.TypeI8 + size
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return shape.TypeU8 + size
	case reflect.Float32:
		return shape.TypeF32
	case reflect.Float64:
		return shape.TypeF64
	case reflect.Bool:
		return shape.TypeBool
	case reflect.String:
		return shape.TypeString
	case reflect.Struct:
		return shape.TypeObject
	}
	return shape.TypeJSON
}

func decodesItself(t reflect.Type) bool {
	t = reflect.PointerTo(t)
	return t.Implements(reflect.TypeFor[json.Unmarshaler]()) || t.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// isDecodable reports whether encoding/json can decode a type and its elements. It does not look into structs.
func isDecodable(t reflect.Type) bool {
	for seen := []reflect.Type(nil); !decodesItself(t) && !slices.Contains(seen, t); seen, t = append(seen, t), t.Elem() {
		switch t.Kind() {
		case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
			return false
		case reflect.Interface:
			return t.NumMethod() == 0
		case reflect.Map:
			if key := t.Key(); columnType(key) > shape.TypeU64 && key.Kind() != reflect.String && !decodesItself(key) {
				return false
			}
		case reflect.Pointer, reflect.Slice, reflect.Array:
		default:
			return true
		}
	}
	return true
}
