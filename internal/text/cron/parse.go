package cron

import (
	"cmp"
	"errors"
	"fmt"
	"math/bits"
	"regexp"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // for machines without zoneinfo

	robfig "github.com/robfig/cron/v3"

	"github.com/locuskv/locus/internal/text/duration"
)

// maxLength bounds an expression, in bytes. One that lists every value of every field has less than 700.
const maxLength = 1024

// Parse reads an expression, whose syntax is in the package's comment. It refuses one that is never due. The error names the
// cause, and is meant for the user who wrote the expression.
func Parse(expr string) (*Schedule, error) {
	if len(expr) > maxLength {
		return nil, fmt.Errorf("cron: the expression has %d bytes, more than the limit of %d", len(expr), maxLength)
	}
	s, err := parse(strings.Fields(expr))
	if err != nil {
		return nil, fmt.Errorf("cron: %q: %w", expr, cmp.Or(checkDialect(strings.Fields(expr)), err))
	}
	return s, nil
}

func parse(words []string) (*Schedule, error) {
	zone, rest, err := cutZone(words)
	switch {
	case err != nil:
		return nil, err
	case len(rest) == 0 || !strings.HasPrefix(rest[0], "@"):
		return parseFields(rest, zone)
	case !strings.EqualFold(rest[0], "@every"):
		return parseShorthand(rest, zone)
	case zone != time.UTC:
		return nil, errors.New("@every counts from the Unix epoch, and takes no time zone")
	}
	return parseEvery(rest[1:])
}

// zoneName fits the names of the IANA database. It leaves out the other files in a machine's zoneinfo, of which "localtime"
// is the machine's own zone.
var zoneName = regexp.MustCompile(`^[A-Z][\w+-]*(/[A-Z][\w+-]*)*$`)

// cutZone returns the zone that the first word names, or UTC, and the remaining words.
func cutZone(words []string) (*time.Location, []string, error) {
	if len(words) == 0 {
		return time.UTC, nil, nil
	}
	variable, name, ok := strings.Cut(words[0], "=")
	if !ok || variable != "CRON_TZ" && variable != "TZ" {
		return time.UTC, words, nil
	}
	if strings.EqualFold(name, "Local") || strings.EqualFold(name, "localtime") {
		return nil, nil, errors.New("the local time zone may differ between nodes: name one, such as Europe/Berlin")
	}
	if zoneName.MatchString(name) {
		if zone, err := time.LoadLocation(name); err == nil {
			return zone, words[1:], nil
		}
	}
	return nil, nil, fmt.Errorf("the time zone %q is unknown: use a name such as Europe/Berlin", name)
}

func parseEvery(words []string) (*Schedule, error) {
	d, err := duration.Parse(strings.Join(words, " "))
	switch {
	case err != nil:
		return nil, errors.New("@every takes one duration, such as 10s, 1h30m or 7d")
	case d < time.Second:
		return nil, errors.New("@every takes at least 1s")
	case d%time.Second != 0:
		return nil, errors.New("@every takes a whole number of seconds")
	}
	return &Schedule{every: int64(d / time.Second)}, nil
}

func parseShorthand(words []string, zone *time.Location) (*Schedule, error) {
	parsed, err := robfig.ParseStandard(strings.ToLower(words[0]))
	spec, ok := parsed.(*robfig.SpecSchedule)
	switch {
	case err != nil || !ok:
		return nil, fmt.Errorf("%q is unknown: use @yearly, @monthly, @weekly, @daily, @hourly or @every", words[0])
	case len(words) > 1:
		return nil, fmt.Errorf("nothing may follow %s", words[0])
	}
	return &Schedule{
		second: set(spec.Second), minute: set(spec.Minute), hour: set(spec.Hour),
		dayOfMonth: set(spec.Dom), month: set(spec.Month), dayOfWeek: set(spec.Dow), zone: zone,
	}, nil
}

