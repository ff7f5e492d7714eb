package operators

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
)

// timeLayouts are the forms of times in texts that can mean only one time. Those without a zone are in UTC, and seconds may have
// a fraction. Zones are offsets, UTC or GMT: other abbreviations are ambiguous.
var timeLayouts = func() (layouts []string) {
	for _, clock := range []string{"2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02T15:04", "2006-01-02 15:04", "2006/1/2 15:04:05",
		"2006/1/2 15:04", "20060102T150405", "Mon, 2 Jan 2006 15:04:05", "02/Jan/2006:15:04:05", "Monday, 02-Jan-06 15:04:05",
		"2006-01-02 3:04:05 PM", "2006-01-02T15"} {
		for _, zone := range []string{"Z07:00", "", "Z0700", "Z07", " Z07:00", " Z0700", " UTC", " GMT", " -0700 MST"} {
			layouts = append(layouts, clock+zone)
		}
	}
	return append(layouts, time.DateOnly, time.ANSIC, "2006/1/2", "2006.01.02", "20060102", "200601021504", "20060102150405")
}()

// A number is a time since 1970 only if that lies between these, in the years 1990 to 2199. So it can't be taken for one in
// another unit, nor for a date that is written as digits.
const (
	firstSecond = 631_152_000
	lastSecond  = 7_258_118_400
)

// maxTimeText is longer than any time.
const maxTimeText = 64

// timeReader reads the times of records. It tries the layout of the last one first.
type timeReader struct{ layout int }

// read returns the time that a value of a field stands for.
func (r *timeReader) read(v value, field string) (time.Time, error) {
	var text string
	switch {
	case v.kind == kindNull && strings.ContainsAny(field, "-.") && !strings.Contains(field, "["):
		return time.Time{}, fmt.Errorf("it has no %s (a field with exactly that name is written value[%[1]q])", field)
	case v.kind == kindNull:
		return time.Time{}, fmt.Errorf("it has no %s", field)
	case v.isNumeric():
		if t, ok := unixTime(v.float()); ok && v.kind == kindFloat {
			return t, nil
		}
		text = string(v.appendJSON(nil))
	case v.kind == kindText && len(v.text) <= maxTimeText:
		text = strings.ToUpper(strings.TrimSpace(string(v.text)))
	}
	if t, ok := r.parse(text); ok {
		return t, nil
	}
	return time.Time{}, fmt.Errorf("%s is %s, which is neither a time like 2026-01-02T15:04:05Z of the years 1900 to 4999, nor a Unix time of the years 1990 to 2199", field, v.example())
}

func (r *timeReader) parse(text string) (time.Time, bool) {
	if whole, _, _ := strings.Cut(text, "."); strings.Trim(text, "0123456789.") == "" {
		if n, err := strconv.ParseInt(whole, 10, 64); err == nil {
			if t, ok := unixTime(n); ok {
				return t, true
			}
		}
	}
	text, _, _ = strings.Cut(text, " M=")                        // the reading of the monotonic clock, as Go prints it
	text, _, _ = strings.Cut(strings.TrimPrefix(text, "["), "[") // the name of the zone behind its offset, as Java prints it
	text = strings.TrimSuffix(text, "]")                         // with the bracket before, as in Apache's logs
	for i := range timeLayouts {
		layout := (r.layout + i) % len(timeLayouts)
		if t, err := time.Parse(timeLayouts[layout], text); err == nil {
			r.layout = layout
			return t, t.Year() >= 1900 && t.Year() < 5000
		}
	}
	return time.Time{}, false
}

// unixTime reads a number of seconds, milliseconds, microseconds or nanoseconds since 1970, to the second.
func unixTime[N int64 | float64](n N) (time.Time, bool) {
	for perSecond := N(1); perSecond <= 1e9; perSecond *= 1000 {
		if seconds := n / perSecond; seconds >= firstSecond && seconds < lastSecond {
			return time.Unix(int64(seconds), 0), true
		}
	}
	return time.Time{}, false
}

var noTime = &site{is: "it is neither a time like 2026-01-02T15:04:05Z, nor a Unix time of the years 1990 to 2199"}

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
