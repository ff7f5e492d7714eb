package raftstore

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/locks"
	"github.com/locuskv/locus/raftstore/internal/retention"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
	"github.com/locuskv/locus/raftstore/internal/tail"
)

const (
	// maxPageBytes is the size at which a page ends. Changes that a filter drops count too, so it also bounds the work.
	maxPageBytes = 1 << 20
	// changeOverhead is about what a change takes on the wire besides its key and its values.
	changeOverhead = 32
)

// page collects all changes of span above the request's from, up to to. If there are too many, it narrows span or lowers to.
type page struct {
	q       *feedRequest
	store   *Store
	span    keys.Span
	to      hlc.Timestamp
	changes []*locuspb.Change
	spare   []locuspb.Change // allocated together
	bytes   int
	most    int // bytes
	// held are the locks that have to end before a page of changes can go further, or before another page can be made.
	held []*locks.Lock
}

func newPage(q *feedRequest) *page {
	p := &page{q: q, store: q.r.store, span: q.span, most: maxPageBytes}
	if n := q.op.MaxBytes; n > 0 && n < maxPageBytes {
		p.most = int(n)
	}
	return p
}

func (p *page) full() bool { return p.bytes >= p.most }

// read fills the page, from the range's newest entries if they reach back far enough.
func (p *page) read(feed *rangeFeed) error {
	q := p.q
	st := q.r.snapshot()
	if err := q.servable(&st); err != nil {
		return q.withRoutes(err)
	}
	if feed != nil && q.op.Kind == locuspb.ChangesRequest_CHANGES {
		if entries, _, ok := feed.Read(q.from, 0); ok { // also those above the page, which may end locks
			p.end(&st)
			if len(entries) == 0 || q.Match == nil && !q.op.Previous && !q.op.Expiries {
				return p.addEntries(entries)
			}
			if before := entries[0].Seq - 1; p.store.holds.AcquireOld(before) { // the values before are in the engine
				defer p.store.holds.Release(before)
				return p.addEntries(entries)
			}
		}
	}
	v, err := p.acquireVersions()
	if err != nil {
		return q.withRoutes(err)
	}
	defer v.view.release()
	switch {
	case q.op.Kind == locuspb.ChangesRequest_EXISTING:
		return p.addExisting(v.view)
	case v.view.seq < v.upTo:
		return p.addVersions(v)
	}
	return nil
}

// end sets where a page of changes ends in a state of its range. A transaction that has locked a key of the span commits above the
// timestamp of its lock, and its changes come later. So the page ends there (rule T13). If that is at the end which the request
// asks for, nothing is missing.
func (p *page) end(s *replicaState) {
	p.to, p.held = s.applied.TS, nil
	if upTo := hlc.Timestamp(p.q.op.UpTo); upTo != 0 {
		p.to = min(p.to, upTo)
	}
	for _, l := range s.locks.ExclusiveIn(p.span) {
		if l.Granted <= p.to && (l.Granted < hlc.Timestamp(p.q.op.UpTo) || p.q.op.UpTo == 0) {
			p.to, p.held = l.Granted, []*locks.Lock{l}
		}
	}
	p.to = max(p.to, p.q.from)
}

func (q *feedRequest) servable(s *replicaState) error {
	if err := q.r.servable(s, q.req.BoundsEpoch); err != nil {
		return err
	}
	if !s.desc.Span.ContainsSpan(q.span) {
		return &api.EpochMismatchError{Range: q.r.id}
	}
	return nil
}

// withRoutes adds the routes to an error that needs them. REQUIRES: the caller holds no lock.
func (q *feedRequest) withRoutes(err error) error {
	if moved, ok := err.(*api.EpochMismatchError); ok {
		moved.Routes = q.r.store.routesOf(q.r.snapshot().desc)
	}
	return err
}

// add adds a change that the entry with a sequence has made, unless the filter drops it. The filter applies to the state: a
// record that does not match any more is a delete (rule W8).
func (p *page) add(key []byte, v engine.Value, deleted bool, seq ids.Seq) (added *locuspb.Change, err error) {
	q := p.q
	p.bytes += len(key) + len(v.Data) + changeOverhead
	if q.Match != nil && !deleted {
		matches, err := q.Match(key, v.Data)
		if err != nil {
			return nil, err
		}
		deleted = !matches
	}
	var previous []byte
	if seq != 0 && (q.op.Previous || q.Match != nil && deleted) {
		if previous, err = p.before(key, seq, v.Timestamp); err != nil {
			return nil, err
		}
	}
	if q.Match != nil && deleted && previous == nil {
		return nil, nil
	}
	c := p.next()
	c.Key, c.Deleted, c.Timestamp = key, deleted, uint64(v.Timestamp)
	if !deleted {
		c.Value, c.Expires = v.Data, uint64(v.Expires)
	}
	if q.op.Previous {
		c.Previous = previous
	}
	return c, nil
}

