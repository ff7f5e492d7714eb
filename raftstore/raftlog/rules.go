package raftlog

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/internal/ids"
)

// head is the state of a group without its entries.
type head struct {
	before   Position
	last     ids.Index
	lastTerm ids.Term
	term     ids.Term
	vote     uint64
	commit   ids.Index
	meta     []byte
}

func (h *head) String() string {
	return fmt.Sprintf("entries (%d, %d], the one before of term %d, the last of term %d, hard state term %d vote %d commit %d",
		h.before.Index, h.last, h.before.Term, h.lastTerm, h.term, h.vote, h.commit)
}

// staged is the state of a group after the records that were checked so far. The rules are checked on it before
// anything is written, because every later recovery would refuse a frame that breaks them.
type staged struct {
	id     ids.RangeID
	base   *group // the group in the index; nil if there is none, or if these records replace its whole log
	exists bool
	head
	// terms has the terms of the entries that the staged records append, beginning at index from. Entries below from
	// are those of base.
	from  ids.Index
	terms []ids.Term
}

// staging holds the groups of one frame.
type staging struct {
	groups map[ids.RangeID]*staged
	order  []*staged
	free   []*staged
}

func (s *staging) reset() {
	s.free = append(s.free, s.order...)
	s.order = s.order[:0]
	clear(s.groups)
}

func (s *staging) group(id ids.RangeID, base *group) *staged {
	if g := s.groups[id]; g != nil {
		return g
	}
	g := &staged{}
	if n := len(s.free); n > 0 {
		g, s.free = s.free[n-1], s.free[:n-1]
	}
	*g = staged{id: id, terms: g.terms[:0]}
	if base != nil {
		g.base = base
		g.exists = true
		g.head = base.head
		g.from = base.last + 1
	}
	if s.groups == nil {
		s.groups = map[ids.RangeID]*staged{}
	}
	s.groups[id] = g
	s.order = append(s.order, g)
	return g
}

// termAt returns the term of an entry that exists. It is 0 if the term is not known yet, during recovery of a moved
// entry.
func (g *staged) termAt(i ids.Index) ids.Term {
	switch {
	case i == g.before.Index:
		return g.before.Term
	case i >= g.from:
		return g.terms[i-g.from]
	default:
		return g.base.slot(i).term
	}
}

// begin replaces the log by an empty one that begins after p.
func (g *staged) begin(p Position) {
	g.base, g.exists = nil, true
	g.before = p
	g.last = p.Index
	g.lastTerm = p.Term
	g.from, g.terms = p.Index+1, g.terms[:0]
}

func (g *staged) refuse(format string, args ...any) error {
	state := "nothing of it"
	if g.exists {
		state = g.head.String()
	}
	return &InvariantError{Group: g.id, State: state, Reason: fmt.Sprintf(format, args...)}
}

// step applies a record, or returns which rule forbids it. keep is false for a record that changes nothing.
func (g *staged) step(r *record) (keep bool, err error) {
	if !g.exists {
		switch r.kind {
		case recordCreate, recordReset:
		case recordTruncate, recordDestroy:
			return false, nil
		default:
			return false, g.refuse("there is no such group")
		}
	}
	switch r.kind {
	case recordCreate:
		return g.create(r), nil
	case recordReset:
		keep = !g.exists || r.pos != g.before
		return keep, g.resetTo(r.pos)
	case recordEntry:
		return true, g.append(r.pos)
	case recordMoved:
		return true, g.move(r.pos)
	case recordHardState:
		return true, g.hardState(r)
	case recordCommit:
		keep = r.commit > g.commit // a lower commit index changes nothing
		return keep, g.commitTo(r.commit)
	case recordTruncate:
		keep = r.pos.Index > g.before.Index
		return keep, g.truncate(r.pos)
	case recordMeta:
		g.meta = slices.Clone(r.data)
		return true, nil
	case recordDestroy:
		*g = staged{id: g.id, terms: g.terms[:0]}
		return true, nil
	}
	return false, g.refuse("record kind %d is not a group's", r.kind)
}

// create implements Write.Create. If the log already knows the group, its state is kept (rule E2).
func (g *staged) create(r *record) bool {
	if g.exists {
		return false
	}
	g.begin(r.pos)
	g.term = r.pos.Term
	g.vote = 0
	g.commit = r.pos.Index
	g.meta = slices.Clone(r.data)
	return true
}

