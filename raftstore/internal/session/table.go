package session

import (
	"bytes"
	"cmp"
	"container/heap"
	"maps"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Window is the time from a command's first_attempt to the last moment at which it may be evaluated (rule B2). A client
// that allows a command less time sends a first_attempt in the past.
const Window = time.Hour

const (
	// Overhead is the size that a session counts in addition to its results. It exceeds the key and the header of its
	// record.
	Overhead = 64
	// resultOverhead is the size that a result counts in addition to its bytes: number and place of up to 13 bytes, a
	// timestamp, a kind and a length.
	resultOverhead = 24
	// recordOverhead is the minimum that a table counts for each of its records, whatever their contents. So even a
	// table that exceeds its limit by an eighth has at most limit/Overhead records, which bounds the writes of a split
	// and of a dropped session (rule A6, raftstore.Options).
	recordOverhead = Overhead + Overhead/8
	// reuseBytes is how much a session writes to the same keys, about 300,000 results of puts. The engine keeps all versions
	// of a key in one table, so without a limit a busy session would make a table of any size.
	reuseBytes = 4 << 20
)

// session has one client's commands on one range.
type session struct {
	id    ID
	floor uint64
	// lastFirstAttempt is the highest first_attempt of the session's commands. The last of them expires Window later.
	lastFirstAttempt hlc.Timestamp
	results          map[uint64]Result
	// records refers to the session's records on disk, in the order of their slots.
	records []recordRef
	// New records take the lowest free slot from firstSlot on. written counts their bytes since firstSlot was set.
	firstSlot uint64
	written   int
	part      *part
	index     int // in part.byEnd
	pool      *pool
}

// part has the sessions for commands of one kind: those with little time left, or long ones (longCommand). A session that
// had a long command stays with the long ones.
type part struct {
	byEnd   endHeap // the session that ends first is on top
	bytes   int
	records int
}

// size returns how many bytes of the table's limit the sessions use.
func (p part) size() int { return max(p.bytes, p.records*recordOverhead) }

// top returns the session that ends first; nil if there is none.
func (p part) top() *session {
	if len(p.byEnd) == 0 {
		return nil
	}
	return p.byEnd[0]
}

// pool has what the sessions of one client for commands of one kind amount to.
type pool struct {
	sessions int
	bytes    int // what they count in the table
}

type recordRef struct {
	slot    uint64 // the last part of the record's key
	highest uint64 // the highest number among its results
}

// Table has a range's sessions, including those that are only in the overlay. It is accessed by the leaseholder's
// sequencer only, which loads it when the replica becomes the leaseholder.
type Table struct {
	sessions    map[ID]*session
	short, long part
	pools       map[poolID]*pool
	now         hlc.Timestamp // of the last command, or of the load

	// seen records who has had a session since the table was loaded: the first client, and whether there were others.
	seen struct {
		any, others bool
		first       ClientID
	}

	limits Limits
}

// Limits are what a table depends on besides its records.
type Limits struct {
	Bytes     int           // the size that the table may have (rule B3)
	MaxOffset time.Duration // the largest difference between the clocks of two nodes
}

func newTable(l Limits) *Table {
	return &Table{sessions: make(map[ID]*session), pools: make(map[poolID]*pool), limits: l}
}

// endHeap orders sessions by their end, and equal ones by id, so that equal tables drop sessions in the same order.
type endHeap []*session

func (h endHeap) Len() int { return len(h) }
func (h endHeap) Less(i, j int) bool {
	if c := cmp.Compare(h[i].lastFirstAttempt, h[j].lastFirstAttempt); c != 0 {
		return c < 0
	}
	return bytes.Compare(h[i].id[:], h[j].id[:]) < 0
}
func (h endHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}
func (h *endHeap) Push(x any) {
	s := x.(*session)
	s.index = len(*h)
	*h = append(*h, s)
}
func (h *endHeap) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return s
}

// Load reads a range's table as of seq. span has the engine keys of its records.
func Load(e engine.Engine, span keys.Span, seq ids.Seq, now hlc.Timestamp, l Limits) (*Table, error) {
	t := newTable(l)
	t.now = now
	it := e.NewIterator(engine.IterOptions{Span: span, Seq: seq})
	defer it.Close()
	for ; it.Valid(); it.Next() {
		sid, slot, err := parseKey(it.Key())
		if err != nil {
			return nil, err
		}
		delta, err := decodeDelta(it.Value())
		if err != nil {
			return nil, err
		}
		s := t.get(sid)
		s.records = append(s.records, recordRef{slot: slot, highest: t.add(s, &delta)})
		s.firstSlot = s.records[0].slot
	}
	return t, it.Err()
}

