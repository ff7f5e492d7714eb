package dump

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/locuskv/locus/cmd/locus/internal/terminal/output"
	"github.com/locuskv/locus/internal/base/lists"
)

// examinePostgres chooses the table of a plain dump, and finds its columns and its primary key.
func (p *Plan) examinePostgres(in io.Reader) error {
	c, err := readCatalog(in, p.options)
	if errors.Is(err, errTruncated) && len(c.tables) > 0 {
		err = p.incomplete("the file is truncated")
	} else if errors.Is(err, errTruncated) {
		err = nil // choose reports that it is no dump
	}
	if err != nil {
		return err
	}
	t, err := c.choose(p.options.Table)
	if err != nil {
		return err
	}
	parts := t.parts()
	if slices.ContainsFunc(parts, func(t *table) bool { return t.hasInserts }) {
		return fmt.Errorf("the rows of %s are INSERT statements: run pg_dump without --inserts, --column-inserts and --rows-per-insert; "+
			"if you have only this file, load it with psql first", c.label(t))
	}
	data := slices.IndexFunc(parts, func(t *table) bool { return t.hasCopy })
	if data < 0 {
		return fmt.Errorf("the dump defines %s, but does not have its rows: run pg_dump without --schema-only, and with all partitions", c.label(t))
	}
	if p.options.Keys != NoKeys {
		if err := c.checkKey(t, parts[data].copied); err != nil {
			return err
		}
		p.Identity = t.primaryKey
	}
	p.Remarks = append(c.remarks(t, parts[data].copied, p.Identity), p.Remarks...)
	chosen := map[*table]bool{}
	for _, part := range parts {
		chosen[part] = true
	}
	copies := lists.Map(c.owners, func(owner *table) bool { return chosen[owner] })
	p.open = func(in io.Reader) next {
		r := &copyReader{script: newScript(in, p.options), table: t, copies: copies, options: p.options, identity: p.Identity}
		return r.next
	}
	return nil
}

// checkKey refuses a table whose rows can't be keyed by its primary key.
func (c *catalog) checkKey(t *table, copied []string) error {
	why := "has no primary key in the dump"
	if len(t.primaryKey) > 0 {
		if !slices.ContainsFunc(t.primaryKey, func(name string) bool { return !slices.Contains(copied, name) }) {
			return nil
		}
		why = "has a generated column in its primary key"
	}
	return fmt.Errorf("--key is required, because %s %s; its columns are %s; --key seq:9 numbers the rows", c.label(t), why, strings.Join(copied, ", "))
}

// choose returns the table that the user has named as TABLE, SCHEMA.TABLE or DATABASE.SCHEMA.TABLE, or the only one.
func (c *catalog) choose(name string) (*table, error) {
	if len(c.tables) == 0 {
		return nil, errors.New("the file has no table: --format pg_dump reads the plain format of pg_dump; " +
			"the output of COPY TO needs --escapes --delimiter tab --quotes no --header NAME,NAME,... instead")
	}
	roots := slices.DeleteFunc(slices.Clone(c.tables), func(t *table) bool { return t.partitionOf != nil })
	if name == "" && len(roots) == 1 {
		return roots[0], nil
	}
	if name == "" {
		return nil, fmt.Errorf("--table is required, because the dump has %s: %s", output.Quantity(len(roots), "table"), c.list(roots))
	}
	bare := strings.ReplaceAll(name, `"`, "")
	for _, equal := range []func(string) bool{
		func(s string) bool { return s == name },
		func(s string) bool { return s == bare },
		func(s string) bool { return strings.EqualFold(s, bare) },
	} {
		found := slices.DeleteFunc(slices.Clone(c.tables), func(t *table) bool {
			return !equal(t.name) && !equal(t.schema+"."+t.name) && !equal(t.database+"."+t.schema+"."+t.name)
		})
		if len(found) == 1 {
			return found[0], nil
		}
		if len(found) > 1 {
			return nil, fmt.Errorf("--table %q can be any of %s", name, c.list(found))
		}
	}
	return nil, fmt.Errorf("the dump has no table %q, but %s", name, c.list(roots))
}

// label returns the name of a table as --table takes it.
func (c *catalog) label(t *table) string {
	name := t.name
	if t.schema != "" {
		name = t.schema + "." + name
	}
	if c.tables[0].database != c.tables[len(c.tables)-1].database {
		name = t.database + "." + name
	}
	return output.Printable([]byte(name))
}

// list names some tables, with their sizes.
func (c *catalog) list(tables []*table) string {
	const most = 100
	words := lists.Map(tables[:min(len(tables), most)], c.sized)
	if len(tables) > most {
		words = append(words, fmt.Sprintf("and %d more", len(tables)-most))
	}
	return strings.Join(words, ", ")
}

func (c *catalog) sized(t *table) string {
	parts := t.parts()
	rows := int64(0)
	inserts := false
	for _, part := range parts {
		rows, inserts = rows+part.rows, inserts || part.hasInserts
	}
	size := output.Quantity(rows, "row")
	if inserts {
		size = "INSERT statements"
	}
	if len(parts) > 1 {
		size += " in " + output.Quantity(len(parts)-1, "partition")
	}
	return fmt.Sprintf("%s (%s)", c.label(t), size)
}

// remarks describes the import of a table, and the data that belongs to it but is not imported.
func (c *catalog) remarks(t *table, copied []string, key Identity) []string {
	remarks := []string{"table " + c.sized(t)}
	if len(key) > 0 {
		remarks = append(remarks, "the key is "+strings.Join(key, "/"))
	}
	if len(t.columns) == 0 {
		remarks = append(remarks, "all values are strings, because the dump does not define the table: run pg_dump without --data-only")
	}
	var generated []string
	for _, column := range t.columns {
		if !slices.Contains(copied, column.name) {
			generated = append(generated, column.name)
		}
	}
	if len(generated) > 0 {
		remarks = append(remarks, "generated columns are not in the dump: "+strings.Join(generated, ", "))
	}
	if t.partitionOf != nil {
		remarks = append(remarks, "it is only one partition of "+c.sized(t.partitionOf))
	}
	// A partitioned table has no rows of its own. If it has a COPY statement, the dump does not say whose rows they are.
	if empty := slices.DeleteFunc(t.parts(), func(t *table) bool { return t.hasCopy || t.partitioned }); len(empty) > 0 && !t.hasCopy {
		remarks = append(remarks, "the dump does not have the rows of these partitions: "+c.list(empty))
	}
	if heirs := t.family(func(t *table) []*table { return t.heirs })[1:]; len(heirs) > 0 {
		remarks = append(remarks, "tables that inherit from it are not included, and need imports of their own: "+c.list(heirs))
	}
	if c.largeObjects > 0 {
		remarks = append(remarks, "not imported: "+output.Quantity(c.largeObjects, "large object"))
	}
	if remark := encodingRemark(t.parts()); remark != "" {
		remarks = append(remarks, remark)
	}
	return remarks
}