// resetTo implements Write.Reset. A snapshot may only begin beyond the commit index. The exception is a snapshot at the
// position where the log begins already: recovery applies it again, and entries that were acknowledged after it must
// stay (rule E2).
func (g *staged) resetTo(p Position) error {
	if g.exists && p == g.before {
		return nil
	}
	if g.exists && p.Index <= g.commit {
		return g.refuse("a snapshot at %d does not lie beyond the commit index", p.Index)
	}
	g.begin(p)
	g.commit = p.Index
	if p.Term > g.term {
		g.term, g.vote = p.Term, 0
	}
	return nil
}

func (g *staged) append(p Position) error {
	switch {
	case p.Index <= g.before.Index:
		return g.refuse("entry %d lies below the truncated position", p.Index)
	case p.Index > g.last+1:
		return g.refuse("entry %d leaves a gap", p.Index)
	case p.Index <= g.commit:
		return g.refuse("entry %d of term %d would replace a committed one", p.Index, p.Term)
	}
	if prev := g.termAt(p.Index - 1); p.Term == 0 || p.Term < prev {
		return g.refuse("entry %d has term %d after one of term %d", p.Index, p.Term, prev)
	}
	if p.Index < g.from {
		g.from, g.terms = p.Index, g.terms[:0]
	}
	g.terms = append(g.terms[:p.Index-g.from], p.Term)
	g.last, g.lastTerm = p.Index, p.Term
	return nil
}

func (g *staged) move(p Position) error {
	if p.Index <= g.before.Index || p.Index > g.last {
		return g.refuse("entry %d was moved and is not there", p.Index)
	}
	if term := g.termAt(p.Index); term != 0 && term != p.Term {
		return g.refuse("entry %d was moved with term %d and has term %d", p.Index, p.Term, term)
	}
	return nil
}

func (g *staged) hardState(r *record) error {
	switch {
	case r.pos.Term < g.term:
		return g.refuse("the term would fall to %d", r.pos.Term)
	case r.pos.Term == g.term && g.vote != 0 && r.vote != g.vote:
		return g.refuse("a second vote, for %d, in term %d", r.vote, r.pos.Term)
	}
	g.term, g.vote = r.pos.Term, r.vote
	return g.commitTo(r.commit)
}

func (g *staged) commitTo(i ids.Index) error {
	if i > g.last {
		return g.refuse("commit index %d lies beyond the log", i)
	}
	g.commit = max(g.commit, i)
	return nil
}

// truncate implements Write.Truncate. Only applied entries are truncated (Invariant: I10), so they are committed.
func (g *staged) truncate(p Position) error {
	if p.Index <= g.before.Index {
		return nil
	}
	if p.Index > g.last {
		return g.refuse("truncation at %d lies beyond the log", p.Index)
	}
	if term := g.termAt(p.Index); term != 0 && term != p.Term {
		return g.refuse("truncation at %d names term %d, the entry has %d", p.Index, p.Term, term)
	}
	g.before = p
	g.commit = max(g.commit, p.Index)
	return nil
}

// recordsOf lists what a Write asks for, in the order in which it takes effect.
func recordsOf(dst []record, w *Write) []record {
	add := func(r record) { r.group = uint64(w.Group); dst = append(dst, r) }
	if w.Create != nil {
		add(record{kind: recordCreate, pos: w.Create.Position, data: w.Create.Meta})
	}
	if w.Reset != nil {
		add(record{kind: recordReset, pos: *w.Reset})
	}
	for _, e := range w.Entries {
		add(entryRecord(recordEntry, e))
	}
	if hs := w.HardState; hs != nil {
		add(record{kind: recordHardState, pos: Position{Term: ids.Term(hs.GetTerm())}, vote: hs.GetVote(),
			commit: ids.Index(hs.GetCommit())})
	}
	if w.Commit != 0 {
		add(record{kind: recordCommit, commit: w.Commit})
	}
	if w.Truncate != nil {
		add(record{kind: recordTruncate, pos: *w.Truncate})
	}
	if w.Meta != nil {
		add(record{kind: recordMeta, data: w.Meta})
	}
	if w.Destroy {
		add(record{kind: recordDestroy})
	}
	return dst
}

func entryRecord(kind recordKind, e *raftpb.Entry) record {
	return record{
		kind: kind, entryType: byte(e.GetType()), data: e.GetData(), entry: e,
		pos: Position{Index: ids.Index(e.GetIndex()), Term: ids.Term(e.GetTerm())},
	}
}
