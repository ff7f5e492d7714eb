package parquetfile

import (
	"github.com/parquet-go/parquet-go"
	"github.com/tidwall/gjson"
)

// shredder distributes the values of one record over the columns. It is the inverse of the assembler.
type shredder struct {
	columns [][]parquet.Value
	objects int64 // numbers the objects
}

// levels is the position of a value in its row.
type levels struct {
	defined int // the definition level of what contains the value
	repeats int // the repetition level of its first value in each column
	lists   int // lists around it
}

// fields adds the fields of an object. Of two with the same name the first one counts, as it does in queries.
func (s *shredder) fields(at *shape, object jsonValue, l levels) {
	s.objects++
	number := s.objects
	object.ForEach(func(name, v jsonValue) bool {
		if f := at.byName[name.Str]; f != nil && f.taken != number {
			f.taken = number
			s.value(f, v, l)
		}
		return true
	})
	for _, f := range at.fields {
		if f.taken != number {
			s.nothing(f, l)
		}
	}
}

func (s *shredder) value(at *shape, v jsonValue, l levels) {
	if v.Type == gjson.Null {
		s.nothing(at, l)
		return
	}
	l.defined++
	switch at.kinds {
	case isObject:
		s.fields(at, v, l)
	case isArray:
		element, empty := levels{l.defined + 1, l.repeats, l.lists + 1}, true
		v.ForEach(func(_, v jsonValue) bool {
			s.value(at.element, v, element)
			element.repeats, empty = element.lists, false
			return true
		})
		if empty {
			s.nothing(at, l)
		}
	default:
		s.put(at.first, at.column.value(v), l)
	}
}

// nothing adds null, or an empty list if the list itself is defined.
func (s *shredder) nothing(at *shape, l levels) {
	for column := at.first; column < at.end; column++ {
		s.put(column, parquet.NullValue(), l)
	}
}

func (s *shredder) put(column int, v parquet.Value, l levels) {
	s.columns[column] = append(s.columns[column], v.Level(l.repeats, l.defined, column))
}
