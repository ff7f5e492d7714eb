package parquetfile

import (
	"errors"
	"fmt"

	"github.com/parquet-go/parquet-go"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/keys"
)

// assembler makes JSON of the values of columns. It checks that the levels of all columns describe the same rows.
type assembler struct {
	columns []cursor
	// omitNulls leaves fields without a value out of their objects.
	omitNulls bool
	// tooLong says that text was dropped, because the row can't become a record. A few bytes of a file can stand for a
	// list of any length.
	tooLong bool
	// err is the first error. After it the text is meaningless, and no column has more values.
	err error
}

var (
	errEnded  = errors.New("it has fewer values than the row group has rows")
	errLevels = errors.New("its levels contradict those of other columns")
)

// row appends the object with the next values of some top-level fields.
func (a *assembler) row(dst []byte, fields []*field) []byte {
	a.tooLong = false
	return a.object(dst, fields, 0)
}

func (a *assembler) object(dst []byte, fields []*field, repeats int) []byte {
	dst = append(dst, '{')
	empty := true
	for _, f := range fields {
		if a.omitNulls && a.skipBelow(f, f.defined, repeats) {
			continue
		}
		if !empty {
			dst = append(dst, ',')
		}
		empty = false
		dst = a.value(append(dst, f.label...), f, repeats)
	}
	return append(dst, '}')
}

// value appends the next value of a field. repeats is the repetition level that its first value in each column has.
func (a *assembler) value(dst []byte, f *field, repeats int) []byte {
	if a.skipBelow(f, f.defined, repeats) {
		return append(dst, "null"...)
	}
	switch f.form {
	case objectForm:
		return a.object(dst, f.children, repeats)
	case listForm:
		return append(a.entries(append(dst, '['), f, repeats), ']')
	case mapForm:
		return append(a.entries(append(dst, '{'), f, repeats), '}')
	}
	v := a.take(f, f.first, repeats)
	if a.err != nil {
		return dst
	}
	dst, err := f.scalar(dst, v)
	if err != nil {
		a.err = fmt.Errorf("column %q: %w", f.path, err)
	}
	return dst
}

// entries appends the entries of a list or a map.
func (a *assembler) entries(dst []byte, f *field, repeats int) []byte {
	if a.skipBelow(f, f.defined+1, repeats) {
		return dst
	}
	for begin := len(dst); ; repeats = f.lists + 1 {
		at := len(dst)
		dst = a.value(dst, f.children[0], repeats)
		if f.form == mapForm {
			dst = a.value(append(quote(dst, at), ':'), f.children[1], repeats)
		}
		if len(dst) > keys.MaxValueLen {
			dst, a.tooLong = dst[:begin], true
		}
		if next, ok := a.peek(f, f.first); !ok || next.RepetitionLevel() <= f.lists {
			return dst
		}
		dst = append(dst, ',')
	}
}

// quote makes a string of the JSON value that begins at an offset, unless it is one.
func quote(dst []byte, at int) []byte {
	if at < len(dst) && dst[at] == '"' {
		return dst
	}
	return output.AppendText(dst[:at], string(dst[at:]))
}

// skipBelow says whether the next value of a field has a definition level below defined, which stands for null or an
// empty list. If so, it takes the one value that each column of the field has for that.
func (a *assembler) skipBelow(f *field, defined, repeats int) bool {
	v, ok := a.peek(f, f.first)
	if ok && v.DefinitionLevel() >= defined {
		return false
	}
	for column := f.first; column < f.end; column++ {
		if a.take(f, column, repeats).DefinitionLevel() != v.DefinitionLevel() {
			a.fail(f, errLevels)
		}
		for f.form != leafForm { // DuckDB writes a null array of a fixed size with that many values
			next, ok := a.peek(f, column)
			if !ok || next.RepetitionLevel() <= f.lists || next.DefinitionLevel() != v.DefinitionLevel() {
				break
			}
			a.take(f, column, next.RepetitionLevel())
		}
	}
	return true
}

// peek returns the next value of a column of a field, or false at the end of the row group and after an error.
func (a *assembler) peek(f *field, column int) (parquet.Value, bool) {
	c := &a.columns[column]
	if len(c.values) == 0 && a.err == nil {
		if err := c.fill(); err != nil {
			a.fail(f, err)
		}
	}
	if len(c.values) == 0 || a.err != nil {
		return parquet.Value{}, false
	}
	return c.values[0], true
}

// take returns the next value of a column and moves on. Its bytes are valid until the column is read again.
func (a *assembler) take(f *field, column, repeats int) parquet.Value {
	v, ok := a.peek(f, column)
	switch {
	case !ok:
		a.fail(f, errEnded)
	case v.RepetitionLevel() != repeats || f.form == leafForm && v.DefinitionLevel() > f.defined:
		a.fail(f, errLevels)
	default:
		a.columns[column].values = a.columns[column].values[1:]
	}
	return v
}

func (a *assembler) fail(f *field, err error) {
	if a.err == nil {
		a.err = corrupt("column %q: %w", f.path, err)
	}
}
