package cron

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func at(t testing.TB, text string) time.Time {
	t.Helper()
	parsed, err := time.Parse(time.RFC3339, text)
	require.NoError(t, err)
	return parsed.UTC()
}

// stories are expressions, each with a time and the due times that follow it. 1 January 2024 is a Monday.
var stories = []struct{ name, expr, times string }{
	{"strictly after", "0 3 * * *", "2024-01-01T03:00:00Z 2024-01-02T03:00:00Z"},
	{"just before", "0 3 * * *", "2024-01-01T02:59:59.999Z 2024-01-01T03:00:00Z"},
	{"the zone of the argument plays no part", " 0\t3 * * * ", "2024-01-01T04:00:00+02:00 2024-01-01T03:00:00Z"},
	{"seconds", "10/20 * * * * *", "2024-01-01T00:00:30Z 2024-01-01T00:00:50Z 2024-01-01T00:01:10Z"},
	{"names", "0 0 * fEb,Dec mon-TUE", "2024-02-26T00:00:00Z 2024-02-27T00:00:00Z 2024-12-02T00:00:00Z"},
	{"either day", "0 0 13 * FRI", "2024-01-06T00:00:00Z 2024-01-12T00:00:00Z 2024-01-13T00:00:00Z 2024-01-19T00:00:00Z"},
	{"both days after a star", "0 0 */2 * MON", "2024-01-01T00:00:00Z 2024-01-15T00:00:00Z"},
	{"30 February or a Monday", "0 0 30 2 MON", "2024-01-01T00:00:00Z 2024-02-05T00:00:00Z"},
	{"29 February", "0 0 29 2 *", "2095-01-01T00:00:00Z 2096-02-29T00:00:00Z 2104-02-29T00:00:00Z"},
	{"29 February on a Sunday", "0 0 29 2 */7", "2088-02-29T00:00:00Z 2128-02-29T00:00:00Z"},
	{"hourly", "@hourly", "2024-01-01T00:00:00Z 2024-01-01T01:00:00Z"},
	{"weekly", "@WEEKLY", "2024-01-01T00:00:00Z 2024-01-07T00:00:00Z"},
	{"monthly", "TZ=Asia/Kathmandu @monthly", "2024-01-01T00:00:00Z 2024-02-01T00:00:00+05:45"},
	{"every", "@every 7s", "1969-12-31T23:59:50.5Z 1969-12-31T23:59:53Z 1970-01-01T00:00:00Z 1970-01-01T00:00:07Z"},
	{"every 90 minutes", "@every 1h30m", "2024-01-01T00:10:00Z 2024-01-01T01:30:00Z 2024-01-01T03:00:00Z"},
	{"Berlin skips", "CRON_TZ=Europe/Berlin 30 2 * * *", "2024-03-30T02:30:00+01:00 2024-03-31T03:00:00+02:00 2024-04-01T02:30:00+02:00"},
	{"Berlin skips several", "CRON_TZ=Europe/Berlin */20 * * * *", "2024-03-31T01:40:00+01:00 2024-03-31T03:00:00+02:00 2024-03-31T03:20:00+02:00"},
	{"Berlin repeats", "CRON_TZ=Europe/Berlin 30 2 * * *", "2024-10-27T00:00:00+02:00 2024-10-27T02:30:00+02:00 2024-10-28T02:30:00+01:00"},
	{"asked during the repetition", "CRON_TZ=Europe/Berlin * * * * * *", "2024-10-27T02:10:00+01:00 2024-10-27T03:00:00+01:00"},
	{"the end of a leap year", "CRON_TZ=Europe/Berlin @daily", "2040-12-30T12:00:00Z 2040-12-31T00:00:00+01:00 2041-01-01T00:00:00+01:00 2041-01-02T00:00:00+01:00"},
	{"New York skips", "TZ=America/New_York 15 2 * * *", "2024-03-10T00:00:00-05:00 2024-03-10T03:00:00-04:00 2024-03-11T02:15:00-04:00"},
	{"New York repeats", "TZ=America/New_York 0 * * * *", "2024-11-03T00:00:00-04:00 2024-11-03T01:00:00-04:00 2024-11-03T02:00:00-05:00"},
	{"Lord Howe skips", "TZ=Australia/Lord_Howe 15,45 2 * * *", "2024-10-06T00:00:00+10:30 2024-10-06T02:30:00+11:00 2024-10-06T02:45:00+11:00"},
	{"Lord Howe repeats", "TZ=Australia/Lord_Howe 45 1 * * *", "2024-04-07T00:00:00+11:00 2024-04-07T01:45:00+11:00 2024-04-08T01:45:00+10:30"},
	{"São Paulo skips midnight", "TZ=America/Sao_Paulo @daily", "2017-10-14T00:00:00-03:00 2017-10-15T01:00:00-02:00 2017-10-16T00:00:00-02:00"},
	{"Apia skips a day", "TZ=Pacific/Apia 0 12 * * *", "2011-12-29T12:00:00-10:00 2011-12-31T00:00:00+14:00 2011-12-31T12:00:00+14:00"},
	{"Apia skips the only day", "TZ=Pacific/Apia 0 12 30 12 *", "2011-01-01T00:00:00Z 2011-12-31T00:00:00+14:00 2012-12-30T12:00:00+14:00"},
	{"none after the year 9999", "@yearly", "9998-06-01T00:00:00Z 9999-01-01T00:00:00Z 0001-01-01T00:00:00Z"},
}

