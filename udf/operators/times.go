package operators

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/locuskv/locus/internal/text/datetime"
)

// maxTimeText is longer than any time.
const maxTimeText = 64

// timeReader reads the times of records.
type timeReader struct{ parser datetime.Parser }

// read returns the time that a value of a field stands for.
func (r *timeReader) read(v value, field string) (time.Time, error) {
	var text string
	switch {
	case v.kind == kindNull && strings.ContainsAny(field, "-.") && !strings.Contains(field, "["):
		return time.Time{}, fmt.Errorf("it has no %s (a field with exactly that name is written value[%[1]q])", field)
	case v.kind == kindNull:
		return time.Time{}, fmt.Errorf("it has no %s", field)
	case v.kind == kindFloat: // its JSON may have an exponent
		text = strconv.FormatFloat(v.float(), 'f', -1, 64)
	case v.isNumeric():
		text = string(v.appendJSON(nil))
	case v.kind == kindText && len(v.text) <= maxTimeText:
		text = string(v.text)
	}
	if t, ok := r.parser.Parse(text); ok && datetime.Plausible(t) {
		return t, nil
	}
	return time.Time{}, fmt.Errorf("%s is %s, which is neither a time like 2026-01-02T15:04:05Z of the years 1900 to 4999, nor a Unix time of the years 1990 to 2199", field, v.example())
}

var noTime = &site{
	is: "it is neither a time like 2026-01-02T15:04:05Z of the years 1900 to 4999, " +
		"nor a Unix time of the years 1990 to 2199",
}

// seconds returns the whole seconds since 1970 of a time.
func seconds(r *evalState, v value) value {
	t, err := r.times.read(v, "")
	if err != nil {
		return r.mismatch(v, noTime)
	}
	return integer(t.Unix())
}

// timeForm is a hash of the length, separator and zone of some times, or 0 if there are none. Only times of one form compare
// correctly as strings. It has 7 bits.
type timeForm byte

const (
	roundedNumbers timeForm = 126 // the field has no times, but numbers with more digits than a float
	severalForms   timeForm = 127
)

func (f *timeForm) add(other timeForm) {
	if *f == 0 {
		*f = other
	} else if other != 0 && other != *f {
		*f = severalForms
	}
}

// markCompared has the forms of an expression's times examined, if it is a field.
func (s *schema) markCompared(e expr) {
	for i, f := range s.namedFields {
		s.namedFields[i].compared = f.compared || e == expr(f.input)
	}
}

// sampleTimes adds the forms that the compared fields have in a block.
func (n *notes) sampleTimes(f *frame) {
	for i, field := range n.plan.namedFields {
		for row := 0; field.compared && row < f.block.Len; row += 1 + f.block.Len/noteTimes {
			text := f.block.Columns[field.input].At(row).Text
			if date := len(time.DateOnly); len(text) > date && dateAndTime.Match(text) {
				zone := bytes.TrimLeft(text[date+1:], "0123456789:.")
				hash := xxhash.Sum64(zone) + uint64(len(text)) + uint64(text[date])
				n.forms[i].add(1 + timeForm(hash%uint64(roundedNumbers-1)))
			}
		}
	}
}