// Used returns how many bytes of the table's limit are in use.
func (t *Table) Used() int {
	return part{bytes: t.short.bytes + t.long.bytes, records: t.short.records + t.long.records}.size()
}

// Full returns how full the table is, from 0 to a little over 1: all of it, or its half for long commands if that is
// fuller.
func (t *Table) Full() float64 {
	limit := float64(max(t.limits.Bytes, 2))
	return max(float64(t.Used())/limit, float64(t.long.size())/(limit/2))
}

// Crowded reports whether the table is more than half full.
func (t *Table) Crowded() bool { return t.Used() > t.limits.Bytes/2 }

// NearlyCrowded reports whether operators are told that the table is crowded: it is about half full or more.
func (t *Table) NearlyCrowded() bool { return t.Used() > t.crowdedBytes() }

// crowdedBytes is the usage above which operators are told that the table is crowded. It is slightly less than half of
// the limit, at which commands with a long time left are refused.
func (t *Table) crowdedBytes() int { return t.limits.Bytes/2 - t.limits.Bytes/16 }

// CrowdedUntil returns the timestamp at which the table is no longer NearlyCrowded because sessions have ended, if no
// further command comes; 0 if it is not NearlyCrowded. It takes some milliseconds for a full table.
func (t *Table) CrowdedUntil() hlc.Timestamp {
	if !t.NearlyCrowded() {
		return 0
	}
	left := part{bytes: t.short.bytes + t.long.bytes, records: t.short.records + t.long.records}
	var last *session
	for _, last = range slices.SortedFunc(maps.Values(t.sessions), func(a, b *session) int { return cmp.Compare(a.lastFirstAttempt, b.lastFirstAttempt) }) {
		left.bytes -= last.size()
		left.records -= len(last.records)
		if left.size() <= t.crowdedBytes() {
			break
		}
	}
	return last.lastFirstAttempt.Add(Window + t.limits.MaxOffset)
}

// size returns the bytes that a session counts in the table.
func (s *session) size() int {
	n := Overhead
	for _, r := range s.results {
		n += r.Size()
	}
	return n
}

// get returns a session, and creates it if it does not exist.
func (t *Table) get(id ID) *session {
	s := t.sessions[id]
	if s == nil {
		p := t.pools[id.pool()]
		if p == nil {
			p = &pool{}
			t.pools[id.pool()] = p
		}
		p.sessions++
		s = &session{id: id, results: make(map[uint64]Result), pool: p, part: &t.short}
		heap.Push(&t.short.byEnd, s)
		t.sessions[id] = s
		t.count(s, Overhead)
		if c := &t.seen; !c.any {
			c.any, c.first = true, id.Client()
		} else if c.first != id.Client() {
			c.others = true
		}
	}
	return s
}

// count adds to the bytes that a session uses; bytes may be negative.
func (t *Table) count(s *session, bytes int) {
	s.part.bytes += bytes
	s.pool.bytes += bytes
}

// extend records that a session has a command with a later first_attempt than all before.
func (t *Table) extend(s *session, first hlc.Timestamp) {
	s.lastFirstAttempt = first
	if s.part == &t.long || !isLong(first, t.now) {
		heap.Fix(&s.part.byEnd, s.index)
		return
	}
	heap.Remove(&t.short.byEnd, s.index)
	heap.Push(&t.long.byEnd, s)
	s.part = &t.long
	size := s.size()
	t.short.bytes -= size
	t.long.bytes += size
	t.short.records -= len(s.records)
	t.long.records += len(s.records)
}

// add merges a record into a session, and returns the highest number among its results.
func (t *Table) add(s *session, d *Delta) (highest uint64) {
	if d.TS > s.lastFirstAttempt {
		t.extend(s, d.TS)
	}
	for i := range d.Results {
		r := d.Results[i]
		highest = max(highest, r.Number)
		if r.Number < s.floor {
			continue
		}
		s.results[r.Number] = r
		t.count(s, r.Size())
	}
	s.part.records++
	t.raiseFloor(s, d.Floor)
	return highest
}

// raiseFloor removes the results below a new floor.
func (t *Table) raiseFloor(s *session, floor uint64) {
	if floor <= s.floor {
		return
	}
	s.floor = floor
	for n, r := range s.results {
		if n < floor {
			t.count(s, -r.Size())
			delete(s.results, n)
		}
	}
}

// Frees reports whether raising a session's floor would remove results.
func (t *Table) Frees(id ID, floor uint64) bool {
	s := t.sessions[id]
	if s == nil || floor <= s.floor {
		return false
	}
	for n := range s.results {
		if n < floor {
			return true
		}
	}
	return false
}

