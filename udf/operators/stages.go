package operators

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/record/columns"
	"github.com/locuskv/locus/internal/record/packed"
)

// Emit takes a row of a stage. It must not retain the key or the value.
type Emit func(key, value []byte) error

// Scan makes rows of records. It is not safe for concurrent use.
type Scan struct {
	rows
	a      *accumulator // has the groups, the counts and the notes
	joined *join        // whose source is read; nil: that of the pipeline
	kinds  Kinds        // of the rows that a scan of NewSide has made; nil in other scans
	joining

	memory int
	// expiring says that a record with a time to live was read, and that its row has none.
	expiring bool
	// emitted is a.matched when the groups were last emitted. While a.matched is below direct, records are not merged:
	// each is emitted at once as a group of one, which is built in alone.
	emitted, direct uint64
	alone           []group
	// spilled says that the groups were emitted and emptied within the current chunk.
	spilled bool
}

// If nine of ten records have begun a group of their own, collecting groups costs more than it saves. A scan then emits directShare
// times as many records one by one, before it tries again.
const directShare = 16

// chunkAllowance is by how many bytes the aggregates may exceed the memory of a scan until the end of a chunk.
const chunkAllowance = 1 << 20

// NewScan returns a scan of the pipeline's records. It has a table for each join. When its groups take more than memory, it
// emits them and starts over.
func (p *Pipeline) NewScan(tables []*Table, memory int, emit Emit) *Scan {
	s := &Scan{rows: rows{p: p, emit: emit}, a: newAccumulator(p.plan), joining: newJoining(p.plan.joins, tables), memory: memory}
	s.a.limit, s.a.spill = min(memory, noLimit-chunkAllowance)+chunkAllowance, s.spill
	return s
}

// NewJoined returns a scan of the source of a join, whose rows have whole records.
func (p *Pipeline) NewJoined(join int, emit Emit) *Scan {
	j := p.plan.joins[join]
	return &Scan{rows: rows{p: p, emit: emit}, a: newAccumulator(j.whole), joined: j}
}

var _ columns.Accumulator = (*Scan)(nil)

// Needs returns the fields that AddBlock takes. It returns false if the scan reads whole records, and takes only batches.
func (s *Scan) Needs() (columns.Needs, bool) {
	needs, ok := s.a.plan.inputs.needs()
	return needs, ok && (s.joined == nil || s.kinds != nil) && !s.dropsExpiry()
}

// dropsExpiry reports whether each record becomes a record of a keyspace, which has no time to live.
func (s *Scan) dropsExpiry() bool { return s.p.key != nil && s.joined == nil && !s.p.grouped }

// Add adds the records of a packed batch.
func (s *Scan) Add(ctx context.Context, batch []byte) error {
	if s.dropsExpiry() {
		for r := packed.NewReader(batch); !s.expiring && r.Next(); {
			s.expiring = r.Expires() != 0
		}
	}
	return s.a.plan.inputs.visitBatch(api.FunctionQuery, batch, func(f *frame) error { return s.addChunk(ctx, f) })
}

// AddBlock adds the records of a block. REQUIRES: Needs returns true.
func (s *Scan) AddBlock(ctx context.Context, b *columns.Block) error {
	return visitBlock(b, func(f *frame) error { return s.addChunk(ctx, f) })
}

// addChunk adds the records of a chunk. In a join, each record is a chunk of its own, because it has its own partners.
func (s *Scan) addChunk(ctx context.Context, f *frame) error {
	s.a.observe(f)
	if len(s.a.plan.joins) > 0 {
		f.partners = s.partners[:]
	} else if s.joined == nil {
		return s.take(f)
	}
	for i, end := f.from, f.from+f.n; i < end; i++ {
		f.seek(i, 1)
		if s.joined == nil && s.p.inTable != nil && !f.single(s.p.inTable).isTrue() {
			continue
		}
		if err := s.pair(ctx, f, 0); err != nil {
			return err
		}
	}
	return nil
}

// take takes the current chunk with its current partners.
func (s *Scan) take(f *frame) error {
	a := s.a
	rows := a.filter(f)
	switch {
	case len(rows) == 0:
		return nil
	case s.joined != nil:
		return s.emitPartner(f)
	case !s.p.grouped:
		return s.project(f, rows)
	case a.matched < s.direct:
		return s.emitAlone(f, rows)
	}
	if err := a.aggregate(f, rows); err != nil || a.memory <= s.memory && !s.spilled {
		return err
	}
	return s.emitGroups()
}

