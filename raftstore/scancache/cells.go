package scancache

import (
	"bytes"
	"math"
	"slices"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

const (
	// cellShare bounds the cells, with the results in them, to 1/cellShare of the cache.
	cellShare = 4
	// maxResults bounds the results of one cell, because a search compares their names.
	maxResults = 64
	// A cell of less than 1/minShare of the usual size is made only where there is no room for more.
	minShare = 4
)

// Result is what a function has made of the records of a cell. To the cache it is bytes.
type Result struct {
	Value   []byte // must not be changed
	Records int    // number of records that the function has read
	Bytes   int    // their size
	Expires hlc.Timestamp
}

// cell is a span for which the cache remembers results and columns.
type cell struct {
	span    keys.Span
	results []remembered
	table   *table // nil if it has no columns
	bytes   int    // the size of its records when it was last read
	// changes counts the writes to the cell, and its removal.
	changes uint64
}

// filled says whether anything is cached in the cell.
func (l *cell) filled() bool { return len(l.results) > 0 || l.table != nil }

// Rule K7: The columns of a cell follow the same rules as its results.
// Rules K1 to K6 also apply to a cell's columns. A run takes a ticket when it has read a cell, and any write to the
// cell voids it. Columns and results are cached only with valid tickets, and a result for several cells is used only
// while all its tickets are valid. A column is added to others only if these are valid for its reader.
//
// Without it: two columns are from before and after a record expired, and their rows do not match.
//
// Tests: TestK7….

// Ticket permits caching what was read from a cell, until the next write to the cell. The zero value permits nothing.
type Ticket struct {
	cell    *cell
	changes uint64
}

// Issued reports whether t is not the zero value.
func (t Ticket) Issued() bool { return t.cell != nil }

// current says whether the cell is unchanged. REQUIRES: the cache's lock.
func (t Ticket) current() bool { return t.cell != nil && t.cell.changes == t.changes }

func allCurrent(tickets []Ticket) bool {
	return !slices.ContainsFunc(tickets, func(t Ticket) bool { return !t.current() })
}

// remembered is a result with the readers for whom it holds. It has no end: the first write to its cell removes it.
type remembered struct {
	name string
	Bounds
	Result
	// following has the further cells that the result covers. It is void once one of them has changed.
	following []Ticket
}

// end returns where a result that is kept in l ends, or nil if it is void or reaches beyond a span.
func (r *remembered) end(l *cell, within keys.Span) []byte {
	if n := len(r.following); n > 0 {
		l = r.following[n-1].cell
	}
	if !allCurrent(r.following) || !within.ContainsSpan(l.span) {
		return nil
	}
	return l.span.End
}

// find returns the result with a name, or nil.
func (l *cell) find(name string) *remembered {
	for i := range l.results {
		if l.results[i].name == name {
			return &l.results[i]
		}
	}
	return nil
}

// bare returns the memory of a cell without its results.
func (l *cell) bare() int64 { return int64(overhead + len(l.span.Start) + len(l.span.End)) }

func (l *cell) size() int64 {
	n := l.bare()
	for i := range l.results {
		n += l.results[i].size()
	}
	return n
}

func (r *remembered) size() int64 {
	return int64(overhead + len(r.name) + len(r.Value) + 16*len(r.following))
}

// Rule K2: A result is cached only if its cell was not written during the run.
// A run registers before it first consults the cache, and caches a result only if the cell has not been written since.
//
// Without it: a run at sequence 10 caches its sum after a put at 12, and a reader at 13 misses the put.
//
// Tests: TestK2….

// Cells is the way of one reader through a span, piece by piece. It finds what a function has made of cells before, and
// remembers what it makes of others. A nil one remembers nothing. It is not safe for concurrent use.
type Cells struct {
	c *Cache
	// fill records the writes since BeginCells (rule K2).
	fill *Fill
	name string
	// within is the span of the range. A cell that crosses its bounds is from before a split.
	within keys.Span
	seq    ids.Seq
	at     hlc.Timestamp
	small  *cell // the last small cell that was claimed, which may not be filled yet
}

// Piece is the next part of a reader's span: a cell, a part of one, or a part of a gap between cells.
type Piece struct {
	Span keys.Span
	// Known: Result is what the function makes of the records from the start of the piece to KnownEnd, which is the
	// end of the piece or of a later cell.
	Known    bool
	KnownEnd []byte
	Result   Result
	// MaxBytes is how many bytes of records may be read before the piece has to end; 0: any number.
	MaxBytes int
	cell     *cell // nil in a gap
	// ends: the piece ends where a cell or gap does.
	ends bool
	// A result is kept if it is of at least so many bytes of records: leastWhole if the reader has come to that end,
	// and leastPart if it has stopped before.
	leastWhole, leastPart int
}

// TooSmall reports whether a result of so many bytes, from the beginning of the piece, is not kept, and one of more
// bytes is.
func (p *Piece) TooSmall(read int) bool { return read < p.leastPart && p.leastPart != never }

// New reports whether the piece lies in no cell yet.
func (p *Piece) New() bool { return p.cell == nil }

// never is more than any result is of.
const never = math.MaxInt

// BeginCells is called before a reader at the sequence seq, who judges expiry at the timestamp at, looks into the
// cache. Results are found and kept under a name: equal names stand for functions that make the same of the same
// records. Each result holds its name, so names should be short. within is the span of the range. The caller must call
// End.
func (c *Cache) BeginCells(span, within keys.Span, name string, seq ids.Seq, at hlc.Timestamp) *Cells {
	if c == nil || name == "" {
		return nil
	}
	return &Cells{c: c, fill: c.Begin(span), name: name, within: within, seq: seq, at: at}
}

// End is called when the reader is done.
func (r *Cells) End() {
	if r != nil {
		r.fill.End()
	}
}

// Next returns the first piece of the part of the span that is left.
func (r *Cells) Next(rest keys.Span) Piece {
	if r == nil {
		return Piece{Span: rest}
	}
	c := r.c
	c.mu.Lock()
	defer c.mu.Unlock()
	r.fill.skip(rest.Start)
	if l := r.inside(c.cellOf, rest.Start); l != nil {
		p := Piece{
			Span:      keys.Span{Start: rest.Start, End: earliest(l.span.End, rest.End)},
			MaxBytes:  2 * c.cellSize, // a cell that has grown beyond this is cut
			ends:      bytes.Compare(l.span.End, rest.End) <= 0,
			leastPart: 2 * c.cellSize,
			cell:      l,
		}
		if !l.filled() {
			p.leastPart = c.cellSize / minShare // nobody loses anything if a slow function cuts the cell
		}
		if !bytes.Equal(l.span.Start, rest.Start) {
			p.leastWhole, p.leastPart = never, never
		} else if known := l.find(r.name); p.ends && known != nil && known.Admit(r.seq, r.at) {
			if p.KnownEnd = known.end(l, rest); p.KnownEnd != nil {
				p.Known, p.Result = true, known.Result
				c.mu.stats.Remembered++
			}
		}
		return p
	}
	end := r.within.End
	if l := r.inside(c.cellAfter, rest.Start); l != nil {
		end = l.span.Start
	}
	p := Piece{
		Span: keys.Span{Start: rest.Start, End: earliest(end, rest.End)}, MaxBytes: c.cellSize,
		ends: bytes.Compare(end, rest.End) <= 0, leastPart: c.cellSize / minShare,
	}
	if !bytes.Equal(rest.Start, r.within.Start) && c.cellBefore(rest.Start) == nil {
		// A reader that begins anywhere leaves a cell only if that is large. Otherwise many readers would leave a cell
		// each.
		p.leastWhole, p.leastPart = c.cellSize, c.cellSize
	}
	return p
}

func earliest(a, b []byte) []byte {
	if bytes.Compare(a, b) <= 0 {
		return a
	}
	return b
}

// inside returns the cell that find returns for a key, or nil if that is not in the range. It drops cells that cross
// the bounds of the range. REQUIRES: the cache's lock.
func (r *Cells) inside(find func(key []byte) *cell, key []byte) *cell {
	for {
		l := find(key)
		if l == nil || r.within.ContainsSpan(l.span) {
			return l
		}
		if r.within.Intersect(l.span).Empty() {
			return nil
		}
		r.c.dropCell(l)
	}
}

// Keep remembers what the function has made of a piece. end is where the reader has stopped: at the end of the piece,
// or before. b are the bounds of all that it has read.
//
// The result is kept only if it holds for all later readers up to the next write (rules K1 and K2), and only if the
// piece is a cell or becomes one.
func (r *Cells) Keep(p *Piece, end []byte, b Bounds, result Result) {
	if t := r.Claim(p, end, b, result.Bytes); t.Issued() {
		r.KeepAll([]Ticket{t}, b, result)
	}
}

// Rule K1: A result is valid for the same readers as its blocks.
// Those readers are given by rule D5. If a write has already ended one of the blocks, the result is used once and not
// cached.
//
// Without it: key b is deleted at sequence 8, and a count from 10 is served to a reader at 6.
//
// Tests: TestK1….

// Claim is the first half of Keep, for a piece of which so many bytes were read. With the ticket, the reader can go on to
// the next piece before it has a result.
func (r *Cells) Claim(p *Piece, end []byte, b Bounds, read int) Ticket {
	if r == nil || b.To != 0 {
		return Ticket{}
	}
	least := p.leastPart
	if bytes.Equal(end, p.Span.End) {
		least = p.leastWhole
		if !p.ends {
			return Ticket{}
		}
	}
	if read < least {
		return Ticket{}
	}
	c, span := r.c, keys.Span{Start: p.Span.Start, End: end}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !r.fill.untouched(span) {
		return Ticket{}
	}
	l := c.cellFor(span, read)
	if l == nil {
		return Ticket{}
	}
	defer c.trim()
	l.bytes = read
	if read < c.cellSize/minShare {
		if before := c.cellBefore(span.Start); before != nil && r.within.ContainsSpan(before.span) && (c.isSmall(before) || before == r.small) {
			c.dropCell(before) // the next run makes one cell of both
			c.dropCell(l)
			return Ticket{}
		}
		r.small = l
	}
	return Ticket{l, l.changes}
}

// KeepAll remembers one result for consecutive cells, unless one of them was written to since its ticket was issued. It
// may be called by any goroutine.
func (r *Cells) KeepAll(tickets []Ticket, b Bounds, result Result) {
	result.Expires = b.Expires
	r.c.mu.Lock()
	defer r.c.mu.Unlock()
	if allCurrent(tickets) {
		r.c.remember(tickets[0].cell, remembered{name: r.name, Bounds: b, Result: result, following: tickets[1:]})
	}
}

// isSmall says whether a cell is known to have few records.
func (c *Cache) isSmall(l *cell) bool { return l.filled() && l.bytes < c.cellSize/minShare }

// cellFor returns the cell for a span of which so many bytes were read, and creates it if necessary: in a gap, or by
// cutting a cell that has grown or holds nothing. It returns nil if another reader has made other cells meanwhile.
// REQUIRES: mu.
func (c *Cache) cellFor(span keys.Span, read int) *cell {
	l := c.cellOf(span.Start)
	switch {
	case l == nil:
		if next := c.cellAfter(span.Start); next != nil && span.Contains(next.span.Start) {
			return nil
		}
	case l.span.Equal(span):
		return l
	case !bytes.Equal(l.span.Start, span.Start) || bytes.Compare(l.span.End, span.End) < 0 || l.filled() && read < 2*c.cellSize:
		return nil
	default:
		c.dropCell(l)
		c.addCell(keys.Span{Start: span.End, End: l.span.End})
	}
	return c.addCell(span)
}

// remember adds a result to a cell, in place of an older one with the same name. REQUIRES: mu.
func (c *Cache) remember(l *cell, r remembered) {
	old := l.find(r.name)
	switch {
	case old == nil && len(l.results) < maxResults:
		l.results = append(l.results, remembered{})
		old = &l.results[len(l.results)-1]
	case old == nil:
		old = &l.results[c.mu.rand.IntN(maxResults)]
		c.mu.stats.CellBytes -= old.size()
	case old.Expired > r.Expired && len(old.following) == len(r.following) && allCurrent(old.following): // the reader is one of the past, and there will be more readers of the present
		return
	default:
		c.mu.stats.CellBytes -= old.size()
	}
	*old = r
	c.mu.stats.CellBytes += r.size()
	c.trim()
}

// trim evicts columns and results that exceed their shares, and then blocks. REQUIRES: mu.
func (c *Cache) trim() {
	c.trimColumns()
	for c.mu.stats.CellBytes > c.maxBytes/cellShare {
		cells := ordered.AsSet(c.mu.cells)
		if victim, _ := cells.GetAt(c.mu.rand.IntN(cells.Len())); victim.table != nil {
			c.dropResults(victim)
		} else {
			c.dropCell(victim)
		}
	}
	c.makeRoom(0)
}

// forget removes the results and columns of a cell that is written to, and voids its tickets. REQUIRES: mu.
func (c *Cache) forget(l *cell) {
	l.changes++
	switch {
	case c.isSmall(l):
		c.dropCell(l) // the next run makes one cell of it and its neighbours that have shrunk as well
	case l.filled():
		c.dropTable(l)
		c.dropResults(l)
		c.trim()
	}
}

func (c *Cache) dropResults(l *cell) {
	c.mu.stats.CellBytes -= l.size() - l.bare()
	l.results = nil
}

func (c *Cache) addCell(span keys.Span) *cell {
	l := &cell{span: span}
	ordered.AsSet(c.mu.cells).Set(l)
	c.mu.stats.CellBytes += l.size()
	return l
}

func (c *Cache) dropCell(l *cell) {
	l.changes++
	c.dropTable(l)
	c.dropResults(l)
	ordered.AsSet(c.mu.cells).Delete(l)
	c.mu.stats.CellBytes -= l.bare()
}

// cellOf returns the cell that contains a key, or nil.
func (c *Cache) cellOf(key []byte) (found *cell) {
	c.mu.probeCell.span.Start = key
	ordered.AsSet(c.mu.cells).Descend(&c.mu.probeCell, func(l *cell) bool {
		if l.span.Contains(key) {
			found = l
		}
		return false
	})
	return found
}

// cellBefore returns the cell that ends at a key, or nil.
func (c *Cache) cellBefore(key []byte) (found *cell) {
	c.mu.probeCell.span.Start = key
	ordered.AsSet(c.mu.cells).Descend(&c.mu.probeCell, func(l *cell) bool {
		if bytes.Equal(l.span.End, key) {
			found = l
		}
		return bytes.Equal(l.span.Start, key)
	})
	return found
}

// cellAfter returns the first cell that begins at a key or behind it, or nil.
func (c *Cache) cellAfter(key []byte) (found *cell) {
	c.mu.probeCell.span.Start = key
	ordered.AsSet(c.mu.cells).Ascend(&c.mu.probeCell, func(l *cell) bool {
		found = l
		return false
	})
	return found
}

// Remembered returns the size of the records in a span for which the cache has results with a name. Some of them may
// not suit a reader.
func (c *Cache) Remembered(span keys.Span, name string) (bytes uint64) {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.probeCell.span.Start = span.Start
	ordered.AsSet(c.mu.cells).Ascend(&c.mu.probeCell, func(l *cell) bool {
		if !span.ContainsSpan(l.span) {
			return false
		}
		if r := l.find(name); r != nil && r.end(l, span) != nil {
			bytes += uint64(r.Bytes)
		}
		return true
	})
	return bytes
}
