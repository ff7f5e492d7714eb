package importer

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// Found describes a file as it was detected.
type Found struct {
	Format Format
	// Encoding is what Source.Encoding returns.
	Encoding string
	// Objects is set if a JSON file is one record that seems to hold others, as the answers of services do: it is the
	// name of the field with these objects.
	Objects string

	// The following fields are set for tables only.

	// Separator separates the fields.
	Separator string
	// HeaderLine is counted from 1.
	HeaderLine int64
	Columns    []Column
	// Remarks lists what was skipped, and other notes for the user.
	Remarks []string
}

// Column is one column of a table.
type Column struct {
	Name string
	// Type is empty if the column has no value.
	Type Type
	// Remark says why the type is not the expected one.
	Remark string
}

// String returns one line, without a line end.
func (f Found) String() string {
	first := string(f.Format)
	if f.Format == CSV {
		first = "CSV"
		if f.Separator != "" && len(f.Columns) > 1 {
			first += " with " + separatorName(f.Separator)
		}
	}
	words := []string{first}
	if f.Encoding != "" {
		words = append(words, f.Encoding)
	}
	if f.HeaderLine > 1 {
		words = append(words, fmt.Sprintf("header in line %d", f.HeaderLine))
	}
	parts := []string{strings.Join(words, ", ")}
	if len(f.Columns) > 0 {
		parts = append(parts, fmt.Sprintf("%s: %s", english.Plural(len(f.Columns), "column", ""), f.columns()))
	}
	if len(f.Remarks) > 0 {
		parts = append(parts, strings.Join(f.Remarks, ", "))
	}
	return strings.Join(parts, "; ")
}

// separatorName names a separator in words.
func separatorName(s string) string {
	switch s {
	case "\t":
		return "tabs"
	case " ":
		return "spaces"
	case string(columnSeparator):
		return "aligned columns"
	case string(hiveSeparator):
		return `'\x01'`
	}
	return "'" + s + "'"
}

// columns describes each column of a narrow table. For a wide table it counts the columns by type. Remarks beyond a
// limit are only counted.
func (f Found) columns() string {
	const narrow, remarks = 12, 4
	var words []string
	count := map[Type]int{}
	printed := 0
	more := 0
	for _, c := range f.Columns {
		count[c.Type]++
		if c.Remark != "" {
			printed++
			if printed > remarks {
				more++
				c.Remark = ""
			}
		}
		if len(f.Columns) > narrow && c.Remark == "" {
			continue
		}
		word := fmt.Sprintf("%s %s", printable(c.Name), typeName(c.Type))
		if c.Remark != "" {
			word += " (" + c.Remark + ")"
		}
		words = append(words, word)
	}
	if len(f.Columns) > narrow {
		var kinds []string
		for _, t := range []Type{Text, Number, Comma, Bool, ""} {
			if n := count[t]; n > 0 {
				kinds = append(kinds, fmt.Sprintf("%d %s", n, typeName(t)))
			}
		}
		words = append([]string{strings.Join(kinds, ", ")}, words...)
	}
	if more > 0 {
		words = append(words, fmt.Sprintf("remarks on %d more", more))
	}
	return strings.Join(words, ", ")
}

func typeName(t Type) string {
	switch t {
	case Comma:
		return "number with a decimal comma"
	case "":
		return "empty"
	}
	return string(t)
}

// printable quotes a name that could be misread in the line.
func printable(name string) string {
	if q := fmt.Sprintf("%q", name); strings.ContainsAny(name, ", ;:") || q != `"`+name+`"` {
		return q
	}
	return name
}

// found returns what is known so far. Without a first pass, the counts of skipped rows are complete only at the end.
func (t *table) found() Found {
	f := Found{Format: CSV, Separator: string(t.dialect.separator), HeaderLine: t.dialect.header}
	for i := range t.columns {
		c := &t.columns[i]
		if c.title == "" && t.previewed && c.seen.values == 0 {
			continue // an unnamed column without values: each row begins or ends with a separator
		}
		kind := c.kind
		if t.previewed && !c.typed && c.seen.values == 0 {
			kind = "" // empty
		}
		f.Columns = append(f.Columns, Column{Name: c.name, Type: kind, Remark: t.safeHint(c.why)})
	}
	if t.dialect.remark != "" {
		f.Remarks = append(f.Remarks, t.dialect.remark)
	}
	if len(t.columns) == 2 && t.columns[0].title == "key" && t.columns[1].title == "value" {
		f.Remarks = append(f.Remarks, "key and value are fields of each record: a keyspace is copied by locus export and import")
	}
	if remark := t.quotesRemark(); remark != "" {
		f.Remarks = append(f.Remarks, remark)
	}
	if remark := t.escapes.String(); remark != "" {
		f.Remarks = append(f.Remarks, remark)
	}
	if t.dialect.units > 0 {
		f.Remarks = append(f.Remarks, fmt.Sprintf("line %d has units or types and is skipped", t.dialect.units))
	}
	rows := t.skipped
	if t.previewed {
		rows = t.before
	}
	if remark := rows.empty.remark(t); remark != "" {
		f.Remarks = append(f.Remarks, remark)
	}
	if rows.blank > 0 {
		f.Remarks = append(f.Remarks, english.Plural(int(rows.blank), "row", "")+" without a value skipped")
	}
	if n := rows.repeated.n; n > 0 {
		text := english.Plural(int(n), "repeated header", "") + " skipped (" + rows.repeated.String() + ")"
		if t.dialect.guessed {
			text = fmt.Sprintf("%s like the header and imported (%s): --skip %d leaves them out", english.Plural(int(n), "row", ""), rows.repeated, t.dialect.header-1)
		}
		f.Remarks = append(f.Remarks, text)
	}
	if n := rows.remarks.n; n > 0 {
		f.Remarks = append(f.Remarks, fmt.Sprintf("%s between the rows skipped (%s)", english.Plural(int(n), "remark", ""), rows.remarks))
	}
	if rows.hashed.line > 0 {
		f.Remarks = append(f.Remarks, fmt.Sprintf("%s has all fields and is imported, though it begins like a comment", rows.hashed))
	}
	if rows.footer.lines.n > 0 {
		f.Remarks = append(f.Remarks, rows.footer.String())
	}
	if rows.short > 0 {
		f.Remarks = append(f.Remarks, fmt.Sprintf("%s without the last fields, the first in line %d", english.Plural(int(rows.short), "row", ""), rows.firstShort))
	}
	if rows.total.n > 0 {
		f.Remarks = append(f.Remarks, rows.total.describe(rows.records))
	}
	if rows.gaps == 1 && rows.unsure.line == 0 && (rows.total.above == 0 || rows.total.above != rows.aboveGap) {
		f.Remarks = append(f.Remarks, fmt.Sprintf("%s is below the only blank line; if another table begins there, %s", rows.below, eitherTable(rows.aboveGap, rows.below.line-1)))
	}
	if rows.unsure.line > 0 {
		f.Remarks = append(f.Remarks, fmt.Sprintf("%s seems to be a note below the table and is imported too%s", rows.unsure, withoutLast(rows.records)))
	}
	if slices.ContainsFunc(t.columns, func(c column) bool {
		return c.kind == Text && !c.typed && c.why != "" && (c.seen.numbers > 0 || decorated.MatchString(c.seen.odd.text))
	}) {
		f.Remarks = append(f.Remarks, "--types and --null override this")
	}
	return f
}