// next appends an empty change to the page.
func (p *page) next() *locuspb.Change {
	if len(p.spare) == 0 {
		p.spare = make([]locuspb.Change, min(len(p.changes)+1, 256))
	}
	c := &p.spare[0]
	p.spare, p.changes = p.spare[1:], append(p.changes, c)
	return c
}

// before returns the value that an entry has replaced; nil if there was none, or if the filter does not select it.
func (p *page) before(key []byte, seq ids.Seq, at hlc.Timestamp) ([]byte, error) {
	stored, _, found, err := p.store.engine.Get(storefmt.DataKey(key), seq-1)
	if err != nil || !found {
		return nil, p.damaged(err)
	}
	v, err := engine.ParseValue(stored)
	if err != nil || v.Expired(at) {
		return nil, p.damaged(err)
	}
	p.bytes += len(v.Data)
	if p.q.Match != nil {
		if matches, err := p.q.Match(key, v.Data); err != nil || !matches {
			return nil, err
		}
	}
	return v.Data, nil
}

// damaged stops the store after an error of the engine, and returns the error.
func (p *page) damaged(err error) error {
	if err != nil {
		p.store.fatal(err)
	}
	return err
}

// tailChange is a change in one of the range's newest entries.
type tailChange struct {
	*entry.DataWrite
	ts hlc.Timestamp
	in *tail.Entry
}

// addEntries adds the changes of entries. The page ends between two timestamps, unless the first has too many changes.
func (p *page) addEntries(entries []tail.Entry) (err error) {
	var changes []tailChange
	for i := range entries {
		e := &entries[i]
		if e.Sweep != nil && !p.q.op.Expiries {
			continue // rule C10
		}
		for j := range e.Data {
			if w, ts := &e.Data[j], e.Timestamp(&e.Data[j]); p.q.from < ts && ts <= p.to && p.span.Contains(w.Key) {
				changes = append(changes, tailChange{w, ts, e})
			}
		}
	}
	slices.SortFunc(changes, func(a, b tailChange) int {
		if a.ts != b.ts {
			return cmp.Compare(a.ts, b.ts)
		}
		return bytes.Compare(a.Key, b.Key)
	})
	var causes causeIndex
	kept := 0 // the changes below the timestamp of the present one
	for i, w := range changes {
		if i == 0 || w.ts != changes[i-1].ts {
			kept = len(p.changes)
		}
		switch {
		case p.full() && w.ts == changes[0].ts:
			p.span.End, p.to = w.Key, w.ts
			return nil
		case p.full():
			p.changes, p.to = p.changes[:kept], w.ts-1
			return nil
		case p.q.op.Causes && (i == 0 || w.in != changes[i-1].in):
			if causes, err = decodeCauses(causesIn(w.in.Batch)); err != nil {
				return p.damaged(err)
			}
		}
		if w.in.Sweep != nil {
			if err := p.addExpiry(w.Key, w.ts, w.in.Seq); err != nil {
				return err
			}
			continue
		}
		c, err := p.add(w.Key, engine.Value{Timestamp: w.ts, Expires: w.Expires, Data: w.Value}, w.Delete, w.in.Seq)
		if err != nil {
			return err
		}
		causes.explain(c)
	}
	return nil
}

// versions says where the engine has the changes of a request: in the versions above the view, up to upTo.
type versions struct {
	view *readView // as of the request's from
	upTo ids.Seq
	// late: the range has had locks since the view, so a version may have a timestamp below that of its entry.
	late    bool
	history *retention.History
	undone  []retention.Interval
	// entries remembers what was read of the entries that have made the versions.
	entries map[ids.Seq]entryFacts
}

