package cron

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// CheckDialect refuses an expression that Parse accepts, but that was written for Amazon EventBridge and means something
// else there. It is for new schedules. Stored ones keep the meaning that Parse gives them.
func CheckDialect(expr string) error {
	if err := checkDialect(strings.Fields(expr)); err != nil {
		return fmt.Errorf("cron: %q: %w", expr, err)
	}
	return nil
}

// checkDialect recognizes the six fields of AWS by the "?" that one of its two day fields must have. With the second in
// front, these positions are the hour and the month.
func checkDialect(words []string) error {
	_, rest, _ := cutZone(words)
	zone := words[:len(words)-len(rest)]
	text := strings.Join(rest, " ")
	if strings.HasPrefix(text, "rate(") {
		return errors.New(`rate(...) is the syntax of AWS: use @every, as in "@every 5m"`)
	}
	f := strings.Fields(strings.TrimSuffix(strings.TrimPrefix(text, "cron("), ")"))
	if len(f) != len(fields) || f[2] != "?" && f[4] != "?" {
		return nil
	}
	advice := "use five fields, and names for the days of the week; years, L, W and # are not supported"
	f[4] = awsDay.ReplaceAllStringFunc(f[4], dayName)
	same := strings.ReplaceAll(strings.Join(slices.Concat(zone, f[:5]), " "), "?", "*")
	// A step in the days of the week may reach day 7, which is Saturday there and Sunday here.
	if _, err := parse(strings.Fields(same)); err == nil && f[5] == "*" && !strings.Contains(f[4], "/") {
		advice = fmt.Sprintf("write %q", same)
	}
	return fmt.Errorf("this is the format of AWS, which ends with a year, but here six fields begin with the second: %s", advice)
}

// awsDay matches a day of the week in the numbering of AWS, where Sunday is 1.
var awsDay = regexp.MustCompile(`\b[1-7]\b`)

func dayName(digit string) string {
	return [...]string{"SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"}[digit[0]-'1']
}
