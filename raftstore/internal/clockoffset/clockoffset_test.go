package clockoffset

import (
	"testing"
	"time"
)

// Rule C4: a clock is judged by the median of all clocks that are heard, including itself.
func TestJudgeClock(t *testing.T) {
	const tolerance = 250 * time.Millisecond
	ms := func(by ...int) []Offset {
		var out []Offset
		for _, b := range by {
			out = append(out, Offset{By: time.Duration(b) * time.Millisecond, Uncertainty: 10 * time.Millisecond})
		}
		return out
	}
	const hour = 3_600_000
	for _, tc := range []struct {
		name   string
		others []Offset
		want   Verdict
		median int // ms
	}{
		{"nobody heard", nil, Undecided, 0},
		{"one other agrees", ms(400), InSync, 400},
		{"one other differs: who is wrong?", ms(hour), Undecided, hour},
		{"two others agree with each other", ms(hour, hour+20), Skewed, hour},
		{"and behind", ms(-hour, -hour-20), Skewed, -hour},
		{"one of two is wrong", ms(hour, 20), InSync, 20},
		{"both are, in different ways", ms(hour, -hour), InSync, 0},
		{"just right", ms(187, 300), InSync, 187},
		{"neither", ms(220, 300), Undecided, 220},
		{"beyond, but for the doubt", ms(255, 300), Undecided, 255},
		{"beyond", ms(261, 300), Skewed, 261},
		{"two of three are wrong: the nearer of the middle ones counts", ms(hour, hour, 0), InSync, 0},
		{"three agree", ms(hour, hour, hour), Skewed, hour},
		{"two of four are wrong", ms(hour, hour, 5, 6), InSync, 6},
		{"three of four are wrong alike", ms(hour, hour, hour, 5), Skewed, hour},
	} {
		verdict, median := Judge(tc.others, tolerance)
		if verdict != tc.want || median != time.Duration(tc.median)*time.Millisecond {
			t.Errorf("%s: verdict %d, median %s; want %d, %d ms", tc.name, verdict, median, tc.want, tc.median)
		}
	}
}

// The true offset of another clock lies within the error bound of a measurement, however the round trip's time is
// divided between its two directions.
func TestSampleBoundsTheTrueOffset(t *testing.T) {
	const offset, asked = 7 * time.Second, 100 * time.Second
	for _, there := range []time.Duration{0, time.Millisecond, 40 * time.Millisecond} {
		for _, back := range []time.Duration{0, time.Millisecond, 40 * time.Millisecond} {
			c := NewSample(asked, asked+there+back, asked+there+offset)
			if (c.Ahead - offset).Abs() > c.Uncertainty {
				t.Errorf("there %s, back %s: %s ahead, give or take %s; it is %s", there, back, c.Ahead, c.Uncertainty, offset)
			}
		}
	}
	old := Sample{Ahead: 0, Uncertainty: 10 * time.Millisecond, asked: 0}
	for _, tc := range []struct {
		sample Sample
		want   bool
	}{
		// the error bound of the old sample has grown to 60 ms
		{Sample{Ahead: 5 * time.Millisecond, Uncertainty: 40 * time.Millisecond, asked: time.Second}, true},
		// the old sample is still better
		{Sample{Ahead: 5 * time.Millisecond, Uncertainty: 100 * time.Millisecond, asked: time.Second}, false},
		// the offset changed too much: that clock was set
		{Sample{Ahead: time.Hour, Uncertainty: 100 * time.Millisecond, asked: time.Second}, true},
	} {
		if got := tc.sample.Replaces(old, time.Second, 0.05); got != tc.want {
			t.Errorf("%+v after %+v: %v", tc.sample, old, got)
		}
	}
}