// Record applies an entry's change to a session and returns the writes that make it durable: the new record, and
// deletions of the records that the floor has passed. base is that of the entry.
//
// A session reuses the keys of its records. Load and Split have to step over each deleted key, but they skip the old
// versions of a key with one seek.
//
// Invariant: a record's slot is at most the base of the entry that wrote it. So the slot base is always free, which
// leaseholders of earlier releases rely on: they write every record there.
func (t *Table) Record(id ID, base uint64, d *Delta) []entry.LocalWrite {
	s := t.get(id)
	// A new session takes new keys, because this entry may also delete the records of an ended session with the same id,
	// and an entry must not write a key twice.
	if len(s.records) == 0 || s.written >= reuseBytes {
		s.firstSlot, s.written = base, 0
	}
	for i := range d.Results {
		if _, ran := s.results[d.Results[i].Number]; ran {
			invariant.Fail("command %d of session %x has run twice (I7)", d.Results[i].Number, id)
		}
	}
	highest := t.add(s, d)
	d.Floor, d.TS = s.floor, s.lastFirstAttempt
	slot := s.freeSlot()
	writes := []entry.LocalWrite{{Suffix: suffix(id, slot), Value: d.encode()}}
	s.written += len(writes[0].Value)
	kept := s.records[:0:0]
	for _, ref := range s.records {
		if ref.highest >= s.floor {
			kept = append(kept, ref)
			continue
		}
		s.part.records--
		if ref.slot != slot {
			writes = append(writes, entry.LocalWrite{Suffix: suffix(id, ref.slot)})
		}
	}
	at, _ := slices.BinarySearchFunc(kept, slot, func(r recordRef, slot uint64) int { return cmp.Compare(r.slot, slot) })
	s.records = slices.Insert(kept, at, recordRef{slot: slot, highest: highest})
	return writes
}

// freeSlot returns the lowest slot from firstSlot on that has no record, or one that the floor has passed.
func (s *session) freeSlot() uint64 {
	slot := s.firstSlot
	for _, ref := range s.records {
		if ref.slot == slot && ref.highest >= s.floor {
			slot++
		}
	}
	return slot
}

// ended reports whether no command of a session can be evaluated any more, neither at now nor by a leaseholder whose
// clock is behind.
//
// Rule B2: A session outlives its commands.
// A session is dropped only when the entry's timestamp exceeds the latest expiry of all its commands by more than the
// maximum clock offset. Each of the session's records repeats that latest expiry. A command is rejected if it has
// expired, or if its expiry is more than an hour plus the clock offset ahead. It follows that a command which is
// neither in the table nor expired has never been applied.
//
// A session is dropped earlier only if its client has closed and no copy of its commands can still arrive. If a copy
// might arrive, the results are dropped and the floor is kept until the session expires.
//
// Without it: suppose that each record stored only its own command's expiry. Command 1 is valid for an hour and command
// 2 for five minutes. The floor passes 1, so its record is deleted. The next leaseholder sees only command 2 and drops
// the session after five minutes, and a delayed copy of command 1 runs again.
//
// Also enforced in raftstore/eval_results.go (pruneSessions) and internal/protocol/clientcore/release.go.
//
// Tests: TestB2ARetryAfterTheWindowIsRefused, TestB2ASessionLastsAsLongAsItsLongestCommand,
// TestB2AReleaseKeepsTheFloorForLateCopies; TestReleaseSaysWhatMayStillArrive in internal/protocol/clientcore;
// TestOnlyCloseReleasesSessions in client; the simulation (visitors.go).
func (t *Table) ended(s *session, now hlc.Timestamp) bool {
	return now > s.lastFirstAttempt.Add(Window+t.limits.MaxOffset)
}

// Expire drops sessions that have ended, in the order of their ends. It stops after most deletions. Because a session
// is always dropped whole, there may be a few more.
func (t *Table) Expire(now hlc.Timestamp, most int) (writes []entry.LocalWrite) {
	for len(writes) < most {
		s := t.first()
		if s == nil || !t.ended(s, now) {
			break
		}
		writes = t.drop(writes, s)
	}
	return writes
}

// first returns the session that ends first; nil if there is none.
func (t *Table) first() *session {
	short, long := t.short.top(), t.long.top()
	if short == nil || long != nil && long.lastFirstAttempt < short.lastFirstAttempt {
		return long
	}
	return short
}

