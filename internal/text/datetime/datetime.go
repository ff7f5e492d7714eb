// Package datetime reads the times that occur in data. Imports, lookups in tables, queries and windows all use it, so a
// text means the same to each of them. Package moment reads the times that select a version of the data.
//
// It reads the spellings of databases, spreadsheets, logs and mail that can mean only one time. Those whose meaning
// depends on the country, such as 03/04/2026 and the zone CST, are left out. A time without a zone is in UTC.
//
// "locus fn new" copies this package into projects, so it must import only the standard library.
package datetime

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"time"
)

// layoutParts has the alternatives for each part of a layout: the date, the time of day, the half of the day, and the
// zone. A layout can end after any part. Package time accepts a fraction after the seconds.
var layoutParts = [][]string{
	{
		time.DateOnly, "2006-1-2", "2006/1/2", "2006.1.2", "20060102", "200601021504", "20060102150405",
		"2 Jan 2006", "2-Jan-2006", "02/Jan/2006", "Jan 2, 2006", "Mon, 2 Jan 2006", "Monday, 02-Jan-06", time.ANSIC,
	},
	{"T15:04:05", " 15:04:05", ":15:04:05", "T15:04", " 15:04", "T150405", "T15"},
	{"", " PM", "PM"},
	{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07", " -0700 MST"},
}

// A number counts as a Unix time only if it falls between these seconds, in the years 1990 to 2199. Within these
// bounds, it can be mistaken neither for a Unix time in another unit, nor for a date that is written as digits.
const (
	firstSecond = 631_152_000
	lastSecond  = 7_258_118_400
)

// Parser reads a series of times. It tries the layout of the previous one first, which never changes the result.
// The zero value is ready for use.
type Parser struct{ layout string }

// Parse returns the time that a text stands for. That can also be a number of seconds, milliseconds, microseconds or
// nanoseconds since 1970.
func (p *Parser) Parse(text string) (time.Time, bool) {
	text = strings.ToUpper(strings.TrimSpace(text))
	if strings.Trim(text, "0123456789.") == "" {
		if t, ok := parseUnix(text); ok {
			return t, true
		}
	}

	// Remove the parts that no layout has.
	text, _, _ = strings.Cut(text, " M=")                        // the reading of the monotonic clock, as Go prints it
	text, _, _ = strings.Cut(strings.TrimPrefix(text, "["), "[") // the name of a zone after its offset, as in Java
	text = strings.TrimSuffix(text, "]")                         // Apache's logs enclose the time in brackets
	text = strings.TrimSuffix(strings.TrimSuffix(text, " UTC"), " GMT")

	t, err := time.Parse(cmp.Or(p.layout, time.RFC3339), text)
	ok := err == nil
	if !ok {
		t, ok = p.search(text, "", layoutParts)
	}

	// Many numbers happen to have the digits of a date in a distant year, so a number must give a plausible time.
	if strings.Trim(text, "0123456789") == "" {
		return t, ok && Plausible(t)
	}
	return t, ok
}

// Plausible reports whether a time is in the years 1900 to 4999. Others are usually placeholders for a missing time.
func Plausible(t time.Time) bool { return t.Year() >= 1900 && t.Year() < 5000 }

// search tries the layouts that continue prefix with parts, and remembers the one that fits.
func (p *Parser) search(text, prefix string, parts [][]string) (time.Time, bool) {
	for _, part := range parts[0] {
		t, err := time.Parse(prefix+part, text)
		if err == nil {
			p.layout = prefix + part
			return t, true
		}

		// If the error names no element of the layout, the whole layout fits the beginning of the text. The next part
		// may then fit the rest.
		if e, ok := errors.AsType[*time.ParseError](err); ok && e.LayoutElem == "" && len(parts) > 1 {
			if t, ok := p.search(text, prefix+part, parts[1:]); ok {
				return t, true
			}
		}
	}
	return time.Time{}, false
}

// parseUnix reads a number, which may have a fraction, in the unit that puts it between firstSecond and lastSecond.
func parseUnix(text string) (time.Time, bool) {
	whole, fraction, _ := strings.Cut(text, ".")
	n, _ := strconv.ParseInt(whole, 10, 64) // after an error, n is out of range in every unit

	for unit := time.Second; unit > 0; unit /= 1000 {
		perSecond := time.Second / unit
		if seconds := n / int64(perSecond); seconds >= firstSecond && seconds < lastSecond {
			rest, err := time.ParseDuration("0." + fraction + "s")
			return time.Unix(0, n*int64(unit)).Add(rest / perSecond).UTC(), err == nil
		}
	}
	return time.Time{}, false
}
