package feed

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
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
	// ChangeOverhead is about what a change takes on the wire besides its key and its values.
	ChangeOverhead = 32
)

// page collects all changes of span above the request's from, up to to. If there are too many, it narrows span or lowers to.
//
// Rule W3: A page is either complete or rejected.
// The sequence for from (rule C6) is protected from garbage collection while the page is read. Versions that recovery has
// undone are skipped. A replica that was created from a snapshot after from responds with Elsewhere, and the client asks
// the other replicas, including followers.
//
// Without it: after k=1, k=2 and a power loss, recovery restores k=1 and replays k=2. The watcher sees 1, 2, 1, 2.
//
// Tests: TestW3UndoneVersionsAreSkipped, TestW3DroppedHistoryIsRefused, TestW3AYoungReplicaRefersToOthers.
type page struct {
	q       *request
	o       *Options
	span    keys.Span
	to      hlc.Timestamp
	changes []*locuspb.Change
	spare   []locuspb.Change // allocated together
	bytes   int
	most    int // bytes
	// held are the locks that have to end before a page of changes can go further, or before another page can be made.
	held []*locks.Lock
	// cursor is where the next page of key records begins; nil if there is none.
	cursor *locuspb.RecordCursor
}

func newPage(q *request) *page {
	p := &page{q: q, o: &q.feeds.o, span: q.span, most: maxPageBytes}
	if n := q.op.MaxBytes; n > 0 && n < maxPageBytes {
		p.most = int(n)
	}
	return p
}

func (p *page) full() bool { return p.bytes >= p.most }

// read fills the page, from the range's newest entries if they reach back far enough.
func (p *page) read(watched *Watched) error {
	q := p.q
	if q.op.Kind == locuspb.ChangesRequest_RECORDS {
		return p.readKeyRecords()
	}
	if watched != nil && q.op.Kind == locuspb.ChangesRequest_CHANGES {
		var st State
		if err := q.r.WithState(q.span, q.Req.BoundsEpoch, func(s State) error { st = s; return nil }); err != nil {
			return err
		}
		if entries, _, ok := watched.tail.Read(q.from, 0); ok { // also those above the page, which may end locks
			p.end(&st)
			if len(entries) == 0 || q.Match == nil && !q.op.Previous && !q.op.Expiries {
				return p.addEntries(entries)
			}
			if before := entries[0].Seq - 1; p.o.Holds.AcquireOld(before) { // the values before are in the engine
				defer p.o.Holds.Release(before)
				return p.addEntries(entries)
			}
		}
	}
	v, err := p.acquireVersions()
	if err != nil {
		return err
	}
	defer p.o.Holds.Release(v.after)
	switch {
	case q.op.Kind == locuspb.ChangesRequest_EXISTING:
		return p.addExisting(v)
	case v.after < v.upTo:
		return p.addVersions(v)
	}
	return nil
}

// end sets where a page of changes ends in a state of its range. If a lock is at the end which the request asks for,
// nothing is missing.
//
// Rule W1: A page ends at the applied timestamp.
// to is at most the range's applied timestamp, which is read atomically with the visible sequence, or before the tail is
// read. By rule I4, every later entry has a higher timestamp, whichever replica leads.
//
// Without it: if to came from the clock, an entry in flight could have a lower timestamp and would never be delivered.
//
// Tests: TestW1APageEndsAtTheAppliedTimestamp.
//
// Rule T13: A page of changes ends at the oldest lock in its span.
// A transaction that has locked a key of the span commits above the timestamp of its lock, and its changes come later.
// So the page ends at the lowest timestamp of a lock, and sorts changes by their own timestamps. No request stays
// parked on a locked key, and no idle job advances its frontier past a lock (rule Y5).
//
// Without it: a page up to 1002 is delivered, followed by a transaction's write at 1000.
//
// Tests: TestT13FeedsEndAtLocks, TestT13ARestPassesNoLock in raftstore.
func (p *page) end(s *State) {
	p.to, p.held = s.Applied, nil
	if upTo := hlc.Timestamp(p.q.op.UpTo); upTo != 0 {
		p.to = min(p.to, upTo)
	}
	for _, l := range s.Locks.ExclusiveIn(p.span) {
		if l.Granted <= p.to && (l.Granted < hlc.Timestamp(p.q.op.UpTo) || p.q.op.UpTo == 0) {
			p.to, p.held = l.Granted, []*locks.Lock{l}
		}
	}
	p.to = max(p.to, p.q.from)
}