// acquireVersions fixes bounds, sequences and the page's timestamp in one critical section (rules W1 and W3). The caller must
// release the view. REQUIRES: the range has applied the timestamps of the request.
func (p *page) acquireVersions() (*versions, error) {
	q, r, holds := p.q, p.q.r, p.store.holds
	var failure error
	defer func() { _ = p.damaged(failure) }() // after the unlock: stopping the store takes locks that come before r.mu
	r.mu.RLock()
	defer r.mu.RUnlock()
	s := &r.mu.state
	if err := q.servable(s); err != nil {
		return nil, err
	}
	v := &versions{view: r.newView(s), upTo: s.visible, history: r.history, undone: holds.Undone()}
	if p.to = cmp.Or(q.from, s.applied.TS); q.op.Kind == locuspb.ChangesRequest_CHANGES {
		p.end(s)
	} else if q.op.Kind == locuspb.ChangesRequest_BEGIN {
		// These transactions may yet commit below the beginning. Then they must do so before the watcher is told (rule W2).
		for _, l := range s.locks.ExclusiveIn(p.span) {
			if l.Granted < p.to {
				p.held = append(p.held, l)
			}
		}
	}
	if q.from == 0 || q.from == s.applied.TS {
		v.view.seq = holds.Acquire(s.visible)
		return v, nil
	}
	oldest := holds.AcquireOldest()
	defer holds.Release(oldest)
	states := retention.States{Engine: r.store.engine, Records: storefmt.AppliedRecords{}, Undone: v.undone}
	span := p.span
	if q.op.Kind == locuspb.ChangesRequest_BEGIN {
		span = keys.KeySpan(span.Start) // a watcher that resumes names the timestamp of its first piece
	}
	after, ok, err := r.history.SpanAt(states, span, q.from, oldest, s.visible)
	v.view.seq, v.view.at, v.late = after, q.from, after < s.locksSince
	if q.op.Kind != locuspb.ChangesRequest_CHANGES {
		v.upTo = after
	} else if ok && p.to < s.applied.TS && !v.late {
		v.upTo, ok, err = r.history.SpanAt(states, p.span, p.to, oldest, s.visible)
	}
	if err != nil {
		failure = err
		return nil, err
	}
	if !ok || !holds.AcquireOld(after) {
		return nil, r.tooOld(q.from)
	}
	return v, nil
}

// addExisting adds the records of a view, unless it has to wait for locks (rule T12).
func (p *page) addExisting(v *readView) (err error) {
	if err = p.addRecords(storefmt.DataSpan(p.span), v.seq); err == nil {
		p.held, err = v.complete(p.span)
	}
	if err != nil || len(p.held) == 0 && len(v.late) == 0 {
		return err
	}
	if p.changes, p.bytes = nil, 0; len(p.held) > 0 {
		return nil
	}
	for span, piece := range v.pieces(storefmt.DataSpan(p.span), false) {
		if !p.span.Contains(span.Start[1:]) { // the page has ended
			break
		}
		if err := p.addRecords(span, piece.seq); err != nil {
			return err
		}
	}
	return nil
}

// addRecords adds the records that a span of engine keys has at a sequence.
func (p *page) addRecords(span keys.Span, seq ids.Seq) error {
	it := p.store.engine.NewIterator(engine.IterOptions{Span: span, Seq: seq})
	defer it.Close()
	for ; it.Valid(); it.Next() {
		key := bytes.Clone(it.Key()[1:])
		if p.full() {
			p.span.End = key
			break
		}
		v, err := engine.ParseValue(bytes.Clone(it.Value()))
		if err != nil {
			return p.damaged(err)
		}
		if v.Expired(p.to) {
			p.bytes += changeOverhead
		} else if _, err := p.add(key, v, false, 0); err != nil {
			return err
		}
	}
	return p.damaged(it.Err())
}

// keyVersions are the versions of one key, newest first.
type keyVersions struct {
	key   []byte
	list  []engine.Record // without keys; without values once these would not fit into a page
	bytes int
}

