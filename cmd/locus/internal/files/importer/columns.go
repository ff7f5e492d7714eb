package importer

import (
	"fmt"
	"slices"
)

// Columns holds what is known about the columns of the files of one import. Columns of the same name have one type in
// all tables that are examined before the first of them is read. The zero value is ready for use.
type Columns struct {
	profiles map[string]*profile
	waiting  []*table // tables that were examined and whose columns have no types yet
	// unkeyed holds the tables whose types were found last, until a Keyer has checked that all their records have a
	// key.
	unkeyed []*table
	read    map[string]reading
	mixed   []string
}

// reading says how a column was read in one file.
type reading struct {
	kind Type
	file string
}

// profile returns what is known about a column when another file begins.
func (c *Columns) profile(name, file string) *profile {
	if c.profiles == nil {
		c.profiles, c.read = map[string]*profile{}, map[string]reading{}
	}
	p := c.profiles[name]
	if p == nil {
		for other := range c.profiles {
			if file != "" && other != name && looseName(other) == looseName(name) {
				c.mixed = append(c.mixed, fmt.Sprintf("column %s in %s is not column %s of the files before it: names are case-sensitive", printable(name), file, printable(other)))
			}
		}
		p = &profile{}
		c.profiles[name] = p
	}
	p.begin(file)
	return p
}

// findTypes finds the types of the columns of all tables that wait for them. A column that has to be text in one table,
// for example because of its separator, is text in all.
func (c *Columns) findTypes() {
	text := map[string]string{} // the reasons, by name
	for _, t := range c.waiting {
		findTypes(t.columns, t.dialect.separator)
		for i := range t.columns {
			if col := &t.columns[i]; col.kind == Text && !col.typed {
				text[col.name] = col.why
			}
		}
	}
	for _, t := range c.waiting {
		for i := range t.columns {
			col := &t.columns[i]
			if why, ok := text[col.name]; ok && col.kind != Text && !col.typed {
				col.kind = Text
				col.asWritten = false
				col.why = why
			}
			c.compare(col, t.file)
		}
	}
	c.unkeyed = append(c.unkeyed, c.waiting...)
	c.waiting = nil
}

// compare notes a column that has another type than in a file that was read before this one could be examined.
func (c *Columns) compare(col *column, file string) {
	if col.seen.values == 0 || file == "" {
		return
	}
	before, ok := c.read[col.name]
	if !ok {
		c.read[col.name] = reading{col.kind, file}
		return
	}
	if before.kind != col.kind {
		c.warn("column %s is %s in %s and %s in %s: --types %s gives it one type in all files",
			printable(col.name), typeName(before.kind), before.file, typeName(col.kind), file, shellWord(col.name)+"=text")
	}
}

// warn adds a line to Mixed, unless it has that line. It does nothing if c is nil.
func (c *Columns) warn(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); c != nil && !slices.Contains(c.mixed, note) {
		c.mixed = append(c.mixed, note)
	}
}

// Waiting says whether a table was examined that is not read yet.
func (c *Columns) Waiting() bool { return len(c.waiting) > 0 }

// Mixed describes the columns that have different types in the files that were read, with the cure, and the
// options that had no effect on a file.
func (c *Columns) Mixed() []string { return c.mixed }