func (s *Scan) project(f *frame, rows selection) error {
	var keys *vector
	if s.p.tie != nil {
		keys = f.evaluate(s.p.tie, rows)
	}
	a, first := s.a, f.depth
	for i := range a.plan.arguments {
		f.evaluate(a.plan.arguments[i].expr, rows)
		a.countMistyped(f, 1+i)
	}
	for _, i := range rows {
		a.matched++
		s.cells = s.cells[:0]
		for _, v := range f.stack[first:f.depth] {
			s.cells = append(s.cells, v.at(i))
		}
		var position [8]byte
		tie := binary.BigEndian.AppendUint64(position[:0], a.matched)
		if keys != nil {
			tie = keys.at(i).text
		} else if s.position != nil {
			tie = s.nextPosition()
		}
		if err := s.emitRow(tie); err != nil {
			return err
		}
	}
	return nil
}

// emitAlone emits each row as a group of its own.
func (s *Scan) emitAlone(f *frame, rows selection) error {
	a := s.a
	if len(s.alone) < len(rows) {
		s.alone = append(s.alone, make([]group, len(rows)-len(s.alone))...)
	}
	for n, i := range rows {
		g := &s.alone[n]
		g.reset(a.plan)
		g.rows, f.groups[i] = 1, g
	}
	values := a.groupValues(f, rows)
	if err := a.addArguments(f, rows); err != nil {
		return err
	}
	a.matched += uint64(len(rows))
	a.memory, s.emitted = 0, a.matched
	for _, i := range rows {
		s.key = s.key[:0]
		for _, v := range values {
			s.key = appendOrdered(s.key, v.at(i).normal())
		}
		if err := s.emitGroup(f.groups[i]); err != nil {
			return err
		}
	}
	return nil
}

// spill emits the groups in the middle of a chunk. Its rows still refer to them, so they are only emptied. The next stage
// merges the rows of a group, so it does not matter that some arguments of a record are added only afterwards.
func (s *Scan) spill() error {
	err := s.emitEachGroup()
	for _, g := range s.a.groups {
		g.reset(s.a.plan)
	}
	s.a.memory, s.spilled = 0, true
	return err
}

func (s *Scan) emitEachGroup() error {
	for _, g := range s.a.groups {
		s.key = s.key[:0]
		for d := newDecoder([]byte(g.key)); d.Len() > 0; {
			s.key = appendOrdered(s.key, d.value())
		}
		if err := s.emitGroup(g); err != nil {
			return err
		}
	}
	return nil
}

// emitGroups emits the groups, and forgets them.
func (s *Scan) emitGroups() error {
	a := s.a
	if err := s.emitEachGroup(); err != nil {
		return err
	}
	if records := a.matched - s.emitted; 10*uint64(len(a.groups)) >= 9*records {
		s.direct = a.matched + directShare*records
	}
	s.emitted, s.spilled = a.matched, false
	a.forgetGroups()
	if len(a.plan.groups) == 0 {
		a.group(nil)
	}
	return nil
}

// emitGroup emits a group under s.key.
func (s *Scan) emitGroup(g *group) error {
	for part := s.p.plan.cutExact(g); part != nil; part = s.p.plan.cutExact(g) {
		if err := s.emitWhole(part); err != nil {
			return err
		}
	}
	return s.emitWhole(g)
}

func (s *Scan) emitWhole(g *group) (err error) {
	if s.value, err = s.p.plan.appendGroup(s.value[:0], g); err != nil {
		return err
	}
	return s.emit(s.key, s.value)
}

// reset makes a group empty, so that it can be used again.
func (g *group) reset(p *plan) {
	g.rows, g.cells = 0, g.cells[:0]
	for i := range p.arguments {
		c, _ := newCell(&p.arguments[i])
		g.cells = append(g.cells, c)
	}
}

func (a *accumulator) forgetGroups() {
	clear(a.index)
	clear(a.groups)
	a.groups, a.memory = a.groups[:0], 0
}