// addVersions adds the changes of key after key from the engine, and then sorts them by timestamp.
func (p *page) addVersions(v *versions) error {
	var k keyVersions
	var failed error
	more, most := true, p.most/changeOverhead+3 // so many versions of one key fill a page, whatever their size
	err := p.store.engine.Versions(storefmt.DataSpan(p.span), v.view.seq, v.upTo, func(r engine.Record) bool {
		// Recovery has taken such a version back, and a later one repeats it (rule W3).
		if slices.ContainsFunc(v.undone, func(u retention.Interval) bool { return u.Contains(r.Version) }) {
			return true
		}
		if !bytes.Equal(r.Key[1:], k.key) {
			if more, failed = p.addKey(&k, v); !more {
				return false
			}
			k = keyVersions{key: bytes.Clone(r.Key[1:]), list: k.list[:0]}
		}
		kept := engine.Record{Version: r.Version, Deleted: r.Deleted}
		if k.bytes < p.most && !r.Deleted {
			kept.Value, k.bytes = bytes.Clone(r.Value), k.bytes+len(r.Value)
		}
		if len(k.list) == 2*most {
			k.list = slices.Delete(k.list, 0, most)
		}
		k.list = append(k.list, kept)
		return true
	})
	if err != nil {
		return p.damaged(err)
	}
	if more {
		_, failed = p.addKey(&k, v)
	}
	slices.SortFunc(p.changes, func(a, b *locuspb.Change) int {
		if a.Timestamp != b.Timestamp {
			return cmp.Compare(a.Timestamp, b.Timestamp)
		}
		return bytes.Compare(a.Key, b.Key)
	})
	return failed
}

// addKey adds the changes of one key, and reports whether the page goes on. If they don't fit, the page ends before the key.
// If they are the first, the page has the oldest of them and nothing else (rule W7).
func (p *page) addKey(k *keyVersions, v *versions) (more bool, err error) {
	first, kept := p.bytes == 0, len(p.changes)
	var last hlc.Timestamp
	for _, r := range slices.Backward(k.list) {
		value, facts, err := p.version(k.key, r, v)
		switch {
		case err != nil:
			return false, p.damaged(err)
		case value.Timestamp <= p.q.from: // a transaction's, which an earlier page has had
			continue
		case value.Timestamp > p.to:
			return true, nil
		case p.full() && first:
			p.span.End, p.to = keys.Next(k.key), last
			return false, nil
		case p.full():
			p.span.End, p.changes = k.key, p.changes[:kept]
			return false, nil
		case facts.swept:
			if err := p.addExpiry(k.key, value.Timestamp, r.Version); err != nil {
				return false, err
			}
			last = value.Timestamp
			continue
		}
		c, err := p.add(k.key, value, r.Deleted, r.Version)
		if err != nil {
			return false, err
		}
		facts.causes.explain(c)
		last = value.Timestamp
	}
	return true, nil
}

// entryFacts is what a version does not say of the entry that has made it.
type entryFacts struct {
	ts     hlc.Timestamp
	causes causeIndex
	swept  bool // its deletes are those of expired records
}

// version returns the value of a version. A tombstone has no header: its timestamp is that of the applied state with the same
// sequence (rule W4), unless a transaction has written it.
func (p *page) version(key []byte, r engine.Record, v *versions) (value engine.Value, facts entryFacts, err error) {
	if r.Deleted || p.q.op.Causes {
		if facts, err = p.entryAt(r.Version, v); err != nil {
			return value, facts, err
		}
	}
	if r.Deleted {
		if v.late {
			value.Timestamp, err = p.store.deletedAt(key, r.Version)
		}
		value.Timestamp = cmp.Or(value.Timestamp, facts.ts)
		return value, facts, err
	}
	if r.Value == nil {
		if r.Value, _, _, err = p.store.engine.Get(storefmt.DataKey(key), r.Version); err != nil {
			return value, facts, err
		}
	}
	value, err = engine.ParseValue(r.Value)
	return value, facts, err
}

func (p *page) entryAt(seq ids.Seq, v *versions) (facts entryFacts, err error) {
	facts, known := v.entries[seq]
	if known {
		return facts, nil
	}
	source := v.history.Source(seq)
	state, version, _, err := p.store.engine.Get(storefmt.LocalKey(source, storefmt.SuffixApplied), seq)
	if err == nil && version != seq {
		err = fmt.Errorf("raftstore: range %s has data of sequence %d, which no entry of range %s has written", p.q.r.id, seq, source)
	}
	if err == nil {
		var applied storefmt.AppliedState
		applied, err = storefmt.DecodeApplied(state)
		facts.ts, facts.swept = applied.TS, applied.Swept
	}
	if err == nil && p.q.op.Causes {
		facts.causes, err = p.store.causesAt(source, seq)
	}
	if v.entries == nil {
		v.entries = make(map[ids.Seq]entryFacts)
	}
	v.entries[seq] = facts
	return facts, err
}
