package dump

import (
	"errors"
	"io"
	"slices"
)

// catalog is what a dump of PostgreSQL says about its tables.
type catalog struct {
	tables []*table // in the order of the dump
	byName map[objectName]*table
	// types has the composite types, from which tables can take their columns.
	types   map[objectName]*table
	domains map[objectName]columnType
	// owners has, for each COPY statement in turn, the table whose rows follow it.
	owners []*table
	// largeObjects counts data that belongs to no table.
	largeObjects int
}

// objectName names a table or a type. Only dumps that create databases name these.
type objectName struct{ database, schema, name string }

type table struct {
	objectName
	// columns includes those that are inherited. It is empty if the dump has only the data.
	columns    []column
	primaryKey []string
	// partitions and heirs are the tables that are its direct partitions, and that inherit from it directly.
	partitions, heirs []*table
	partitionOf       *table
	partitioned       bool

	copied     []string // columns of its COPY statement
	hasCopy    bool
	hasInserts bool
	rows       int64
	text       lineDecoder // after its rows, with the counts of only these
}

type column struct {
	name string
	typ  columnType
}

// readCatalog reads a whole dump. If the error is errTruncated, the catalog has what came before the end.
func readCatalog(in io.Reader, o Options) (*catalog, error) {
	c := &catalog{byName: map[objectName]*table{}, types: map[objectName]*table{}, domains: map[objectName]columnType{}}
	s := newScript(in, o)
	for {
		st, err := s.statement()
		if errors.Is(err, io.EOF) {
			return c, nil
		}
		if err != nil {
			return c, err
		}
		name, columns, ok := copyStatement(s.database, st)
		if !ok {
			c.define(s.database, st)
			continue
		}
		t := c.owner(name, s.heading)
		c.owners, s.heading = append(c.owners, t), objectName{}
		t.copied, t.hasCopy = columns, true
		if err := t.countRows(s); err != nil {
			return c, err
		}
	}
}

// owner returns the table whose rows follow a COPY statement. If the hash of a value can differ on another server, as that
// of an enum does, pg_dump copies the rows of each partition into the root, and names the partition only in the heading.
func (c *catalog) owner(copied, heading objectName) *table {
	partition, root := c.byName[heading], c.byName[copied]
	if partition != nil && root == nil { // the dump has the partition alone
		return partition
	}
	for t, steps := partition, len(c.tables); t != nil && steps > 0; t, steps = t.partitionOf, steps-1 {
		if t == root {
			return partition
		}
	}
	return c.table(copied)
}

