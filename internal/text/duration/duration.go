// Package duration reads durations as users write them, in commands and in requests: 30m, 1h30m, 90 (seconds), 7d.
package duration

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Parse is time.ParseDuration, but also takes bare numbers, which are seconds, and days.
func Parse(text string) (time.Duration, error) {
	d, err := time.ParseDuration(withUnit(text))
	if err != nil {
		return 0, fmt.Errorf("%q is not a duration such as 90 (seconds), 500ms, 1h30m or 7d, of at most 292 years", text)
	}
	return d, nil
}

// withUnit appends "s" to a bare number and converts days to hours, which time.ParseDuration does not know. Times to
// live are often given in days.
func withUnit(text string) string {
	if text != "" && strings.Trim(text, "+-.0123456789") == "" {
		return text + "s"
	}
	number, rest, found := strings.Cut(text, "d")
	if days, err := strconv.ParseFloat(number, 64); found && err == nil && strings.Trim(number, "+-.0123456789") == "" {
		return strconv.FormatFloat(24*days, 'f', -1, 64) + "h" + rest
	}
	return text
}

// Format prints a duration without the zero units at its end: 2h and 1h30m, not 2h0m0s and 1h30m0s.
func Format(d time.Duration) string {
	return strings.Replace(strings.Replace(d.String(), "m0s", "m", 1), "h0m", "h", 1)
}