func parseFields(words []string, zone *time.Location) (*Schedule, error) {
	if len(words) == len(fields)-1 {
		words = append([]string{"0"}, words...)
	}
	if len(words) != len(fields) {
		return nil, fmt.Errorf("it needs 5 fields (minute, hour, day of month, month, day of week), or 6 with the second in front, "+
			"but has %d", len(words))
	}
	s := &Schedule{zone: zone, eitherDay: !beginsWithStar(words[3]) && !beginsWithStar(words[5])}
	for i, values := range []*set{&s.second, &s.minute, &s.hour, &s.dayOfMonth, &s.month, &s.dayOfWeek} {
		for item := range strings.SplitSeq(words[i], ",") {
			more, err := fields[i].parseItem(item)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", fields[i].name, err)
			}
			*values |= more
		}
	}
	if _, ok := s.nextReading(0); !ok {
		return nil, errors.New("it is never due: none of its months has such a day")
	}
	return s, nil
}

func beginsWithStar(word string) bool { return word[0] == '*' || word[0] == '?' }

// field is a position in an expression.
type field struct {
	name    string
	values  string // what it takes, for errors
	maxStep int    // the number of its values; "*/90" is refused, because it would not mean every 90 minutes
	option  robfig.ParseOption
	of      func(*robfig.SpecSchedule) uint64
}

var fields = [...]field{
	{"second", "0 to 59", 60, robfig.Second, func(s *robfig.SpecSchedule) uint64 { return s.Second }},
	{"minute", "0 to 59", 60, robfig.Minute, func(s *robfig.SpecSchedule) uint64 { return s.Minute }},
	{"hour", "0 to 23", 24, robfig.Hour, func(s *robfig.SpecSchedule) uint64 { return s.Hour }},
	{"day of month", "1 to 31", 31, robfig.Dom, func(s *robfig.SpecSchedule) uint64 { return s.Dom }},
	{"month", "1 to 12 or JAN to DEC", 12, robfig.Month, func(s *robfig.SpecSchedule) uint64 { return s.Month }},
	{"day of week", "0 to 7 or SUN to SAT", 7, robfig.Dow, func(s *robfig.SpecSchedule) uint64 { return s.Dow }},
}

// itemForm fits an item of a list, and captures its first value, last value and step. The library sees nothing else: it
// panics on "TZ=", and accepts "*-5" and empty items.
var itemForm = regexp.MustCompile(`^(?:[*?]|(\w+)(?:-(\w+))?)(?:/(\d+))?$`)

// parseItem returns the values of one item of a list. The parts are checked one by one, so that the error names the wrong one.
func (f field) parseItem(item string) (set, error) {
	m := itemForm.FindStringSubmatch(item)
	if m == nil {
		return 0, fmt.Errorf("%q is not a value, a range or a star, with an optional step (5, 1-5, */10)", item)
	}
	first := m[1]
	last := m[2]
	step := 1
	for _, value := range []string{first, last} {
		if _, ok := f.read(value); !ok && value != "" {
			return 0, fmt.Errorf("%q is not one of %s", value, f.values)
		}
	}
	if m[3] != "" {
		var err error
		if step, err = strconv.Atoi(m[3]); err != nil || step < 1 || step > f.maxStep {
			return 0, fmt.Errorf("the step %s must be between 1 and %d", m[3], f.maxStep)
		}
	}
	if f.option == robfig.Dow && first != "" {
		if last == "" && m[3] != "" || last == "7" || strings.EqualFold(last, "sun") && !strings.EqualFold(first, "sun") {
			return f.untilSunday(first, step), nil
		}
	}
	values, ok := f.read(item)
	if !ok {
		return 0, fmt.Errorf("the range %q runs backwards", item)
	}
	return values, nil
}

// untilSunday returns the days of a range that ends with day 7. The library's week ends with day 6.
//
// REQUIRES: first is a day of the week.
func (f field) untilSunday(first string, step int) set {
	const sunday set = 1 << time.Sunday
	if first == "7" {
		return sunday
	}
	days, _ := f.read(fmt.Sprintf("%s-6/%d", first, step))
	if (7-bits.TrailingZeros64(uint64(days)))%step == 0 {
		days |= sunday
	}
	return days
}

// read returns the values that the library finds in an item.
func (f field) read(item string) (set, bool) {
	if f.option == robfig.Dow && item == "7" {
		item = "0"
	}
	parsed, err := robfig.NewParser(f.option).Parse(item)
	spec, ok := parsed.(*robfig.SpecSchedule)
	if err != nil || !ok {
		return 0, false
	}
	return set(f.of(spec)), true
}
