package operators

import (
	"context"
	"encoding/binary"

	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/record/columns"
)

// joining is the state with which a scan pairs its records with their partners.
type joining struct {
	tables []*Table // as in a Segment
	next   Kinds    // of the shuffled join that follows them
	// position is not nil if the rows go through a shuffled join, and have no order of their own. A row's position,
	// which consists of this one and its number, then restores the order in which a broadcast join makes the rows.
	position []byte
	numbered uint64
	// For each join: the key that is searched for, earlier searches, and the values of the current partner's fields.
	// These are in the join's extractor if the row is a whole record, and otherwise in decoded.
	probes     [MaxJoins][]byte
	searches   [MaxJoins]searchCache
	partners   [MaxJoins][]columns.Value
	extractors [MaxJoins]*columns.Extractor
	decoded    [MaxJoins][]columns.Value
	pairs      uint
}

func newJoining(joins []*join, tables []*Table) joining {
	s := joining{tables: tables}
	for i, j := range joins {
		if i < len(tables) && tables[i] != nil && !tables[i].projected {
			s.extractors[i] = columns.NewExtractor(j.fields)
		} else {
			s.decoded[i] = make([]columns.Value, len(j.fields))
		}
	}
	return s
}

// NewSide returns a scan of the source of a join, whose rows have only the fields that the pipeline uses.
func (p *Pipeline) NewSide(join int, emit Emit) *Scan {
	j := p.plan.joins[join]
	return &Scan{rows: rows{p: p, emit: emit}, a: newAccumulator(j.source), joined: j, kinds: make(Kinds, len(j.probes))}
}

// Kinds returns those of the rows that a scan of NewSide has made, and nil for other scans.
func (s *Scan) Kinds() Kinds { return s.kinds }

// emitPartner emits the current record of a joined source, unless its key is null.
func (s *Scan) emitPartner(f *frame) error {
	a := s.a
	s.key, s.value = s.key[:0], s.value[:0]
	for i := range a.plan.groups {
		v := f.joinValue(&a.plan.groups[i])
		a.countMistyped(f, 1+i)
		if v.kind == kindNull {
			return nil
		}
		s.key = appendValue(s.key, v)
	}
	a.matched++
	if s.kinds == nil {
		s.value = append(wire.AppendBytes(s.value, f.single(s.joined.key).text), f.single(s.joined.value).text...)
		return s.emit(s.key, s.value)
	}
	s.kinds.add(s.key)
	for _, field := range s.joined.carried {
		s.value = appendField(s.value, f.field(field))
	}
	return s.emit(s.key, s.value)
}

// pair takes the current record with each combination of its partners, from those of one join on.
func (s *Scan) pair(ctx context.Context, f *frame, join int) error {
	f.release()
	if join == len(s.p.plan.joins) || s.joined != nil {
		return s.take(f)
	} else if join == len(s.tables) {
		return s.emitProbe(f, join)
	}
	t, found := s.tables[join], false
	key, possible, exact := s.probe(f, join, t.kinds)
	for i := s.searches[join].search(t, key); possible; i++ {
		row, ok := t.partner(i, key)
		if !ok {
			break
		}
		fits, err := s.match(ctx, f, join, row, exact)
		if err != nil {
			return err
		}
		found = found || fits
	}
	if found {
		return nil
	}
	return s.unmatched(ctx, f, join)
}

// probe returns the key of the current record in a join, as join.appendProbe does.
func (s *Scan) probe(f *frame, join int, kinds Kinds) (key []byte, possible, exact bool) {
	s.probes[join], possible, exact = s.p.plan.joins[join].appendProbe(s.probes[join][:0], f, kinds)
	s.countMistypedOn(f, join)
	return s.probes[join], possible, exact
}

func (s *Scan) countMistypedOn(f *frame, join int) {
	s.a.countMistyped(f, s.p.plan.expressionCount()-len(s.p.plan.joins)+join)
}

// match pairs the current record with a row of a join that has its key, and reports whether they meet the condition.
func (s *Scan) match(ctx context.Context, f *frame, join int, row []byte, exact bool) (fits bool, _ error) {
	s.pairs++
	if s.pairs%1024 == 0 && ctx.Err() != nil { // one record may have millions of partners
		return false, ctx.Err()
	}
	d := newDecoder(row)
	if e := s.extractors[join]; e != nil {
		key := d.Bytes()
		s.partners[join] = e.Extract(key, d.Rest())
	} else {
		s.decodePartner(d, join)
		if d.Failed() {
			return false, errDamaged{}
		}
	}
	if !exact {
		f.release()
		fits := f.single(s.p.plan.joins[join].on.expr).isTrue()
		s.countMistypedOn(f, join)
		if !fits {
			return false, nil
		}
	}
	return true, s.pair(ctx, f, join+1)
}

// unmatched goes on with a record that has no partner in a join, if that is a left join.
func (s *Scan) unmatched(ctx context.Context, f *frame, join int) error {
	if !s.p.plan.joins[join].left {
		return nil
	}
	s.partners[join] = nil
	return s.pair(ctx, f, join+1)
}

// decodePartner makes a projected row the current partner in a join.
func (s *Scan) decodePartner(d *decoder, join int) {
	s.partners[join] = s.decoded[join]
	for _, field := range s.p.plan.joins[join].carried {
		s.partners[join][field] = d.field()
	}
}

// field returns an input of the current record. REQUIRES: the chunk has one record.
func (f *frame) field(input fieldExpr) columns.Value {
	if f.values != nil {
		return f.values[input]
	}
	return f.block.Columns[input].At(f.from)
}

// appendField encodes the value of a field. It keeps the reason why a field is unreadable, so that the expressions that
// read it report the same mismatch as on the record. decoder.field is the inverse.
func appendField(dst []byte, v columns.Value) []byte {
	dst = append(dst, byte(v.Kind))
	switch {
	case v.Kind.HasText():
		return wire.AppendBytes(dst, v.Text)
	case v.Kind == columns.Float:
		return binary.LittleEndian.AppendUint64(dst, uint64(v.Word))
	case v.Kind == columns.Int, v.Kind == columns.Bool:
		return binary.AppendVarint(dst, v.Word)
	}
	return dst
}

// field decodes the value of a field. Its text aliases the encoding.
func (d *decoder) field() columns.Value {
	v := columns.Value{Kind: columns.Kind(d.Byte())}
	switch {
	case v.Kind.HasText():
		v.Text = d.Bytes()
	case v.Kind == columns.Float:
		if b := d.Take(8); b != nil {
			v.Word = int64(binary.LittleEndian.Uint64(b))
		}
	case v.Kind == columns.Int, v.Kind == columns.Bool:
		v.Word = d.Varint()
	}
	return v
}