// countRows reads the rows after a COPY statement.
func (t *table) countRows(s *script) error {
	s.text.converted, s.text.alsoUTF8 = t.text.converted, t.text.alsoUTF8
	defer func() { t.text = s.text }()
	for ; ; t.rows++ {
		if _, _, err := s.row(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// copyStatement parses COPY table (columns) FROM stdin.
func copyStatement(database string, st statement) (name objectName, columns []string, ok bool) {
	if !st.take("copy") {
		return objectName{}, nil, false
	}
	name, columns = takeName(database, &st), st.names()
	return name, columns, st.take("from", "stdin")
}

func takeName(database string, st *statement) objectName {
	schema, name := st.name()
	return objectName{database, schema, name}
}

// table returns the table with a name, and adds it if it is new.
func (c *catalog) table(name objectName) *table {
	t := c.byName[name]
	if t == nil {
		t = &table{objectName: name}
		c.byName[name], c.tables = t, append(c.tables, t)
	}
	return t
}

// define applies a statement, if it says something about tables.
func (c *catalog) define(database string, st statement) {
	switch {
	case st.take("create", "table") || st.take("create", "unlogged", "table") || st.take("create", "foreign", "table"):
		st.take("if", "not", "exists")
		c.createTable(c.table(takeName(database, &st)), st)
	case st.take("create", "type"):
		t := (&table{objectName: takeName(database, &st)})
		if st.take("as") {
			c.addColumns(t, st.list())
			c.types[t.objectName] = t
		}
	case st.take("create", "domain"):
		name := takeName(database, &st)
		st.take("as")
		c.domains[name] = c.typeOf(database, st)
	case st.take("alter", "table"):
		st.take("only")
		t := c.byName[takeName(database, &st)]
		switch {
		case t == nil:
		case st.take("attach", "partition"):
			t.attach(c.table(takeName(database, &st)))
		case st.take("add") && st.skipTo("primary", "key"):
			t.primaryKey = st.names()
		}
	case st.take("insert", "into"):
		c.table(takeName(database, &st)).hasInserts = true
	case st.take("select", "pg_catalog", ".", "lo_open"):
		c.largeObjects++
	}
}

// createTable applies what follows the name in CREATE TABLE.
func (c *catalog) createTable(t *table, st statement) {
	switch {
	case st.take("of"):
		if of := c.types[takeName(t.database, &st)]; of != nil {
			t.inherit(of)
		}
	case st.take("partition", "of"):
		parent := c.table(takeName(t.database, &st))
		t.inherit(parent)
		parent.attach(t)
	}
	c.addColumns(t, st.list())
	if st.take("inherits") {
		for _, name := range st.list() {
			parent := c.table(takeName(t.database, &name))
			t.inherit(parent)
			parent.heirs = append(parent.heirs, t)
		}
	}
	t.partitioned = st.skipTo("partition", "by")
}

// addColumns applies the definitions of columns and constraints.
func (c *catalog) addColumns(t *table, definitions []statement) {
	for _, d := range definitions {
		// These words are reserved, so a column with such a name is in quotes.
		if first := d[0]; !first.quoted && slices.Contains([]string{"constraint", "primary", "check", "unique", "foreign", "not"}, first.text) {
			if d.skipTo("primary", "key") {
				t.primaryKey = d.names()
			}
			continue
		}
		name := d.word()
		t.add(column{name, c.typeOf(t.database, d)})
		if d.skipTo("primary", "key") {
			t.primaryKey = []string{name}
		}
	}
}

// typeOf returns the type at the beginning of the definition of a column or a domain.
func (c *catalog) typeOf(database string, d statement) columnType {
	name := takeName(database, &d)
	typ, ok := c.domains[name]
	if !ok && (name.schema == "" || name.schema == "pg_catalog") {
		typ.kind = kinds[name.name]
	}
	for d.list() != nil || d.take("precision") || d.take("varying") || d.take("with", "time", "zone") || d.take("without", "time", "zone") {
	}
	if d.take("[") {
		if typ.array || name.name == "box" { // the elements are arrays themselves, or are separated by semicolons
			return columnType{}
		}
		typ.array = true
	}
	return typ
}

func (t *table) column(name string) (column, bool) {
	i := slices.IndexFunc(t.columns, func(c column) bool { return c.name == name })
	if i < 0 {
		return column{}, false
	}
	return t.columns[i], true
}

func (t *table) add(c column) {
	if _, ok := t.column(c.name); !ok {
		t.columns = append(t.columns, c)
	}
}

func (t *table) inherit(parent *table) {
	for _, c := range parent.columns {
		t.add(c)
	}
}

func (t *table) attach(partition *table) {
	if partition.partitionOf == nil {
		partition.partitionOf, t.partitions = t, append(t.partitions, partition)
	}
}

// family returns a table and all tables that children leads to from it, each once.
func (t *table) family(children func(*table) []*table) []*table {
	all, seen := []*table{t}, map[*table]bool{t: true}
	for i := 0; i < len(all); i++ {
		for _, child := range children(all[i]) {
			if !seen[child] {
				seen[child], all = true, append(all, child)
			}
		}
	}
	return all
}

// parts returns the tables that have the rows of a table: itself and its partitions at all levels.
func (t *table) parts() []*table { return t.family(func(t *table) []*table { return t.partitions }) }