// verify asserts that a page has only changes that it claims to cover, in order, and that the range has applied its end. These
// conditions depend on stored data and on snapshots too, so production does not check them.
func (p *page) verify() {
	_, applied := p.q.r.Role()
	invariant.Check(p.to <= applied, "range %s: a page ends at %s, above the applied %s (W1)", p.q.r.ID(), p.to, applied)
	invariant.Check(!p.span.Empty(), "range %s: a page covers no key (W7)", p.q.r.ID())
	if p.q.op.Kind != locuspb.ChangesRequest_CHANGES {
		return
	}
	least := p.q.op.From + 1
	for _, c := range p.changes {
		invariant.Check(least <= c.Timestamp && c.Timestamp <= uint64(p.to) && p.span.Contains(c.Key),
			"range %s: the page of %v up to %s has a change of %q at %d, below %d or outside (W3)",
			p.q.r.ID(), p.span, p.to, c.Key, c.Timestamp, least)
		least = c.Timestamp
	}
}

// add adds a change that the entry with a sequence has made, unless the filter drops it.
//
// Rule W8: A record that stops matching a filter is delivered as a delete.
// The filter applies to the state, so a watcher can maintain a copy of exactly the records that match. Therefore the
// filter must not change with the declared types of a table (client/watch.go).
//
// Without it: a copy of all open orders keeps the orders that have been closed.
//
// Tests: TestW8FiltersApplyToTheState, TestWatchKeepsItsTypes.
func (p *page) add(key []byte, v engine.Value, deleted bool, seq ids.Seq) (added *locuspb.Change, err error) {
	q := p.q
	p.bytes += len(key) + len(v.Data) + ChangeOverhead
	if q.Match != nil && !deleted {
		matches, err := q.Match(key, v.Data)
		if err != nil {
			return nil, err
		}
		deleted = !matches
	}
	var previous *engine.Value
	if seq != 0 && (q.op.Previous || q.Match != nil && deleted) {
		if previous, err = p.before(key, seq, v.Timestamp); err != nil {
			return nil, err
		}
	}
	if q.Match != nil && deleted && previous == nil {
		return nil, nil
	}
	c := p.next()
	c.Key = key
	c.Deleted = deleted
	c.Timestamp = uint64(v.Timestamp)
	if !deleted {
		c.Value, c.Expires = v.Data, uint64(v.Expires)
	}
	if q.op.Previous && previous != nil {
		c.Previous = previous.Data
		if previous.Expired(v.Timestamp) {
			c.PreviousExpired = uint64(previous.Expires)
		}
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
func (p *page) before(key []byte, seq ids.Seq, at hlc.Timestamp) (*engine.Value, error) {
	stored, _, found, err := p.o.Engine.Get(storefmt.DataKey(key), seq-1)
	if err != nil || !found {
		return nil, p.damaged(err)
	}
	v, err := engine.ParseValue(stored)
	if err != nil || p.hides(v, at) {
		return nil, p.damaged(err)
	}
	p.bytes += len(v.Data)
	if p.q.Match != nil {
		if matches, err := p.q.Match(key, v.Data); err != nil || !matches {
			return nil, err
		}
	}
	return &v, nil
}

// damaged stops the store after an error of the engine, and returns the error.
func (p *page) damaged(err error) error {
	if err != nil {
		p.o.Store.Fatal(err)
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

// versions says where the engine has the changes of a request: in the versions above after, up to upTo.
type versions struct {
	State
	after ids.Seq // as of the request's from
	upTo  ids.Seq
	// late: the range has had locks since after, so a version may have a timestamp below that of its entry.
	late   bool
	undone []retention.Interval
	// entries remembers what was read of the entries that have made the versions.
	entries map[ids.Seq]entryFacts
}

// acquireVersions fixes bounds, sequences and the page's timestamp in one critical section (rules W1 and W3). The caller must
// release the hold of after. REQUIRES: the range has applied the timestamps of the request.
func (p *page) acquireVersions() (*versions, error) {
	v := &versions{}
	var failure error
	err := p.q.r.WithState(p.q.span, p.q.Req.BoundsEpoch, func(s State) error {
		var kept bool
		if kept, failure = p.acquireLocked(v, &s); kept || failure != nil {
			return failure
		}
		return p.q.r.TooOld(p.q.from)
	})
	_ = p.damaged(failure) // after the unlock: stopping the store takes locks that come before the replica's
	return v, err
}

// acquireLocked fills v. It returns false, and takes no hold, if the versions are not kept. REQUIRES: the replica's lock.
func (p *page) acquireLocked(v *versions, s *State) (kept bool, err error) {
	q, holds := p.q, p.o.Holds
	v.State = *s
	v.upTo = s.Visible
	v.undone = holds.Undone()
	p.to = cmp.Or(q.from, s.Applied)
	if q.op.Kind == locuspb.ChangesRequest_CHANGES {
		p.end(s)
	} else if q.op.Kind == locuspb.ChangesRequest_BEGIN {
		// These transactions may yet commit below the beginning. Then they must do so before the watcher is told (rule W2).
		for _, l := range s.Locks.ExclusiveIn(p.span) {
			if l.Granted < p.to {
				p.held = append(p.held, l)
			}
		}
	}
	if q.from == 0 || q.from == s.Applied {
		v.after = holds.Acquire(s.Visible)
		return true, nil
	}
	oldest := holds.AcquireOldest()
	defer holds.Release(oldest)
	states := retention.States{Engine: p.o.Engine, Records: storefmt.AppliedRecords{}, Undone: v.undone}
	span := p.span
	if q.op.Kind == locuspb.ChangesRequest_BEGIN {
		span = keys.KeySpan(span.Start) // a watcher that resumes names the timestamp of its first piece
	}
	after, ok, err := s.History.SpanAt(states, span, q.from, oldest, s.Visible)
	v.after, v.late = after, after < s.LocksSince
	if q.op.Kind != locuspb.ChangesRequest_CHANGES {
		v.upTo = after
	} else if ok && p.to < s.Applied && !v.late {
		v.upTo, ok, err = s.History.SpanAt(states, p.span, p.to, oldest, s.Visible)
	}
	return err == nil && ok && holds.AcquireOld(after), err
}

// addExisting adds the records as of the request's from, unless it has to wait for locks (rule T12).
func (p *page) addExisting(v *versions) error {
	if err := p.addRecords(storefmt.DataSpan(p.span), v.after); err != nil {
		return err
	}
	held, pieces, err := p.q.r.Complete(v.State, p.span, v.after, p.to)
	p.held = held
	if err != nil || len(held) == 0 && pieces == nil {
		return err
	}
	p.changes, p.bytes = nil, 0
	if len(p.held) > 0 {
		return nil
	}
	for span, seq := range pieces {
		if !p.span.Contains(span.Start[1:]) { // the page has ended
			break
		}
		if err := p.addRecords(span, seq); err != nil {
			return err
		}
	}
	return nil
}

// addRecords adds the records that a span of engine keys has at a sequence.
func (p *page) addRecords(span keys.Span, seq ids.Seq) error {
	it := p.o.Engine.NewIterator(engine.IterOptions{Span: span, Seq: seq})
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
		skipped := p.hides(v, p.to)
		if by := hlc.Timestamp(p.q.op.ExpiringBy); by != 0 {
			skipped = !v.Expired(by)
		}
		if skipped {
			p.bytes += ChangeOverhead
		} else if _, err := p.add(key, v, false, 0); err != nil {
			return err
		}
	}
	return p.damaged(it.Err())
}

// keyVersions are versions of one key, newest first.
type keyVersions struct {
	key   []byte
	list  []engine.Record // without keys
	bytes int
	// hot says that the key has more versions than fill a page, so that the list lacks the oldest.
	hot bool
}

// add appends a version and returns true, unless the list already fills a page of most bytes.
func (k *keyVersions) add(r engine.Record, most int) bool {
	if k.hot = k.bytes >= most; !k.hot {
		k.list = append(k.list, engine.Record{Version: r.Version, Deleted: r.Deleted, Value: bytes.Clone(r.Value)})
		k.bytes += len(r.Value) + ChangeOverhead
	}
	return !k.hot
}

// eachVersion is Engine.Versions without the versions that recovery has taken back, which later ones repeat (rule W3).
func (p *page) eachVersion(span keys.Span, after, upTo ids.Seq, v *versions, f func(engine.Record) bool) error {
	return p.o.Engine.Versions(span, after, upTo, func(r engine.Record) bool {
		return slices.ContainsFunc(v.undone, func(u retention.Interval) bool { return u.Contains(r.Version) }) || f(r)
	})
}

// addVersions adds the changes of key after key from the engine, and then sorts them by timestamp.
func (p *page) addVersions(v *versions) (failed error) {
	for rest, more := p.span, true; more && !rest.Empty(); {
		var k keyVersions
		err := p.eachVersion(storefmt.DataSpan(rest), v.after, v.upTo, v, func(r engine.Record) bool {
			if !bytes.Equal(r.Key[1:], k.key) {
				if more, failed = p.addKey(&k, v); !more {
					return false
				}
				k = keyVersions{key: bytes.Clone(r.Key[1:]), list: k.list[:0]}
			}
			return k.add(r, p.most)
		})
		if err != nil {
			return p.damaged(err)
		}
		if more {
			more, failed = p.addKey(&k, v)
		}
		rest.Start, more = keys.Next(k.key), more && k.hot // a hot key has ended the scan
	}
	slices.SortFunc(p.changes, func(a, b *locuspb.Change) int {
		if a.Timestamp != b.Timestamp {
			return cmp.Compare(a.Timestamp, b.Timestamp)
		}
		return bytes.Compare(a.Key, b.Key)
	})
	return failed
}

// oldestFirst yields all versions of a key, until an error. The engine has the newest first, so those of a hot key are read
// in windows of sequences that fit into a page. Otherwise each page would visit all later versions, and catching up would
// take quadratic time.
func (p *page) oldestFirst(of *keyVersions, v *versions) iter.Seq2[engine.Record, error] {
	return func(yield func(engine.Record, error) bool) {
		for after, width := v.after, ids.Seq(1); after < v.upTo; {
			k, upTo := of, v.upTo
			if of.hot {
				window := new(keyVersions)
				k, upTo = window, min(after+width, v.upTo)
				add := func(r engine.Record) bool { return window.add(r, p.most) }
				if err := p.eachVersion(keys.KeySpan(storefmt.DataKey(of.key)), after, upTo, v, add); err != nil {
					yield(engine.Record{}, err)
					return
				}
			}
			if k.hot {
				width = (upTo - after) / 2 // the window has at least two versions
				continue
			}
			for _, r := range slices.Backward(k.list) {
				if !yield(r, nil) {
					return
				}
			}
			after, width = upTo, 2*width
		}
	}
}

// addKey adds the changes of one key, and reports whether the page goes on. If they don't fit, the page ends before the key.
//
// Rule W7: A hot key gets its own pages.
// If the first key has more changes than fit in a page, the page covers only that key. It contains the oldest changes, and
// to is lowered to the last of them. A page from the tail is in the order of timestamps, so addEntries lowers to instead.
//
// Without it: a counter with 60,000 changes per minute blocks the feed.
//
// Tests: TestW7….
func (p *page) addKey(k *keyVersions, v *versions) (more bool, err error) {
	first, kept := p.bytes == 0, len(p.changes)
	var last hlc.Timestamp
	for r, err := range p.oldestFirst(k, v) {
		if err != nil {
			return false, p.damaged(err)
		}
		value, facts, err := p.version(k.key, r, v)
		switch {
		case err != nil:
			return false, p.damaged(err)
		case value.Timestamp <= p.q.from: // a transaction's, which an earlier page has had
			continue
		case value.Timestamp > p.to:
			return true, nil
		case p.full() && first:
			invariant.Check(last > p.q.from, "the page of a hot key makes no progress (W7)")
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

// version returns the value of a version.
//
// Rule W4: A delete has the timestamp of its entry.
// A tombstone stores no timestamp. The feed takes it from the applied state with the same sequence, in the range that
// applied the entry, which may be an ancestor of the current range (retention.History.Source). A transaction's delete has
// its own timestamp, which is stored in the key's record of the kind keyrecord.Exclusive.
//
// Without it: a key is deleted and its range is split. The new range has no applied state at that sequence.
//
// Tests: TestW4ATombstoneFromBeforeSplits.
func (p *page) version(key []byte, r engine.Record, v *versions) (value engine.Value, facts entryFacts, err error) {
	if r.Deleted || p.q.op.Causes {
		if facts, err = p.entryAt(r.Version, v); err != nil {
			return value, facts, err
		}
	}
	if r.Deleted {
		if v.late {
			value.Timestamp, err = p.q.r.DeletedAt(key, r.Version)
		}
		value.Timestamp = cmp.Or(value.Timestamp, facts.ts)
		return value, facts, err
	}
	value, err = engine.ParseValue(r.Value)
	return value, facts, err
}

func (p *page) entryAt(seq ids.Seq, v *versions) (facts entryFacts, err error) {
	facts, known := v.entries[seq]
	if known {
		return facts, nil
	}
	source := v.History.Source(seq)
	state, version, _, err := p.o.Engine.Get(storefmt.LocalKey(source, storefmt.SuffixApplied), seq)
	if err == nil && version != seq {
		err = fmt.Errorf("raftstore: range %s has data of sequence %d, which no entry of range %s has written", p.q.r.ID(), seq, source)
	}
	if err == nil {
		var applied storefmt.AppliedState
		applied, err = storefmt.DecodeApplied(state)
		facts.ts, facts.swept = applied.TS, applied.Swept
	}
	if err == nil && p.q.op.Causes {
		facts.causes, err = causesAt(p.o.Engine, source, seq)
	}
	if v.entries == nil {
		v.entries = make(map[ids.Seq]entryFacts)
	}
	v.entries[seq] = facts
	return facts, err
}