func TestNext(t *testing.T) {
	for _, c := range stories {
		t.Run(c.name, func(t *testing.T) {
			s, err := Parse(c.expr)
			require.NoError(t, err)
			times := strings.Fields(c.times)
			after, err := time.Parse(time.RFC3339, times[0])
			require.NoError(t, err)
			for _, want := range times[1:] {
				after = s.Next(after)
				require.Equal(t, at(t, want), after)
			}
		})
	}
}

func TestDaysOfTheWeek(t *testing.T) {
	for item, want := range map[string]string{
		"0": "0", "7": "0", "sun": "0", "7-7": "0", "SUN-SUN": "0", "7/2": "0", "0-7": "0123456", "?": "0123456", "5-7": "056",
		"Sat-Sun": "06", "1-7/2": "0135", "2-7/2": "246", "1/3": "014", "*/2": "0246", "1,7": "01", "sun-tue": "012",
	} {
		s, err := Parse("0 0 * * " + item)
		require.NoError(t, err)
		got := ""
		for d := range 7 {
			if s.dayOfWeek.has(d) {
				got += fmt.Sprint(d)
			}
		}
		require.Equal(t, want, got, item)
	}
}

var refused = map[string]string{
	"":                               "it needs 5 fields",
	"* * * *":                        "but has 4",
	"* * * * * * *":                  "but has 7",
	"TZ=UTC":                         "but has 0",
	"60 * * * *":                     `minute: "60" is not one of 0 to 59`,
	"60 * * * * *":                   `second: "60" is not one of 0 to 59`,
	"0 1-24 * * *":                   `hour: "24" is not one of 0 to 23`,
	"0 0 0 * *":                      `day of month: "0" is not one of 1 to 31`,
	"0 0 L * *":                      `day of month: "L" is not one of 1 to 31`,
	"0 0 * July *":                   `month: "July" is not one of 1 to 12 or JAN to DEC`,
	"0 0 * * 8":                      `day of week: "8" is not one of 0 to 7`,
	"0 0 * * 7-2":                    "runs backwards",
	"0 22-2 * * *":                   `hour: the range "22-2" runs backwards`,
	"*/0 * * * *":                    "the step 0 must be between 1 and 60",
	"*/90 * * * *":                   "the step 90 must be between 1 and 60",
	"*/99999999999999999999 * * * *": "the step 9999",
	"1,,2 * * * *":                   `"" is not a value`,
	"*-5 * * * *":                    `"*-5" is not a value`,
	"0 TZ= * * *":                    `"TZ=" is not a value`,
	"0 0 30 2 *":                     "never due",
	"0 0 31 4,6,9,11 */2":            "never due",
	"TZ=Local @daily":                "the local time zone",
	"CRON_TZ=localtime @daily":       "the local time zone",
	"TZ= @daily":                     `the time zone "" is unknown`,
	"TZ=Mars/Olympus @daily":         `the time zone "Mars/Olympus" is unknown`,
	"TZ=right/UTC @daily":            "is unknown",
	"TZ=Europe @daily":               "is unknown",
	"@reboot":                        `"@reboot" is unknown`,
	"@daily 5":                       "nothing may follow @daily",
	"@every":                         "takes one duration",
	"@every 1w":                      "takes one duration",
	"@every 1h 5m":                   "takes one duration",
	"@every 999ms":                   "at least 1s",
	"@every -5s":                     "at least 1s",
	"@every 1.5s":                    "whole number of seconds",
	"TZ=Asia/Tokyo @every 24h":       "takes no time zone",
	strings.Repeat("1,", 600):        "has 1200 bytes",
}

func TestRefused(t *testing.T) {
	for expr, want := range refused {
		_, err := Parse(expr)
		require.ErrorContains(t, err, want, expr)
	}
}

