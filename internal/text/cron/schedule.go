package cron

import (
	"math"
	"time"
)

const (
	day = 24 * 60 * 60 // in seconds
	// searchYears bounds the search for a date. The rarest is 29 February on one day of the week, which can take 40 years.
	searchYears = 41
)

// Schedules are due only between these times, which is far from where arithmetic on seconds overflows.
var (
	firstTime = time.Date(1, time.January, 1, 0, 0, 0, 0, time.UTC)
	lastTime  = time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)
)

// Schedule is a set of due times. It comes from Parse, never changes, and is safe for concurrent use.
type Schedule struct {
	every int64 // seconds between due times; if it is not 0, the other fields are unused

	second, minute, hour, dayOfMonth, month, dayOfWeek set
	eitherDay                                          bool // a date has to fit only one of dayOfMonth and dayOfWeek
	zone                                               *time.Location
}

// set has a bit for each value of a field.
type set uint64

func (s set) has(value int) bool { return s>>value&1 != 0 }

// reading is what a zone's clocks show, as the Unix time at which clocks in UTC show the same. Readings have no gaps and no
// repetitions, so the calendar is searched in them.
type reading int64

// Next returns the first due time strictly after a time, in UTC and in whole seconds. It returns the zero time if there is
// none up to the end of the year 9999.
func (s *Schedule) Next(after time.Time) time.Time {
	if after.After(lastTime) {
		return time.Time{}
	}
	if after.Before(firstTime) {
		after = firstTime
	}
	next, ok := s.next(after.Unix())
	if !ok || next > lastTime.Unix() {
		return time.Time{}
	}
	return time.Unix(next, 0).UTC()
}

// next is Next in Unix times.
func (s *Schedule) next(after int64) (int64, bool) {
	if s.every != 0 {
		sinceDue := (after%s.every + s.every) % s.every // not negative, also before the epoch
		return after - sinceDue + s.every, true
	}
	r, ok := s.nextReading(latestReading(s.zone, after))
	if !ok {
		return 0, false
	}
	return firstInstant(s.zone, r), true
}

// nextReading returns the first reading after another that fits all fields.
func (s *Schedule) nextReading(after reading) (reading, bool) {
	t := time.Unix(int64(after)+1, 0).UTC()
	for end := t.AddDate(searchYears, 0, 0); t.Before(end); {
		year, month, date := t.Date()
		switch {
		case !s.month.has(int(month)):
			t = time.Date(year, month+1, 1, 0, 0, 0, 0, time.UTC)
		case !s.fitsDay(t):
			t = time.Date(year, month, date+1, 0, 0, 0, 0, time.UTC)
		case !s.hour.has(t.Hour()):
			t = t.Truncate(time.Hour).Add(time.Hour)
		case !s.minute.has(t.Minute()):
			t = t.Truncate(time.Minute).Add(time.Minute)
		case !s.second.has(t.Second()):
			t = t.Add(time.Second)
		default:
			return reading(t.Unix()), true
		}
	}
	return 0, false
}

func (s *Schedule) fitsDay(t time.Time) bool {
	ofMonth, ofWeek := s.dayOfMonth.has(t.Day()), s.dayOfWeek.has(int(t.Weekday()))
	if s.eitherDay {
		return ofMonth || ofWeek
	}
	return ofMonth && ofWeek
}

// latestReading returns the latest reading that a zone's clocks have shown up to a Unix time. That is not the present one if
// they were just set back. Offsets are below a day, so they are never set back by two.
func latestReading(zone *time.Location, at int64) reading {
	latest := reading(math.MinInt64)
	for t := at - 2*day; t <= at; {
		offset, end := period(zone, t)
		latest = max(latest, reading(min(at, end-1)+offset))
		t = end
	}
	return latest
}

// firstInstant returns the first Unix time at which a zone's clocks show a reading or a later one.
func firstInstant(zone *time.Location, r reading) int64 {
	for t := int64(r) - day; ; {
		offset, end := period(zone, t)
		if at := max(t, int64(r)-offset); at < end {
			return at
		}
		t = end
	}
}

// period returns a zone's offset from UTC at a Unix time, in seconds, and a later Unix time before which it does not change.
func period(zone *time.Location, at int64) (offset, end int64) {
	t := time.Unix(at, 0).In(zone)
	_, seconds := t.Zone()
	_, bound := t.ZoneBounds()
	if bound.IsZero() {
		return int64(seconds), math.MaxInt64
	}
	if end = bound.Unix(); end <= at {
		// Where a zone is given by a rule, package time ends the last period of a year after 365 days, also in a leap year.
		end = max(end+day, at+1)
	}
	return int64(seconds), end
}
