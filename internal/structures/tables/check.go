package tables

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// ProblemKind classifies what Check finds.
type ProblemKind string

// The kinds of problems, and what Repair does about them.
const (
	MissingEntry    ProblemKind = "missing entry"    // a record has no entry; it is added
	StaleEntry      ProblemKind = "stale entry"      // an entry disagrees with its record; it is deleted
	OrphanedEntry   ProblemKind = "orphaned entry"   // an entry has no record or no index; it is deleted
	BadRecord       ProblemKind = "bad record"       // a value is invalid or cannot be indexed; it is quarantined
	UniqueViolation ProblemKind = "unique violation" // another record has the same values; this one is quarantined
	WrongKey        ProblemKind = "wrong key"        // a record is not at its key; it is moved, or else quarantined
)

// Problem is table.Problem, which has the documentation.
type Problem struct {
	Kind        ProblemKind
	Index       string
	Key         []byte
	Err         error
	Quarantined bool
}

func (p Problem) String() string {
	s := fmt.Sprintf("%s at %s", p.Kind, FormatKey(p.Key))
	if p.Index != "" {
		s += fmt.Sprintf(" in the index %q", p.Index)
	}
	if p.Err != nil {
		s += ": " + p.Err.Error()
	}
	return s
}

// MarshalJSON returns the problem as commands and the HTTP API show it.
func (p Problem) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		Kind        ProblemKind `json:"kind"`
		Index       string      `json:"index,omitempty"`
		Key         string      `json:"key"`
		Message     string      `json:"message"`
		Quarantined bool        `json:"quarantined,omitempty"`
	}{p.Kind, p.Index, FormatKey(p.Key), p.String(), p.Quarantined})
}

// Check compares the records with the indexes, and calls report for each problem. It reads many small snapshots, so the
// table can be large and in use, and each problem existed in its snapshot. It writes nothing.
func (t *Table) Check(ctx context.Context, run Runner, report func(Problem)) error {
	return t.survey(ctx, run, func(_ pass, found []Problem) error {
		for _, p := range found {
			report(p)
		}
		return nil
	})
}

// Repair is like Check, but confirms and corrects each problem in a transaction. It never discards a record: one that
// cannot stay in the table is moved to the quarantine, which Quarantined reads.
func (t *Table) Repair(ctx context.Context, run Runner, report func(Problem)) error {
	if err := t.pruneCopies(ctx, run); err != nil {
		return err
	}
	return t.survey(ctx, run, func(examine pass, suspected []Problem) error {
		for len(suspected) > 0 {
			var c *checker
			var next []byte
			err := run.step(ctx, func(tx txn.Tx, limit int) (err error) {
				c = &checker{scope: scope{Table: t}, repair: tx}
				next, err = examine(c, tx, suspected[0].Key, limit)
				return err
			})
			if err != nil {
				return err
			}
			for _, p := range c.found {
				report(p)
			}
			suspected = slices.DeleteFunc(suspected, func(p Problem) bool { return next == nil || bytes.Compare(p.Key, next) < 0 })
		}
		return nil
	})
}

// pass examines up to limit records or entries from a key on, and returns where to continue, or nil at the end.
type pass func(c *checker, r txn.Reader, start []byte, limit int) ([]byte, error)

// surveyBatch is how many records or entries are examined in one snapshot. Records of the maximum size take 128 MiB.
const surveyBatch = 256