// TestAgainstWalk compares Next with a walk through every minute of the days around a change of the clocks. The walk knows
// the fields as lists of numbers, and of a zone only what its clocks show.
func TestAgainstWalk(t *testing.T) {
	changes := [][2]string{
		{"UTC", "2024-02-29"}, {"Europe/Berlin", "2024-03-31"}, {"Europe/Berlin", "2024-10-27"}, {"Europe/Berlin", "2040-12-31"},
		{"America/New_York", "2050-03-13"}, {"America/New_York", "2050-11-06"}, {"Australia/Lord_Howe", "2024-04-07"},
		{"Australia/Lord_Howe", "2024-10-06"}, {"America/Sao_Paulo", "2017-10-15"}, {"America/Sao_Paulo", "2018-02-18"},
		{"Pacific/Apia", "2011-12-30"}, {"Pacific/Kwajalein", "1969-09-30"},
	}
	for seed := range uint64(600) {
		rng := rand.New(rand.NewPCG(seed, 0))
		change := changes[int(seed)%len(changes)]
		zone, err := time.LoadLocation(change[0])
		require.NoError(t, err)
		minute := randomField(rng, 0, 59)
		hour := randomField(rng, 0, 23)
		date := randomField(rng, 1, 31)
		month, weekday := randomField(rng, 1, 12), randomField(rng, 0, 7)
		expr := strings.Join([]string{"TZ=" + change[0], minute.text, hour.text, date.text, month.text, weekday.text}, " ")
		s, err := Parse(expr)
		if err != nil {
			require.ErrorContains(t, err, "never due")
			continue
		}
		fits := func(r time.Time) bool {
			ofMonth, ofWeek := date.has(r.Day()), weekday.has(int(r.Weekday())) || weekday.has(int(r.Weekday())+7)
			either := date.text[0] != '*' && weekday.text[0] != '*'
			return minute.has(r.Minute()) && hour.has(r.Hour()) && month.has(int(r.Month())) &&
				(ofMonth && ofWeek || either && (ofMonth || ofWeek))
		}
		start := at(t, change[1]+"T00:00:00Z").AddDate(0, 0, -2)
		end := start.AddDate(0, 0, 5)
		due := walk(zone, start, end, fits)
		for after := start; after.Before(end); after = after.Add(time.Duration(rng.Int64N(int64(time.Hour)))) {
			for len(due) > 0 && !due[0].After(after) {
				due = due[1:]
			}
			if got := s.Next(after); len(due) > 0 && !got.Equal(due[0]) || len(due) == 0 && got.Before(end) {
				t.Fatalf("%q after %v: got %v, want %v", expr, after, got, due[:min(1, len(due))])
			}
		}
	}
}

// walk returns the minutes at which a zone's clocks reach or pass a reading that fits for the first time.
func walk(zone *time.Location, start, end time.Time, fits func(reading time.Time) bool) (due []time.Time) {
	shown := func(t time.Time) time.Time {
		_, offset := t.In(zone).Zone()
		return t.Add(time.Duration(offset) * time.Second)
	}
	for t, unseen := start, shown(start); t.Before(end); t = t.Add(time.Minute) {
		isDue := false
		for ; !unseen.After(shown(t)); unseen = unseen.Add(time.Minute) {
			isDue = isDue || fits(unseen)
		}
		if isDue {
			due = append(due, t)
		}
	}
	return due
}

// listed is the text of a field and the values that it stands for.
type listed struct {
	text   string
	values []int
}

func (l listed) has(value int) bool { return slices.Contains(l.values, value) }

func randomField(rng *rand.Rand, low, high int) (l listed) {
	var items []string
	for range 1 + rng.IntN(3) {
		first, step := low+rng.IntN(high-low+1), 1+rng.IntN(4)
		last := first + rng.IntN(high-first+1)
		switch rng.IntN(4) {
		case 0:
			items, last = append(items, fmt.Sprint(first)), first
		case 1:
			items = append(items, fmt.Sprintf("%d-%d/%d", first, last, step))
		case 2:
			items, last = append(items, fmt.Sprintf("%d/%d", first, step)), high
		default:
			items = append(items, fmt.Sprintf("*/%d", step))
			first = low
			last = high
		}
		for v := first; v <= last; v += step {
			l.values = append(l.values, v)
		}
	}
	l.text = strings.Join(items, ",")
	return l
}

// FuzzParse: nothing panics, what Parse accepts is due again, and the answer does not depend on when one asks before it.
func FuzzParse(f *testing.F) {
	for _, c := range stories {
		f.Add(c.expr, at(f, strings.Fields(c.times)[0]).Unix())
		f.Add(c.expr, int64(math.MinInt64))
		f.Add(c.expr, int64(math.MaxInt64))
	}
	for expr := range refused {
		f.Add(expr, int64(0))
	}
	f.Fuzz(func(t *testing.T, expr string, unix int64) {
		s, err := Parse(expr)
		if err != nil {
			return
		}
		after := time.Unix(unix, 0)
		next := s.Next(after)
		if next.IsZero() {
			require.True(t, after.After(lastTime.AddDate(-300, 0, 0)), "the longest duration has 292 years")
			return
		}
		require.True(t, next.After(after))
		require.Equal(t, next, s.Next(next.Add(-time.Nanosecond)))
	})
}
