package server

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A package that names Node or Options compiles the methods of all generic types that they lead to, even through private
// fields. For the components of a node, that takes seconds in each such package.
func TestHandleHidesComponents(t *testing.T) {
	seen := map[reflect.Type]bool{}
	var visit func(typ reflect.Type, path string)
	visit = func(typ reflect.Type, path string) {
		if seen[typ] {
			return
		}
		seen[typ] = true
		path += " -> " + typ.String()
		require.False(t, typ == reflect.TypeFor[node](), "the private struct is exposed:%s", path)
		generic, standard := strings.Contains(typ.Name(), "["), !strings.Contains(typ.PkgPath(), ".")
		require.False(t, generic && !standard, "a generic type is exposed:%s", path)
		for _, part := range typesIn(typ) {
			visit(part, path)
		}
	}
	visit(reflect.TypeOf(Start), "")
}

// typesIn returns the types that the definition of typ names. It leaves out methods, because listing them by reflection
// makes the linker keep every exported method in the test binary.
func typesIn(typ reflect.Type) (parts []reflect.Type) {
	switch typ.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Chan:
		parts = append(parts, typ.Elem())
	case reflect.Map:
		parts = append(parts, typ.Key(), typ.Elem())
	case reflect.Struct:
		for field := range typ.Fields() {
			parts = append(parts, field.Type)
		}
	case reflect.Func:
		parts = slices.AppendSeq(slices.Collect(typ.Ins()), typ.Outs())
	}
	return parts
}
