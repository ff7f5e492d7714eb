package operators

import (
	"bytes"
	"context"
	"encoding/binary"
	"math/big"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/packed"
	"github.com/locuskv/locus/udf"
)

// Emit takes a row of a stage. It must not retain the key or the value.
type Emit func(key, value []byte) error

// Scan makes rows of records. It is not safe for concurrent use.
type Scan struct {
	rows
	a      *accumulator // has the current record, the counts and the notes
	joined *join        // whose source is read; nil: that of the pipeline
	tables []*Table
	probes [][]byte // for each join
	memory int
	pairs  uint
	// expiring says that a record with a time to live was read.
	expiring bool
	// emitted is a.matched when the groups were last emitted. While a.matched is below direct, records are not merged:
	// each is emitted at once as a group of one, which is built in alone.
	emitted, direct uint64
	alone           group
}

// If nine of ten records have begun a group of their own, collecting groups costs more than it saves. A scan then emits directShare
// times as many records one by one, before it tries again.
const directShare = 16

// NewScan returns a scan of the pipeline's records. It has a table for each join. When its groups take more than memory, it
// emits them and starts over.
func (p *Pipeline) NewScan(tables []*Table, memory int, emit Emit) *Scan {
	s := &Scan{rows: rows{p: p, emit: emit}, a: newAccumulator(p.plan), tables: tables, probes: make([][]byte, len(tables)), memory: memory}
	s.a.record.partners = make([]partner, len(tables))
	return s
}

// NewJoined returns a scan of the source of a join.
func (p *Pipeline) NewJoined(join int, emit Emit) *Scan {
	j := p.plan.joins[join]
	s := &Scan{rows: rows{p: p, emit: emit}, a: newAccumulator(j.source), joined: j}
	s.a.record.partners = make([]partner, join+1)
	return s
}

// Add adds the records of a packed batch.
func (s *Scan) Add(ctx context.Context, batch []byte) error {
	s.a.notes.observe(batch)
	r := packed.NewReader(batch)
	for r.Next() {
		s.a.record.key, s.a.record.value = r.Key(), r.Value()
		s.a.records++
		s.expiring = s.expiring || r.Expires() != 0
		if err := s.pair(ctx, 0); err != nil {
			return err
		}
	}
	if err := r.Err(); err != nil {
		return udf.DamagedBatch(api.FunctionQuery, err)
	}
	return nil
}

// pair takes the current record with each combination of its partners, from those of one join on.
func (s *Scan) pair(ctx context.Context, join int) error {
	r := &s.a.record
	if r.scratch = r.scratch[:0]; join == len(s.tables) {
		return s.take()
	}
	j, t, found := s.p.plan.joins[join], s.tables[join], false
	key, possible, exact := j.appendProbe(s.probes[join][:0], r, t)
	s.probes[join] = key
	s.noteMismatch(j)
	for i := t.search(key); possible; i++ {
		if r.partners[join] = t.partner(i, key); !r.partners[join].found {
			break
		}
		if s.pairs++; s.pairs%1024 == 0 && ctx.Err() != nil { // one record may have millions of partners
			return ctx.Err()
		}
		if !exact {
			r.scratch = r.scratch[:0]
			fits := j.on.eval(r).isTrue()
			if s.noteMismatch(j); !fits {
				continue
			}
		}
		found = true
		if err := s.pair(ctx, join+1); err != nil {
			return err
		}
	}
	if found || !j.left {
		return nil
	}
	r.partners[join] = partner{}
	return s.pair(ctx, join+1)
}

func (s *Scan) noteMismatch(j *join) {
	if p := s.p.plan; s.a.record.mistyped {
		s.a.countMistyped(p.expressionCount() - len(p.joins) + j.index)
	}
}

// take takes the current record with its current partners.
func (s *Scan) take() error {
	a, r := s.a, &s.a.record
	if s.joined != nil {
		r.partners[s.joined.index] = partner{key: r.key, value: r.value, found: true}
	}
	switch {
	case a.plan.where != nil && !a.fits():
		return nil
	case s.joined != nil:
		return s.emitPartner()
	case !s.p.grouped:
		return s.project()
	case a.matched < s.direct:
		return s.emitAlone()
	}
	if a.addToGroup(); a.memory > s.memory {
		return s.emitGroups()
	}
	return nil
}

func (s *Scan) emitPartner() error {
	a, r := s.a, &s.a.record
	s.key = s.key[:0]
	for i := range a.plan.groups {
		v := r.joinValue(&a.plan.groups[i])
		if r.mistyped {
			a.countMistyped(1 + i)
		}
		if v.kind == kindNull {
			return nil
		}
		s.key = appendValue(s.key, v)
	}
	a.matched++
	s.value = append(appendText(s.value[:0], r.key), r.value...)
	return s.emit(s.key, s.value)
}