// Drop removes a session from the table, if it is there, and appends the deletions of its records to writes.
func (t *Table) Drop(writes []entry.LocalWrite, id ID) []entry.LocalWrite {
	if s := t.sessions[id]; s != nil {
		return t.drop(writes, s)
	}
	return writes
}

func (t *Table) drop(writes []entry.LocalWrite, s *session) []entry.LocalWrite {
	if s.part.byEnd[s.index] != s {
		invariant.Fail("session %x is not at its place in the order of expiry (B2)", s.id)
	}
	for _, ref := range s.records {
		writes = append(writes, entry.LocalWrite{Suffix: suffix(s.id, ref.slot)})
	}
	t.count(s, -s.size())
	s.pool.sessions--
	if s.pool.sessions == 0 {
		delete(t.pools, s.id.pool())
	}
	s.part.records -= len(s.records)
	heap.Remove(&s.part.byEnd, s.index)
	delete(t.sessions, s.id)
	if s.part.bytes < 0 || s.pool.bytes < 0 {
		invariant.Fail("sessions count %d bytes, and those of one client %d (B3)", s.part.bytes, s.pool.bytes)
	}
	if len(s.part.byEnd) == 0 && s.part.records != 0 {
		invariant.Fail("%d records belong to no session (B3)", s.part.records)
	}
	if n := len(t.short.byEnd) + len(t.long.byEnd); n != len(t.sessions) {
		invariant.Fail("%d of %d sessions will expire (B3)", n, len(t.sessions))
	}
	return writes
}

// Shared reports whether a client other than that of the given session has had a session since the table was loaded.
func (t *Table) Shared(id ID) bool {
	c := &t.seen
	return c.others || c.any && c.first != id.Client()
}

// Len returns the number of sessions.
func (t *Table) Len() int { return len(t.sessions) }

// Lookup returns a session's floor and the number of its results; false if the table does not have the session.
func (t *Table) Lookup(id ID) (floor uint64, results int, ok bool) {
	s := t.sessions[id]
	if s == nil {
		return 0, 0, false
	}
	return s.floor, len(s.results), true
}

// Check decides whether a command may be evaluated at timestamp now. If it returns a result, an earlier attempt of the
// command has ended with that. pending is what earlier commands of the same batch will add to the table. own marks a
// command that comes from the cluster itself, for which the limit is higher.
//
// Rule B1: A command is identified by its session and number.
// Besides its session ID and number, every command carries:
//
//   - The floor: the lowest number for which the client is still waiting.
//   - first_attempt, which encodes the command's expiry (until, in the client's code), the last time at which it may be
//     evaluated. The expiry is one hour after first_attempt.
//
// The client fixes the expiry when it assigns the number, using the cluster's clock: two seconds after the caller's
// deadline, and at most one hour ahead. Retries never extend it.
//
// A range stores the floor and one result for each number from the floor upwards, and rejects lower numbers. If it
// rejects a retry permanently, it stores the rejection as the result, so that a delayed earlier attempt cannot succeed
// afterwards. Retryable errors are not stored.
//
// A read-only call normally bypasses the table. Its retry does not, because the first attempt may have run a version of
// the function that writes.
//
// Without it: a retry extends the expiry. A delayed copy of it arrives after the range has dropped the result, and runs
// again.
//
// Also enforced in raftstore/eval_batch.go (command) and raftstore/eval_results.go (recordResult).
//
// Tests: TestUntilIsFixedWithTheNumber in internal/protocol/clientcore; TestB1NumbersComeInAnyOrder,
// TestB1SessionsSurviveLeaders, TestB1ARefusedRetryRefusesTheFirstAttempt, TestB1RetriesOfReadCallsAreCommands,
// TestB1AWriteIsNotAnsweredWithACallsResult; TestSessionTableMatchesItsRecords in raftstore/internal/session; the
// simulation (visitors.go).
func (t *Table) Check(p *locuspb.Session, now hlc.Timestamp, pending *Pending, own bool) (*Result, error) {
	id, err := parseID(p)
	if err != nil {
		return nil, err
	}
	if s := t.sessions[id]; s != nil {
		if r, ok := s.results[p.Number]; ok {
			return new(r), nil // with &r each new command would allocate a result
		}
		if p.Number < s.floor {
			return nil, api.ErrSessionExpired
		}
	}
	first := hlc.Timestamp(p.FirstAttempt)
	if first > now.Add(t.limits.MaxOffset) {
		return nil, &api.ClockOffsetError{Remote: first, Local: now, Max: t.limits.MaxOffset}
	}
	if now > first.Add(Window) {
		return nil, api.ErrSessionExpired
	}
	t.now = now
	return nil, t.admit(id, p, pending, own)
}
