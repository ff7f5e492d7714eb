// Package moment reads and prints points in time as users write them, in commands and in requests: a timestamp such as
// 1767225600000.00001, a time such as 2026-01-01T00:00:00Z, or a time before now such as -15m.
package moment

import (
	"errors"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/text/duration"
)

// Forms describes what Parse accepts, for help texts and errors.
const Forms = "a timestamp such as 1767225600000.00001, a time such as 2026-01-01T00:00:00Z, or a time before now such as -15m"

// Time is a point in time, which is either absolute or relative to the present. The zero value is no time.
type Time struct {
	// At is the absolute time, or 0.
	At hlc.Timestamp
	// Ago is the distance from the present, or 0.
	Ago time.Duration
}

// Parse reads one of the Forms, or "15m ago". A time may have a space instead of the T, and must name its zone. It stands
// for the beginning of its millisecond. The error does not repeat the text.
func Parse(text string) (Time, error) {
	if at, ok := hlc.Parse(text); ok && at != 0 {
		return Time{At: at}, nil
	}
	distance, relative := strings.CutPrefix(text, "-")
	if !relative {
		distance, relative = strings.CutSuffix(text, " ago")
	}
	if _, timestamp := hlc.Parse(distance); relative && !timestamp {
		if d, err := duration.Parse(distance); err == nil && d >= time.Millisecond {
			return Time{Ago: d}, nil
		}
	}
	clock := strings.Replace(strings.ToUpper(text), "T", " ", 1)
	if strings.Index(text, " ") == len(time.DateOnly) {
		clock = text // a T further right belongs to "UTC"
	}
	for _, layout := range []string{time.DateTime, "2006-01-02 15:04"} {
		for _, zone := range []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " UTC"} {
			if t, err := time.Parse(layout+zone, clock); err == nil && t.UnixMilli() > 0 && t.Year() < 2200 {
				return Time{At: hlc.FromTime(t)}, nil
			}
		}
		if _, err := time.Parse(layout, clock); err == nil {
			return Time{}, errors.New("the time has no zone: append Z for UTC, or an offset such as +01:00")
		}
	}
	return Time{}, errors.New("expected " + Forms)
}

// Resolve returns the timestamp of t, or 0 for the zero value. It calls now only for a relative time.
func Resolve[T ~uint64](t Time, now func() (T, error)) (T, error) {
	if t.Ago == 0 {
		return T(t.At), nil
	}
	present, err := now()
	if err != nil {
		return 0, err
	}
	return T(max(hlc.Timestamp(present).Add(-t.Ago), 1)), nil // 0 would mean the present
}

// Format prints a timestamp as a time in UTC with milliseconds, which Parse reads. It leaves out the counter.
func Format[T ~uint64](at T) string {
	return hlc.Timestamp(at).Time().UTC().Format("2006-01-02T15:04:05.000Z")
}
