// Package wherecheck refuses a condition that would select records to change only because of a mistake. For example,
// "staus == null" is true of every record, and `until < "2026-01-01"` is true of "2 Jan 2030".
//
// Such a condition is valid, so only the data shows the mistake. Each doubt is settled by a search that ends at the first
// record that it finds. Nodes check the conditions of jobs, and clients those of rewinds and of deletions from a table.
package wherecheck

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/text/datetime"
)

// Refused begins the message of a refusal.
const Refused = "nothing was changed, because the condition may be wrong: "

// Condition selects among some records.
type Condition struct {
	Where string
	// Types has the types of the fields that a table declares.
	Types map[string]string
	// Exists reports whether a condition is true of any of the records.
	Exists func(where string) (bool, error)
}

// Check returns a message if the condition is doubtful. missing and notes are from a query with the condition on at
// least one of the records.
func (c Condition) Check(missing []api.QueryMissing, notes []string) (refusal string, err error) {
	if date := bareDate.FindString(literal.ReplaceAllString(c.Where, "")); date != "" {
		return fmt.Sprintf("%s%s is computed as a number; for a date, write seconds(%[2]q)", Refused, date), nil
	}

	doubt, misspelled, err := c.unknownField(missing)
	if len(notes) > 0 {
		doubt = notes[0]
	}
	if err != nil {
		return "", err
	}
	if doubt == "" {
		return c.checkDates()
	}
	if misspelled {
		return Refused + doubt, nil
	}
	return c.refuseIf(c.Where, doubt) // the second run of a cleanup may find no record with its field
}

// refuseIf returns a refusal if a condition is true of any record.
func (c Condition) refuseIf(where, doubt string) (string, error) {
	found, err := c.Exists(where)
	if !found {
		return "", err
	}
	return Refused + doubt, nil
}

// unknownField describes the first of the fields that no record has, and says whether they have a similar one. A field
// may be absent if it is declared, or written as value.NAME.
func (c Condition) unknownField(fields []api.QueryMissing) (doubt string, misspelled bool, _ error) {
	for _, m := range fields {
		explicit := regexp.MustCompile(`\bvalue\.` + regexp.QuoteMeta(m.Field) + `($|[^\w\pL])`)
		if c.Types[m.Field] != "" || explicit.MatchString(c.Where) {
			continue
		}
		field := m.Field
		if !strings.ContainsAny(field, ".[") { // only a nested field is reported as an expression
			field = fmt.Sprintf("value[%q]", field)
		}
		found, err := c.Exists(field + " != null")
		if err != nil {
			return "", false, err
		}
		if found {
			continue
		}

		doubt = fmt.Sprintf("no record has a field %s; if it is optional, write value.%[1]s", m.Field)
		if m.Nearest != "" {
			doubt += ", or did you mean " + m.Nearest + "?"
		}
		return doubt, m.Nearest != "", nil
	}
	return "", false, nil
}

const (
	field  = `([\pL_][\w\pL]*(?:\.[\w\pL]+|\[[^\]]*\])*)`
	quoted = `["'\x60]([^"'\x60]+)["'\x60]`
)

var (
	// These match a field that is ordered against a string. On the left, the field may have a default.
	fieldFirst  = regexp.MustCompile(field + `(?:\s*\?\?[^)]*)?[\s)]*[<>]=?[\s(]*` + quoted)
	stringFirst = regexp.MustCompile(quoted + `\s*[<>]=?[\s(]*` + field + `(?:$|[^\w\pL(.\[])`)

	yearFirst = regexp.MustCompile(`^(\d{4}[-/.]\d\d([-/.]\d\d)?\b|(19|20)\d\d$)`)
	yearLast  = regexp.MustCompile(`^\d\d?[-/.]\d\d?[-/.]\d{4}\b`)
	bareDate  = regexp.MustCompile(`\b(19|20)\d\d[-/]\d\d?[-/]\d\d?\b`)
	literal   = regexp.MustCompile(`"(\\.|[^"\\])*"|'(\\.|[^'\\])*'|\x60[^\x60]*\x60`)
	digit     = regexp.MustCompile(`\d`)
)

// checkDates checks each comparison of a field with a date.
func (c Condition) checkDates() (refusal string, err error) {
	comparisons := fieldFirst.FindAllStringSubmatch(c.Where, -1)
	for _, m := range stringFirst.FindAllStringSubmatch(c.Where, -1) {
		comparisons = append(comparisons, []string{m[0], m[2], m[1]})
	}
	for _, m := range comparisons {
		if refusal, err = c.checkDate(m[1], m[2]); refusal != "" || err != nil {
			break
		}
	}
	return refusal, err
}

// checkDate returns a refusal if a selected record has a string in a field that does not sort against a date as times do.
// They sort in that way only if both have the same form, and begin with the year.
func (c Condition) checkDate(field, date string) (string, error) {
	_, parsed := new(datetime.Parser).Parse(date)
	form := yearFirst.FindString(date)
	isDate := form != "" || yearLast.MatchString(date) || parsed && strings.Trim(date, "0123456789.") != ""
	isKey := field == "key" || strings.HasPrefix(field, "key[")
	if !isDate || isKey || c.Types[strings.TrimPrefix(field, "value.")] == "time" {
		return "", nil
	}

	misjudged := field + " != null"
	if form != "" {
		misjudged = fmt.Sprintf("not (%s matches '^%s')", field, digit.ReplaceAllString(form, "[0-9]"))
	}
	return c.refuseIf("("+c.Where+"\n) and "+misjudged, fmt.Sprintf(
		"%s is compared with %q as a string, and selects values that do not sort as times; "+
			"write seconds(%[1]s) and seconds(%[2]q) to compare times", field, date))
}