// survey examines the whole table in snapshots, which do not conflict with writers, and passes on the problems of each.
func (t *Table) survey(ctx context.Context, run Runner, handle func(pass, []Problem) error) error {
	c := &checker{scope: scope{Table: t}, unindexed: make(map[valuesHash][]byte), repeated: make(map[valuesHash]bool)}
	passes := []pass{entriesIn(t.entries(false)), (*checker).passRecords}
	if t.Partitioned() {
		passes = slices.Insert(passes, 0, entriesIn(t.entries(true)))
	}
	for _, examine := range passes {
		for start := []byte{}; start != nil; c.found = nil {
			err := run.View(ctx, func(r txn.Reader) (err error) {
				start, err = examine(c, r, start, surveyBatch)
				return err
			})
			if err == nil {
				err = handle(examine, c.found)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// maxHints bounds the maps of a checker. If unindexed is full, duplicates that both lack their entries are reported only
// as missing. If repeated is full, the unique values of every record are looked up.
const maxHints = 10_000

// valuesHash identifies an index and the values of its fields.
type valuesHash [sha256.Size]byte

// checker is one survey, or one transaction of Repair.
type checker struct {
	scope            // with the definition of the current snapshot or transaction
	repair txn.Tx    // nil in a survey
	found  []Problem // in the current snapshot or transaction

	// The other fields are hints about unique indexes that a survey carries between snapshots. They are verified on use.
	unindexed map[valuesHash][]byte // missing entries
	repeated  map[valuesHash]bool   // values with several valid entries
	previous  valuesHash            // of the last valid entry
}

// entriesIn returns the pass that looks for stale and orphaned entries in an area.
func entriesIn(a area) pass {
	return func(c *checker, tx txn.Reader, start []byte, limit int) ([]byte, error) {
		return c.passEntries(tx, a, start, limit)
	}
}

func (c *checker) passEntries(tx txn.Reader, a area, start []byte, limit int) (next []byte, err error) {
	if c.scope, err = c.loadForWriting(tx); err != nil {
		return nil, err
	}
	if a.local && c.Colocated {
		a = c.reserved(entryTag, c.member)
	}
	entries, next, err := a.from(tx, start, limit)
	if err != nil {
		return nil, err
	}
	indexOf := func(entry []byte) *index {
		if i := slices.IndexFunc(c.indexes, func(x *index) bool { return x.entries.keyspace == a.keyspace && x.entries.contains(entry) }); i >= 0 {
			return c.indexes[i]
		}
		return nil
	}
	records := make([]txn.Record, len(entries))
	for i, e := range entries {
		if x := indexOf(e.Key); x != nil {
			records[i].Key = c.recordKey(x, e.Key)
		}
	}
	if err := c.fetch(tx, records); err != nil {
		return nil, err
	}
	for i, e := range entries {
		p := Problem{Kind: OrphanedEntry, Key: e.Key}
		if x := indexOf(e.Key); x != nil && x.State == Dropping {
			continue
		} else if x != nil {
			if r := c.rowAt(records[i].Key, records[i].Value); c.belongsAt(r, x, e.Key) {
				c.noteEntry(x, r, e.Key)
				continue
			}
			p.Index = x.Name
			if records[i].Value != nil {
				p.Kind = StaleEntry
			}
		}
		c.found = append(c.found, p)
		if c.repair != nil {
			if err := remove(c.repair, a.keyspace, e.Key); err != nil {
				return nil, err
			}
		}
	}
	return next, nil
}

func (c *checker) noteEntry(x *index, r *Row, entry []byte) {
	if !x.Unique || c.repair != nil {
		return
	}
	h := hashOfValues(x, r, entry)
	if h == c.previous && len(c.repeated) < maxHints {
		c.repeated[h] = true
	}
	c.previous = h
}

// passRecords looks for bad records, missing entries and unique violations.
func (c *checker) passRecords(tx txn.Reader, start []byte, limit int) (next []byte, err error) {
	if c.scope, err = c.loadForWriting(tx); err != nil {
		return nil, err
	}
	if c.repair != nil {
		limit = max(1, limit/max(1, 2*len(c.live))) // an entry and perhaps a rival record for each index
		if slices.ContainsFunc(c.live, func(x *index) bool { return x.ArrayField() >= 0 }) {
			limit = 1
		}
	}
	records, next, err := c.records().from(tx, start, limit)
	if err != nil {
		return nil, err
	}
	sound, err := c.soundRecords(tx, records)
	if err != nil {
		return nil, err
	}
	for i, record := range records {
		if sound[i] {
			continue
		}
		if err := c.record(tx, record); err != nil {
			return nil, err
		}
		// A repair can move a large value or change a later record of the batch, so it ends the transaction.
		if c.repair != nil && slices.ContainsFunc(c.found, func(p Problem) bool { return p.Kind != MissingEntry }) {
			return c.records().beyond(txn.Span{}, record.Key).Start, nil
		}
	}
	return next, nil
}

// soundRecords tells with one batch of reads which records of a survey need no closer look.
func (c *checker) soundRecords(tx txn.Reader, records []txn.Record) ([]bool, error) {
	sound := make([]bool, len(records))
	if c.repair != nil || len(c.repeated) == maxHints {
		return sound, nil
	}
	var entries []txn.Key
	var owners []int
	for i, record := range records {
		r, err := c.decodeAt(record.Key, record.Value)
		if err == nil {
			_, err = c.entriesOf(r, c.live)
		}
		if sound[i] = err == nil; !sound[i] {
			continue
		}
		for x, entry := range c.eachEntry(r, c.readyIndexes()) {
			entries, owners = append(entries, txn.Key{Keyspace: x.entries.keyspace, Key: entry}), append(owners, i)
			sound[i] = sound[i] && !c.repeated[hashOfValues(x, r, entry)]
		}
	}
	values, err := tx.GetMany(entries...)
	for i, value := range values {
		sound[owners[i]] = sound[owners[i]] && value != nil
	}
	return sound, err
}

// readyIndexes returns the indexes that must have all their entries. An index that is building may lack entries, and
// is no reason to evict a record. AddIndex reports its problems.
func (c *checker) readyIndexes() []*index {
	return slices.DeleteFunc(slices.Clone(c.live), func(x *index) bool { return x.State != Ready })
}

// eachEntry yields the entries that a stored row should have in some indexes.
func (t *Table) eachEntry(r *Row, indexes []*index) iter.Seq2[*index, []byte] {
	return func(yield func(*index, []byte) bool) {
		for _, x := range indexes {
			for _, entry := range t.storedEntries(r, x) {
				if !yield(x, entry) {
					return
				}
			}
		}
	}
}

func (c *checker) record(tx txn.Reader, record txn.Record) error {
	r, err := c.decode(record.Value)
	if err != nil {
		return c.evict(Problem{Kind: BadRecord, Key: record.Key, Err: err}, record.Value)
	}
	if !bytes.Equal(c.records().place(r.key), record.Key) {
		return c.relocate(r, record.Key)
	}
	ready := c.readyIndexes()
	p, err := c.violation(tx, ready, r)
	if err != nil {
		return err
	}
	if p == nil {
		return c.checkEntries(tx, ready, r)
	}
	if err := c.evict(*p, r.JSON); err != nil || c.repair == nil {
		return err
	}
	return c.removeEntries(c.repair, r)
}

// violation returns the reason why a row cannot be in all the indexes, or nil if it can.
func (c *checker) violation(tx txn.Reader, indexes []*index, r *Row) (*Problem, error) {
	key := c.records().place(r.key)
	if _, err := c.entriesOf(r, indexes); err != nil {
		return &Problem{Kind: BadRecord, Key: key, Err: err}, nil
	}
	for x, entry := range c.eachEntry(r, indexes) {
		if err := c.checkDuplicates(tx, x, r, entry); errors.As(err, new(*DuplicateError)) {
			return &Problem{Kind: UniqueViolation, Index: x.Name, Key: key, Err: err}, nil
		} else if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// checkDuplicates is checkUnique, but also knows earlier records whose entries are missing.
func (c *checker) checkDuplicates(tx txn.Reader, x *index, r *Row, own []byte) error {
	if err := c.checkUnique(tx, x, r, own); err != nil {
		return err
	}
	if rival := c.unindexed[hashOfValues(x, r, own)]; rival != nil && !bytes.Equal(rival, own) {
		return c.checkRival(tx, x, r, rival)
	}
	return nil
}

func hashOfValues(x *index, r *Row, entry []byte) valuesHash {
	return sha256.Sum256(slices.Concat(tuple.MustPack(x.id), bytes.TrimSuffix(entry, r.key)))
}

func (c *checker) checkEntries(tx txn.Reader, indexes []*index, r *Row) error {
	for x, entry := range c.eachEntry(r, indexes) {
		_, found, err := tx.Get(x.entries.keyspace, entry)
		if err != nil {
			return err
		}
		if found {
			continue
		}
		c.found = append(c.found, Problem{Kind: MissingEntry, Index: x.Name, Key: c.records().place(r.key)})
		if c.repair != nil {
			if err := c.addEntry(c.repair, x, r, entry); err != nil {
				return err
			}
		} else if h := hashOfValues(x, r, entry); x.Unique && c.unindexed[h] == nil && len(c.unindexed) < maxHints {
			c.unindexed[h] = entry
		}
	}
	return nil
}

// relocate handles a record that is stored at the wrong key.
func (c *checker) relocate(r *Row, at []byte) error {
	lacks := func(f Field) bool {
		at, _ := lookup(bytes.TrimSpace(r.JSON), f.Name)
		return at.raw == nil
	}
	// Such a record is probably of another kind, and moving it to the zero value would lose its only identifier.
	if i := slices.IndexFunc(c.spec.Key, lacks); i >= 0 {
		return c.evict(Problem{Kind: BadRecord, Key: at, Err: fmt.Errorf("it lacks the key field %q", c.spec.Key[i].Name)}, r.JSON)
	}
	p := Problem{Kind: WrongKey, Key: at, Err: fmt.Errorf("its primary key is %s", FormatKey(r.key))}
	tx := c.repair
	if tx == nil {
		c.found = append(c.found, p)
		return nil
	}
	if _, err := c.entriesOf(r, c.live); err != nil {
		p.Err = err
		return c.evict(p, r.JSON)
	}
	_, taken, err := tx.Get(c.keyspace, c.records().place(r.key))
	if err != nil {
		return err
	}
	if taken {
		p.Err = fmt.Errorf("%w, which another record has", p.Err)
		return c.evict(p, r.JSON)
	}

	// The record keeps its expiry, or stays permanent.
	var kept txn.Write
	if w, ok := tx.(txn.Writer); ok {
		if kept.Expires, err = w.Expiry(c.keyspace, at); err != nil {
			return err
		}
	}
	if !kept.Expires.IsZero() && !c.expiring() {
		return c.Errorf(ErrInvalid, "the record %q would lose its expiry by a move to its key; delete it, or export "+
			"the keyspace and import it into a table with the ttl %q", at, PerRecord)
	}
	if err := c.replace(tx, nil, r, kept); errors.As(err, new(*DuplicateError)) {
		p.Err = err
		return c.evict(p, r.JSON)
	} else if err != nil {
		return err
	}
	c.found = append(c.found, p)
	return remove(tx, c.keyspace, at)
}

// evict reports a record that cannot stay in the table and, in a repair, moves it to the quarantine.
func (c *checker) evict(p Problem, value []byte) error {
	p.Quarantined = c.repair != nil
	c.found = append(c.found, p)
	if c.repair == nil {
		return nil
	}
	return c.quarantine(c.repair, txn.Record{Key: p.Key, Value: value})
}
