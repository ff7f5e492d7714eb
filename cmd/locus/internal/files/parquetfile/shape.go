package parquetfile

import (
	"slices"
	"strings"

	"github.com/tidwall/gjson"
)

// The limits of the schema of an export. They bound the memory of the writer, and keep objects that are used as maps
// from becoming thousands of columns. A nested value beyond a limit becomes a JSON column.
const (
	maxFields       = 1000 // of all objects together
	maxNestedFields = 200  // of one nested object
	maxDepth        = 16   // of objects and arrays
	maxName         = 256  // bytes in the name of a field
	// maxListValues bounds the values that a list of structs has in one row, where each element has one in every column.
	maxListValues = 1 << 18
)

type jsonValue = gjson.Result

// kinds is a set of the kinds of JSON values. Null is not among them, because every column can hold it.
type kinds uint8

const (
	isBoolean kinds = 1 << iota
	isNumber
	isNonFinite // a string that stands for NaN or an infinity
	isString
	isObject
	isArray
	isAnything kinds = 0xff
)

func kindOf(v jsonValue) kinds {
	switch {
	case v.Type == gjson.Null:
		return 0
	case v.IsBool():
		return isBoolean
	case v.Type == gjson.Number:
		return isNumber
	case v.IsObject():
		return isObject
	case v.IsArray():
		return isArray
	case v.Str == textNaN || v.Str == textInfinity || v.Str == textNegativeInfinity:
		return isNonFinite
	}
	return isString
}

// shape sums up all values that one place has in the records.
type shape struct {
	name    string
	kinds   kinds
	present int64 // values, including null
	numbers numbers

	objects int64    // values that are objects
	fields  []*shape // in the order that they have in the objects, as far as these agree
	byName  map[string]*shape

	element *shape // of arrays
	// elements counts the elements of arrays in the record with the number record. most is the maximum of all records.
	record         int64
	elements, most int

	// The following are set by node.

	column     column // of a leaf
	first, end int    // the columns [first, end)
	taken      int64  // the number of the last object in which the shredder has found the field
}

// survey finds the shape of the values of all records.
type survey struct {
	root    shape
	records int64
	fields  int // below root
	// leftOut counts the records with top-level fields that got no column.
	leftOut int64
}

// add adds a JSON object.
func (s *survey) add(object jsonValue) {
	s.records++
	if !s.addFields(&s.root, object, 0) {
		s.leftOut++
	}
}

func (s *survey) addValue(at *shape, v jsonValue, depth int) {
	kind := kindOf(v)
	at.present++
	at.kinds |= kind
	fits := true
	switch nested := at.kinds&(isObject|isArray) != 0; {
	case kind == 0:
	case nested && (at.kinds != kind || depth >= maxDepth):
		fits = false
	case kind == isNumber:
		at.numbers.add(v.Raw)
	case kind == isObject:
		fits = s.addFields(at, v, depth)
	case kind == isArray:
		s.addElements(at, v, depth)
	}
	if !fits {
		s.fields -= at.collapse()
	}
}

// addFields returns false if a field of the object is beyond a limit.
func (s *survey) addFields(at *shape, object jsonValue, depth int) (all bool) {
	at.objects++
	all = true
	var previous *shape
	object.ForEach(func(name, v jsonValue) bool {
		f := at.byName[name.Str]
		if f == nil {
			if !s.admits(at, name.Str) {
				all = false
				return true
			}
			f = &shape{name: strings.Clone(name.Str)} // the name would keep the whole record in memory
			if at.byName == nil {
				at.byName = map[string]*shape{}
			}
			at.byName[f.name] = f
			at.fields = slices.Insert(at.fields, slices.Index(at.fields, previous)+1, f)
			s.fields++
		}
		s.addValue(f, v, depth+1)
		previous = f
		return true
	})
	return all
}

// admits says whether an object can have one more field. SQL engines can't name the fields of a struct if one has no
// name, or if two differ only in case.
func (s *survey) admits(at *shape, name string) bool {
	if s.fields >= maxFields || len(name) > maxName || name == "" {
		return false
	}
	return at == &s.root || len(at.fields) < maxNestedFields && !at.hasLike(name)
}

func (s *shape) hasLike(name string) bool {
	return slices.ContainsFunc(s.fields, func(f *shape) bool { return strings.EqualFold(f.name, name) })
}

func (s *survey) addElements(at *shape, array jsonValue, depth int) {
	if at.element == nil {
		at.element = new(shape)
	}
	if at.record != s.records {
		at.record, at.elements = s.records, 0
	}
	array.ForEach(func(_, v jsonValue) bool {
		at.elements++
		s.addValue(at.element, v, depth+1)
		return true
	})
	at.most = max(at.most, at.elements)
}

// collapse makes a JSON column of the shape, and returns the number of fields that it drops.
func (s *shape) collapse() int {
	n := s.countFields()
	s.kinds = isAnything
	s.fields = nil
	s.byName = nil
	s.element = nil
	return n
}

func (s *shape) countFields() int {
	n := len(s.fields)
	for _, f := range s.fields {
		n += f.countFields()
	}
	if s.element != nil {
		n += s.element.countFields()
	}
	return n
}

// sparse says whether an object at or below the shape lacks a field that another one has.
func (s *shape) sparse() bool {
	return s.element != nil && s.element.sparse() ||
		slices.ContainsFunc(s.fields, func(f *shape) bool { return f.present < s.objects || f.sparse() })
}
