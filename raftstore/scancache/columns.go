package scancache

import (
	"slices"
	"unsafe"

	"github.com/locuskv/locus/internal/record/columns"
)

const (
	// columnShare bounds the columns to 1/columnShare of the cache.
	columnShare = 2
	// maxColumns bounds the columns of one cell, because a search compares their fields.
	maxColumns = 256
)

// Outline describes the records of a cell without holding them. It is immutable.
type Outline struct {
	Bounds
	Start  []byte
	Strip  int    // the number of leading bytes that the keys lack
	Marks  []Mark // one for each batch; the last is at the end of the cell
	Sample []byte // see columns.Block
}

// Mark is a position in a cell, with the number and size of the records before it.
type Mark struct {
	Key            []byte
	Records, Bytes int
}

// table holds the columns of a cell. Like a result, it is removed by the first write to the cell.
//
// Invariant: all columns were decoded from the records that the outline describes (rule K7).
type table struct {
	outline *Outline
	columns []cachedColumn
	bytes   int64 // of the table and of the bare cell, which the table keeps from being evicted
	uses    int64
	at      int // index in Cache.mu.tables
}

type cachedColumn struct {
	field columns.Field
	*columns.Column
	used int64 // table.uses at the last use
}

func (c *cachedColumn) size() int64 { return int64(overhead + c.Size()) }

func (t *table) find(f columns.Field) int {
	return slices.IndexFunc(t.columns, func(c cachedColumn) bool { return c.field == f })
}

// suits says whether the table, which may be nil, has the records that the reader finds in its cell.
func (r *Cells) suits(t *table, strip int) bool {
	return t != nil && t.outline.Strip == strip && t.outline.Admit(r.seq, r.at)
}

// Columns returns the cached columns of the cell that a piece lies in, with nil for each field that has none. The outline
// is nil if the cache has nothing for this reader.
func (r *Cells) Columns(p *Piece, fields []columns.Field, strip int) (*Outline, []*columns.Column) {
	found := make([]*columns.Column, len(fields))
	if p.cell == nil {
		return nil, found
	}
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	t := p.cell.table
	if !r.suits(t, strip) {
		return nil, found
	}
	t.uses++
	for i, f := range fields {
		if at := t.find(f); at >= 0 {
			found[i], t.columns[at].used = t.columns[at].Column, t.uses
		}
	}
	if !slices.Contains(found, nil) {
		r.c.mu.stats.Hits++
	}
	return t.outline, found
}

// KeepColumns caches columns of a cell, unless it was written to since the ticket was issued. It may be called by any
// goroutine.
func (r *Cells) KeepColumns(ticket Ticket, o *Outline, fields []columns.Field, list []*columns.Column) {
	c, l := r.c, ticket.cell
	c.mu.Lock()
	defer c.mu.Unlock()
	if !ticket.current() {
		return
	}
	if !r.suits(l.table, o.Strip) {
		if l.table != nil && l.table.outline.Expired > o.Expired {
			return // the reader is one of the past, and there will be more readers of the present
		}
		c.dropTable(l)
		c.addTable(l, o)
	}
	t := l.table
	for i, f := range fields {
		column := cachedColumn{field: f, Column: list[i], used: t.uses}
		// A column that is nearly as large as its records takes only free space.
		fits := column.Size() <= l.bytes/2 || c.mu.stats.ColumnBytes+column.size() <= c.maxBytes/columnShare
		if fits && t.find(f) < 0 {
			t.columns = append(t.columns, column)
			c.grow(t, column.size())
		}
	}
	for len(t.columns) > maxColumns {
		c.evictColumn(t)
	}
	c.trim()
}

func (c *Cache) addTable(l *cell, o *Outline) {
	size := overhead + cap(o.Sample) + cap(o.Marks)*int(unsafe.Sizeof(Mark{}))
	for _, m := range o.Marks {
		size += len(m.Key)
	}
	l.table = &table{outline: o, at: len(c.mu.tables)}
	c.mu.tables = append(c.mu.tables, l)
	c.mu.stats.CellBytes -= l.bare()
	c.grow(l.table, l.bare()+int64(size))
}

// dropTable removes the table of a cell, if it has one.
func (c *Cache) dropTable(l *cell) {
	t := l.table
	if t == nil {
		return
	}
	n := len(c.mu.tables) - 1
	last := c.mu.tables[n]
	c.mu.tables[t.at], last.table.at = last, t.at
	c.mu.tables = slices.Delete(c.mu.tables, n, n+1)
	c.grow(t, -t.bytes)
	c.mu.stats.CellBytes += l.bare()
	l.table = nil
}

func (c *Cache) grow(t *table, bytes int64) {
	t.bytes += bytes
	c.mu.stats.ColumnBytes += bytes
}

// evictColumn removes the column with the greatest product of size and age.
func (c *Cache) evictColumn(t *table) {
	victim, worst := 0, int64(0)
	for i := range t.columns {
		if score := t.columns[i].size() * (1 + t.uses - t.columns[i].used); score > worst {
			victim, worst = i, score
		}
	}
	c.grow(t, -t.columns[victim].size())
	t.columns = slices.Delete(t.columns, victim, victim+1)
}

// trimColumns evicts columns until they fit their share. Each is from the largest of a few random tables.
func (c *Cache) trimColumns() {
	const candidates = 16
	for c.mu.stats.ColumnBytes > c.maxBytes/columnShare {
		var victim *cell
		for range candidates {
			if l := c.mu.tables[c.mu.rand.IntN(len(c.mu.tables))]; victim == nil || l.table.bytes > victim.table.bytes {
				victim = l
			}
		}
		if len(victim.table.columns) > 1 {
			c.evictColumn(victim.table)
		} else {
			c.dropTable(victim)
		}
	}
}
