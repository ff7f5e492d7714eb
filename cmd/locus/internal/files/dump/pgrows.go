package dump

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
)

// copyReader reads the rows of one table and its partitions.
type copyReader struct {
	script   *script
	table    *table
	options  Options
	identity Identity
	// copies says, for each COPY statement that has not come yet, whether its rows belong to the table.
	copies []bool

	// inCopy says that rows come next, and wanted that they belong to the table.
	inCopy, wanted bool
	columns        []copyColumn

	value, cell []byte
	// keyText and keyJSON have the columns of the primary key of the current row.
	keyText, keyJSON [][]byte
}

// copyColumn is a column of a COPY statement. The partitions of a table may have them in different orders.
type copyColumn struct {
	column
	keyPart int // position in the primary key, or -1
}

func (r *copyReader) next() (Record, error) {
	for {
		if !r.inCopy {
			st, err := r.script.statement()
			if err != nil {
				return Record{}, err
			}
			r.begin(st)
			continue
		}
		row, whole, err := r.script.row()
		switch {
		case errors.Is(err, io.EOF):
			r.inCopy = false
		case err != nil:
			return Record{}, err
		case r.wanted:
			return r.record(row, whole), nil
		}
	}
}

// begin prepares for the rows of a statement, if it is COPY.
func (r *copyReader) begin(st statement) {
	_, columns, ok := copyStatement(r.script.database, st)
	r.inCopy, r.wanted = ok, false
	if ok && len(r.copies) > 0 {
		r.wanted, r.copies = r.copies[0], r.copies[1:]
	}
	if !r.wanted {
		return
	}
	r.columns = r.columns[:0]
	for _, name := range columns {
		c := copyColumn{column{name: name}, slices.Index(r.identity, name)}
		if defined, ok := r.table.column(name); ok && !r.options.Text {
			c.column = defined
		}
		r.columns = append(r.columns, c)
	}
	r.keyText, r.keyJSON = make([][]byte, len(r.identity)), make([][]byte, len(r.identity))
}

// record converts a row to an object. NULL becomes an absent field, so that it differs from a null in a column of JSON.
func (r *copyReader) record(row []byte, whole bool) Record {
	if !whole {
		row = row[:max(0, bytes.LastIndexByte(row, '\t'))] // the first columns may give the key, which names the record
	}
	clear(r.keyText)
	r.value = append(r.value[:0], '{')
	var rec Record
	n := 0
	for cell := range bytes.SplitSeq(row, []byte{'\t'}) {
		n++
		if n > len(r.columns) || string(cell) == `\N` {
			continue
		}
		c := r.columns[n-1]
		if r.cell = appendUnescaped(r.cell[:0], cell); !utf8.Valid(r.cell) {
			rec.Unfit = fmt.Errorf("column %q is not valid UTF-8, which JSON requires", c.name)
		}
		if len(r.value) > 1 {
			r.value = append(r.value, ',')
		}
		r.value = append(output.AppendText(r.value, c.name), ':')
		begin := len(r.value)
		r.value = c.typ.appendJSON(r.value, r.cell)
		if c.keyPart >= 0 {
			r.keyText[c.keyPart], r.keyJSON[c.keyPart] = append([]byte{}, r.cell...), r.value[begin:]
		}
	}
	r.value = append(r.value, '}')
	rec.Value = r.value
	if missing := slices.IndexFunc(r.keyText, func(part []byte) bool { return part == nil }); missing >= 0 {
		rec.Unfit = fmt.Errorf("column %q of the primary key has no value", r.identity[missing])
	} else if len(r.identity) > 0 {
		rec.Key, rec.Ambiguous = r.key()
	}
	switch {
	case !whole:
		rec.Unfit = errTooLong
	case n != len(r.columns) && (len(r.columns) > 0 || len(row) > 0):
		rec.Unfit = fmt.Errorf("it has %s, but the table has %d", output.Quantity(n, "column"), len(r.columns))
	}
	return rec
}

// key makes the key of the current row.
func (r *copyReader) key() (key []byte, ambiguous bool) {
	if r.options.Keys == JSONKeys {
		key = bytes.Join(r.keyJSON, []byte(","))
		if len(r.keyJSON) > 1 {
			key = slices.Concat([]byte("["), key, []byte("]"))
		}
		return key, false
	}
	const empty = `""` // a key can't be empty
	if key = bytes.Join(r.keyText, []byte("/")); len(key) == 0 {
		key = []byte(empty)
	}
	return key, string(key) == empty || len(r.keyText) > 1 && bytes.Count(key, []byte("/")) >= len(r.keyText)
}

// appendUnescaped decodes a field of the text format of COPY.
func appendUnescaped(dst, text []byte) []byte {
	for {
		at := bytes.IndexByte(text, '\\')
		if at < 0 || at == len(text)-1 {
			return append(dst, text...)
		}
		dst, text = append(dst, text[:at]...), text[at+1:]
		c, n := text[0], 1
		if i := strings.IndexByte("bfnrtv", c); i >= 0 {
			c = "\b\f\n\r\t\v"[i]
		} else if b, digits := leadingByte(text, 8, 3); digits > 0 {
			c, n = b, digits
		} else if b, digits := leadingByte(text[1:], 16, 2); c == 'x' && digits > 0 {
			c, n = b, 1+digits
		}
		dst, text = append(dst, c), text[n:]
	}
}

// leadingByte parses as many digits of a base as text begins with, up to a limit.
func leadingByte(text []byte, base, most int) (b byte, digits int) {
	for ; digits < min(most, len(text)) && isWordByte(text[digits]); digits++ {
		n, err := strconv.ParseUint(string(text[:digits+1]), base, 16)
		if err != nil {
			break
		}
		b = byte(n)
	}
	return b, digits
}
