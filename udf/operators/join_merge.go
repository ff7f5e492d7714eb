package operators

import (
	"bytes"
	"context"
	"encoding/binary"
	"math/bits"

	"github.com/cespare/xxhash/v2"

	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/record/columns"
)

// Segment describes the joins that one stage does. The shuffled joins divide a pipeline's joins into segments. A stage
// that is followed by a shuffled join emits probes, which are sorted by the key of that join:
//
//	exact | position | the fields of the record | for each earlier join: found | the fields of the partner
type Segment struct {
	// Tables has an element for each join before the next shuffled one, or for all joins if none follows. The element
	// is nil if the stage does not do the join by broadcast.
	Tables []*Table
	// Next are the kinds of the side of the next shuffled join.
	Next Kinds
}

func (p *Pipeline) newSegment(seg Segment, memory int, emit Emit) *Scan {
	s := p.NewScan(seg.Tables, memory, emit)
	if s.shuffles() {
		s.next = make(Kinds, len(p.plan.joins[len(seg.Tables)].probes))
		copy(s.next, seg.Next)
	}
	return s
}

// NewProbe is NewScan for the first segment. start is the key at which the records of the scan begin.
func (p *Pipeline) NewProbe(seg Segment, start []byte, memory int, emit Emit) *Scan {
	s := p.newSegment(seg, memory, emit)
	if s.shuffles() && !p.Sorted() {
		s.position = appendOrdered(nil, textOf(start))
	}
	return s
}

// shuffles reports whether the scan emits probes.
func (s *Scan) shuffles() bool { return len(s.tables) < len(s.a.plan.joins) }

// nextPosition returns the position of the next row. It is valid until the next call.
func (s *Scan) nextPosition() []byte {
	s.numbered++
	var number [8]byte
	binary.BigEndian.PutUint64(number[:], s.numbered)
	size := (bits.Len64(s.numbered) + 7) / 8
	position := append(append(s.position, byte(size)), number[8-size:]...)
	s.position = position[:len(s.position)] // keeps the capacity
	return position
}

// emitProbe emits the current record and its partners for a shuffled join.
func (s *Scan) emitProbe(f *frame, join int) error {
	key, possible, exact := s.probe(f, join, s.next)
	if !possible && !s.p.plan.joins[join].left {
		return nil
	}
	s.value = append(s.value[:0], asByte(exact))
	if s.position != nil {
		s.value = wire.AppendBytes(s.value, s.nextPosition())
	}
	fields := len(s.value)
	for i := range s.p.plan.inputs.fields {
		s.value = appendField(s.value, f.field(fieldExpr(i)))
	}
	for i, partner := range s.partners[:join] {
		s.value = append(s.value, asByte(partner != nil))
		if partner != nil {
			for _, field := range s.p.plan.joins[i].carried {
				s.value = appendField(s.value, partner[field])
			}
		}
	}
	if !possible {
		// No row of the side has a key that begins with null. The hash spreads such records over the pieces, and is the
		// same when a lost probe is made again (rule H3).
		s.key = binary.BigEndian.AppendUint32(appendValue(s.key[:0], null), uint32(xxhash.Sum64(s.value[fields:])))
		key = s.key
	}
	return s.emit(key, s.value)
}

// Rows is a sequence of rows in the order of their keys and values. A row stays valid until the next call of Next.
type Rows interface {
	Next() bool
	Key() []byte
	Value() []byte
	Err() error
}

// Merge does a shuffled join as a sort-merge join, and then the rest of its segment. It is not safe for concurrent use.
type Merge struct {
	scan *Scan
	join int
	own  []columns.Value // the fields of the current record
	side sideCursor
}

// NewMerge returns the stage that begins with a shuffled join. side returns the rows that NewSide has made for the join,
// from a key on. Half of the memory is for groups, and half for the partners of one key.
func (p *Pipeline) NewMerge(join int, side func(from []byte) Rows, seg Segment, memory int, emit Emit) *Merge {
	return &Merge{
		scan: p.newSegment(seg, memory/2, emit), join: join, own: make([]columns.Value, len(p.plan.inputs.fields)),
		side: sideCursor{open: side, memory: memory / 2},
	}
}

// Run joins the probes, and returns a summary as Scan.Finish does.
func (m *Merge) Run(ctx context.Context, probes Rows) (summary []byte, _ error) {
	s := m.scan
	f := openFrame(&columns.Block{Records: []byte{}}) // there are no records from which notes could quote a key
	defer f.close()
	f.partners = s.partners[:]
	for probes.Next() {
		exact, err := m.decode(probes.Value())
		if err != nil {
			return nil, err
		}
		f.setRecord(m.own)
		found := false
		err = m.side.each(probes.Key(), func(row []byte) error {
			fits, err := s.match(ctx, f, m.join, row, exact)
			found = found || fits
			return err
		})
		if err == nil && !found {
			err = s.unmatched(ctx, f, m.join)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := probes.Err(); err != nil {
		return nil, err
	}
	return s.Finish()
}

// decode makes a probe the current record. It is the inverse of emitProbe.
func (m *Merge) decode(probe []byte) (exact bool, _ error) {
	s, d := m.scan, newDecoder(probe)
	exact = d.Byte() != 0
	if !s.p.Sorted() {
		s.position, s.numbered = append(s.position[:0], d.Bytes()...), 0
	}
	for i := range m.own {
		m.own[i] = d.field()
	}
	for i := range m.join {
		s.partners[i] = nil
		if d.Byte() != 0 {
			s.decodePartner(d, i)
		}
	}
	if !d.Done() {
		return false, errDamaged{}
	}
	return exact, nil
}

// sideCursor finds the rows of a side for keys that come in order. It keeps the rows of the current key in memory. If
// they do not fit, it reads them again for each probe, which costs no more than pairing the probe with them.
type sideCursor struct {
	open   func(from []byte) Rows
	memory int

	rows Rows // at the first row behind the key; nil before the first key, and if the rows of the key do not fit
	more bool // there is such a row
	key  []byte
	held []byte // the values of the rows of the key, as texts
}

// each calls f with the value of each row that has a key.
func (c *sideCursor) each(key []byte, f func(row []byte) error) error {
	if !bytes.Equal(key, c.key) { // no key is empty
		if err := c.seek(key); err != nil {
			return err
		}
	}
	if c.rows != nil {
		for d := newDecoder(c.held); d.Len() > 0; {
			if err := f(d.Bytes()); err != nil {
				return err
			}
		}
		return nil
	}
	rows := c.open(key)
	for rows.Next() && bytes.Equal(rows.Key(), key) {
		if err := f(rows.Value()); err != nil {
			return err
		}
	}
	return rows.Err()
}

func (c *sideCursor) seek(key []byte) error {
	c.key, c.held = append(c.key[:0], key...), c.held[:0]
	if c.rows == nil {
		c.rows = c.open(key)
		c.more = c.rows.Next()
	}
	for c.more && bytes.Compare(c.rows.Key(), key) < 0 {
		c.more = c.rows.Next()
	}
	for ; c.more && bytes.Equal(c.rows.Key(), key); c.more = c.rows.Next() {
		if len(c.held)+len(c.rows.Value()) > c.memory {
			c.rows = nil
			return nil
		}
		c.held = wire.AppendBytes(c.held, c.rows.Value())
	}
	return c.rows.Err()
}
