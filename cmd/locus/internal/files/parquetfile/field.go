package parquetfile

import (
	"fmt"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// field says how one JSON value is stored in the columns of a file.
//
// Parquet stores only the leaves of a schema. Each of their values has a definition level, which counts the optional and
// repeated groups above it that exist, and a repetition level, which says which list it continues (Melnik et al.,
// "Dremel", section 4.1).
type field struct {
	name  string
	path  string // for messages
	label []byte // the name in JSON, with the colon
	form  form
	// defined is the definition level from which the field is not null. A list or map has entries from the next one.
	defined int
	// lists counts the lists and maps around the field. Its own entries, except for the first, have the next repetition
	// level.
	lists int
	// children has the fields of an object, the element of a list, or the key and the value of a map.
	children []*field
	// The columns of the field are [first, end).
	first, end int

	scalar scalar // of a leaf
	// binary says that a leaf has bytes that may be a text: strings, JSON, or bytes without a logical type.
	binary bool
}

type form int

const (
	leafForm form = iota
	objectForm
	listForm
	mapForm
)

// element is a node of the schema of a file.
type element struct {
	*format.SchemaElement
	column           *parquet.Column
	children         []*element
	defined, repeats int
	first, end       int
}

// fieldsOf returns the object that a row of a file is.
func fieldsOf(f *parquet.File) (*field, error) {
	schema, columns := f.Metadata().Schema, 0
	var walk func(c *parquet.Column) *element
	walk = func(c *parquet.Column) *element { // the footer lists the nodes in this order
		e := &element{SchemaElement: &schema[0], column: c, defined: c.MaxDefinitionLevel(), repeats: c.MaxRepetitionLevel(), first: columns}
		schema = schema[1:]
		if e.Type.Valid {
			columns++
		}
		for _, child := range c.Columns() {
			e.children = append(e.children, walk(child))
		}
		e.end = columns
		return e
	}
	root := walk(f.Root())
	if len(schema) > 0 || root.Type.Valid {
		return nil, corrupt("its schema is not a tree of columns")
	}
	return root.with(objectForm, root.children, (*element).field)
}

func (e *element) repeated() bool {
	return e.RepetitionType.Valid && e.RepetitionType.V == format.Repeated
}

func (e *element) is(t deprecated.ConvertedType) bool {
	return e.ConvertedType.Valid && e.ConvertedType.V == t
}

// field returns the field of an element. One that is repeated outside of a LIST or a MAP is a list of its own.
func (e *element) field() (*field, error) {
	if !e.repeated() {
		return e.value()
	}
	f, err := e.with(listForm, []*element{e}, (*element).value)
	f.defined, f.lists = e.defined-1, e.repeats-1
	return f, err
}

// value returns the field of one occurrence of an element.
func (e *element) value() (*field, error) {
	if e.Type.Valid {
		f, _ := e.with(leafForm, nil, nil)
		_, decimal := e.LogicalType.Value.(*format.DecimalType)
		f.binary = e.Type.V == format.ByteArray && !decimal && !e.is(deprecated.Decimal)
		var err error
		if f.scalar, err = scalarOf(e); err != nil {
			return nil, corrupt("column %q: %w", f.path, err)
		}
		return f, nil
	}
	isList, isMap := e.is(deprecated.List), e.is(deprecated.Map) || e.is(deprecated.MapKeyValue)
	switch e.LogicalType.Value.(type) {
	case *format.ListType:
		isList = true
	case *format.MapType:
		isMap = true
	case *format.VariantType:
		return nil, fmt.Errorf("column %q has the type VARIANT, which is not supported: cast it to JSON when you write the file", e.path())
	}
	if len(e.children) == 0 {
		return nil, corrupt("column %q has neither a type nor fields", e.path())
	}
	entry := e.children[0]
	if !isList && !isMap || len(e.children) > 1 || !entry.repeated() {
		return e.with(objectForm, e.children, (*element).field)
	}
	form := listForm
	children := entry.children
	as := (*element).field
	switch {
	case isMap && len(entry.children) == 2:
		form = mapForm
	case len(entry.children) != 1 || entry.children[0].repeated() || entry.Name == "array" || entry.Name == e.Name+"_tuple":
		// Older programs write lists without a group around the element. These are the rules of the format for them.
		children, as = e.children, (*element).value
	}
	return e.with(form, children, as)
}

// with returns a field for the element, also with an error. The function as makes the field of each child.
func (e *element) with(form form, children []*element, as func(*element) (*field, error)) (*field, error) {
	name := strings.ToValidUTF8(e.Name, "\ufffd")
	f := &field{
		name: name, path: e.path(), label: append(output.AppendText(nil, name), ':'), form: form,
		defined: e.defined, lists: e.repeats, first: e.first, end: e.end,
	}
	for _, child := range children {
		c, err := as(child)
		if err != nil {
			return f, err
		}
		f.children = append(f.children, c)
	}
	return f, nil
}

func (e *element) path() string { return strings.Join(e.column.Path(), ".") }