// Finish emits what is left, and returns the counts and notes of the scan for Pipeline.Summary. A first byte says whether
// records that expire became rows of a keyspace.
func (s *Scan) Finish() (summary []byte, err error) {
	if s.joined == nil && s.p.grouped && !s.shuffles() {
		if err := s.emitGroups(); err != nil {
			return nil, err
		}
	}
	s.a.forgetGroups()
	counts, err := s.a.Encode()
	return append([]byte{asByte(s.expiring)}, counts...), err
}

// Groups merges the rows that scans have made of equal groups, and emits a row for each group. It is not safe for concurrent
// use.
type Groups struct {
	rows
	a       *accumulator // only merges
	current group
	begun   bool   // there is a current group
	of      []byte // the key of its rows
}

// NewGroups returns the stage that follows the scans if the pipeline is Grouped.
func (p *Pipeline) NewGroups(emit Emit) *Groups {
	return &Groups{rows: rows{p: p, emit: emit}, a: newAccumulator(p.plan)}
}

// Add adds a row. Rows must come in order.
func (g *Groups) Add(key, value []byte) error {
	if !g.begun || !bytes.Equal(key, g.of) {
		if err := g.Finish(); err != nil {
			return err
		}
		g.of, g.begun = append(g.of[:0], key...), true
		g.current.reset(g.p.plan)
		g.a.memory = 0
	}
	d := newDecoder(value)
	if err := g.a.mergeGroup(d, &g.current); err != nil {
		return err
	}
	if !d.Done() {
		return errDamaged{}
	}
	return g.a.checkSize()
}

// Finish emits the group that is being merged. Call it after the last Add.
func (g *Groups) Finish() error {
	if !g.begun {
		return nil
	}
	d := newDecoder(g.of)
	g.cells = g.cells[:0]
	for range g.p.plan.groups {
		g.cells = append(g.cells, d.ordered())
	}
	if d.Failed() {
		return errDamaged{}
	}
	cells, keep, err := g.p.plan.finish(g.cells, &g.current)
	g.cells = cells
	if err != nil || !keep {
		return err
	}
	return g.emitRow(g.of)
}

// rows emits the rows of a query's result.
type rows struct {
	p          *Pipeline
	emit       Emit
	cells      []value // of the current row
	key, value []byte
	cell       []byte
	state      evalState // for sort keys
}

// emitRow emits the current row. Rows that the pipeline's order takes for equal are ordered by tie.
func (r *rows) emitRow(tie []byte) error {
	p := r.p
	if p.key != nil && p.top == 0 {
		key, err := p.key.append(r.key[:0], r.cells)
		if err != nil {
			return err
		}
		r.key, r.value = key, r.appendRecord(r.value[:0])
		return r.emit(r.key, r.value)
	}
	r.key, r.value = r.key[:0], r.value[:0]
	for _, c := range p.order {
		r.key = c.append(r.key, &r.state, r.cells)
	}
	r.key = append(r.key, tie...)
	if p.key == nil {
		for _, v := range r.cells[:p.Columns()] {
			r.cell = v.appendJSON(r.cell[:0])
			r.value = wire.AppendBytes(r.value, r.cell)
		}
	} else if key, err := p.key.append(r.cell[:0], r.cells); err != nil { // it matters only if the row is among the first
		r.value = append(append(r.value, asByte(false)), err.(*api.InvalidArgumentError).Reason...)
	} else {
		r.cell, r.value = key, r.appendRecord(wire.AppendBytes(append(r.value, asByte(true)), key))
	}
	return r.emit(r.key, r.value)
}

// appendRecord appends the value that the current row has in a keyspace.
func (r *rows) appendRecord(dst []byte) []byte {
	if r.p.members == nil {
		return append(dst, r.cells[1].text...) // the columns are key and value
	}
	for i, name := range r.p.members {
		dst = r.cells[i].appendJSON(append(dst, name...))
	}
	return append(dst, '}')
}

// Unwrap returns the target key and value of a row from a top-N pipeline that writes to a keyspace.
func Unwrap(row []byte) (key, value []byte, err error) {
	d := newDecoder(row)
	if hasKey := d.Byte() != 0; !hasKey {
		return nil, nil, &api.InvalidArgumentError{Reason: string(d.Rest())}
	}
	key = d.Bytes()
	if d.Failed() {
		return nil, nil, errDamaged{}
	}
	return key, d.Rest(), nil
}