func (s *Scan) project() error {
	a, r := s.a, &s.a.record
	a.matched++
	s.cells = s.cells[:0]
	for i := range a.plan.arguments {
		if s.cells = append(s.cells, a.plan.arguments[i].eval(r)); r.mistyped {
			a.countMistyped(1 + i)
		}
	}
	if s.p.Sorted() {
		return s.emitRow(r.key)
	}
	var position [8]byte
	binary.BigEndian.PutUint64(position[:], a.matched)
	return s.emitRow(position[:])
}

// emitAlone emits the current record as a group of its own.
func (s *Scan) emitAlone() error {
	a := s.a
	a.matched++
	s.key = s.key[:0]
	for i := range a.plan.groups {
		s.key = appendOrdered(s.key, a.groupValue(i))
	}
	s.alone.reset(a.plan)
	for i := range a.plan.arguments {
		a.addArgument(&s.alone, i)
	}
	s.alone.rows, a.memory, s.emitted = 1, 0, a.matched
	return s.emitGroup(&s.alone)
}

// emitGroups emits the groups, and forgets them.
func (s *Scan) emitGroups() error {
	a := s.a
	for _, g := range a.groups {
		s.key = s.key[:0]
		for d := (decoder{b: []byte(g.key)}); len(d.b) > 0; {
			s.key = appendOrdered(s.key, d.value())
		}
		if err := s.emitGroup(g); err != nil {
			return err
		}
	}
	if records := a.matched - s.emitted; 10*uint64(len(a.groups)) >= 9*records {
		s.direct = a.matched + directShare*records
	}
	s.emitted = a.matched
	if a.forgetGroups(); len(a.plan.groups) == 0 {
		a.last = a.group(nil)
	}
	return nil
}

// emitGroup emits a group under s.key.
func (s *Scan) emitGroup(g *group) (err error) {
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
	a.groups, a.last, a.memory = a.groups[:0], nil, 0
}

// Finish emits what is left, and returns the counts and notes of the scan for Pipeline.Summary. A first byte says whether
// records that expire became rows of a keyspace.
func (s *Scan) Finish() (summary []byte, err error) {
	if s.joined == nil && s.p.grouped {
		if err := s.emitGroups(); err != nil {
			return nil, err
		}
	}
	s.a.forgetGroups()
	counts, err := s.a.Encode()
	return append([]byte{asByte(s.expiring && s.p.key != nil && s.joined == nil && !s.p.grouped)}, counts...), err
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
	}
	d := decoder{b: value}
	if err := g.a.mergeGroup(&d, &g.current); err != nil {
		return err
	}
	if d.bad || len(d.b) > 0 {
		return errDamaged{}
	}
	return nil
}

// Finish emits the group that is being merged. Call it after the last Add.
func (g *Groups) Finish() error {
	if !g.begun {
		return nil
	}
	d := decoder{b: g.of}
	g.cells = g.cells[:0]
	for range g.p.plan.groups {
		g.cells = append(g.cells, d.ordered())
	}
	if d.bad {
		return errDamaged{}
	}
	for i := range g.p.plan.columns {
		if c := &g.p.plan.columns[i]; c.argument < 0 {
			g.cells = append(g.cells, integer(int64(g.current.rows)))
		} else {
			g.cells = append(g.cells, exactValue(c.result(&g.current.cells[c.argument])))
		}
	}
	return g.emitRow(g.of)
}

// exactValue converts the result of an aggregate to a value that is written as the result is.
func exactValue(result any) value {
	switch r := result.(type) {
	case *big.Int:
		if !r.IsInt64() {
			return large(r.Append(nil, 10))
		}
	case topValues:
		return value{kind: kindJSON, text: r.appendJSON(nil)}
	}
	return cellValue(result)
}

// rows emits the rows of a query's result.
type rows struct {
	p          *Pipeline
	emit       Emit
	cells      []value // of the current row
	key, value []byte
	cell       []byte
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
		r.key = c.append(r.key, r.cells)
	}
	r.key = append(r.key, tie...)
	if p.key == nil {
		for _, v := range r.cells[:p.Columns()] {
			r.cell = v.appendJSON(r.cell[:0])
			r.value = appendText(r.value, r.cell)
		}
	} else if key, err := p.key.append(r.cell[:0], r.cells); err != nil { // it matters only if the row is among the first
		r.value = append(append(r.value, asByte(false)), err.(*api.InvalidArgumentError).Reason...)
	} else {
		r.cell, r.value = key, r.appendRecord(appendText(append(r.value, asByte(true)), key))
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
	d := decoder{b: row}
	if hasKey := d.byte() != 0; !hasKey {
		return nil, nil, &api.InvalidArgumentError{Reason: string(d.b)}
	}
	if key = d.text(); d.bad {
		return nil, nil, errDamaged{}
	}
	return key, d.b, nil
}
