package table

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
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
	BadRecord       ProblemKind = "bad record"       // a value is invalid or too long to index; it is quarantined
	UniqueViolation ProblemKind = "unique violation" // another record has the same values; this one is quarantined
	WrongKey        ProblemKind = "wrong key"        // a record is not at its key; it is moved, or else quarantined
)

// Problem is an inconsistency in a table.
type Problem struct {
	Kind  ProblemKind
	Index string // the index concerned, if any
	Key   []byte // of the entry if it is stale or orphaned, and otherwise of the record
	Err   error  // the details, if there are any
	// Quarantined is set if Repair has moved the record out of the table.
	Quarantined bool
}

func (p Problem) String() string {
	s := fmt.Sprintf("%s at %s", p.Kind, formatKey(p.Key))
	if p.Index != "" {
		s += fmt.Sprintf(" in the index %q", p.Index)
	}
	if p.Err != nil {
		s += ": " + p.Err.Error()
	}
	return s
}

// Check compares the records with the indexes, and calls report for each problem. It reads many small snapshots, so the
// table can be large and in use, and each problem existed in its snapshot. It writes nothing.
func (t *Table[T]) Check(ctx context.Context, run Runner, report func(Problem)) error {
	return t.survey(ctx, run, func(_ pass[T], found []Problem) error {
		for _, p := range found {
			report(p)
		}
		return nil
	})
}

// Repair is like Check, but confirms and corrects each problem in a transaction. It never discards a record: one that
// cannot stay in the table is moved to the quarantine, which Quarantined reads.
func (t *Table[T]) Repair(ctx context.Context, run Runner, report func(Problem)) error {
	return t.survey(ctx, run, func(examine pass[T], suspected []Problem) error {
		for len(suspected) > 0 {
			var c *checker[T]
			var next []byte
			err := run.step(ctx, func(tx txn.Tx, limit int) (err error) {
				c = &checker[T]{Table: t, repair: tx}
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
type pass[T any] func(c *checker[T], r txn.Reader, start []byte, limit int) ([]byte, error)

// surveyBatch is how many records or entries are examined in one snapshot. Records of the maximum size take 128 MiB.
const surveyBatch = 256

// survey examines the whole table in snapshots, which do not conflict with writers, and passes on the problems of each.
func (t *Table[T]) survey(ctx context.Context, run Runner, handle func(pass[T], []Problem) error) error {
	c := &checker[T]{Table: t, unindexed: make(map[valuesHash][]byte), repeated: make(map[valuesHash]bool)}
	for _, examine := range []pass[T]{(*checker[T]).entries, (*checker[T]).records} {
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
type checker[T any] struct {
	*Table[T]
	repair txn.Tx    // nil in a survey
	found  []Problem // in the current snapshot or transaction

	// The other fields are hints about unique indexes that a survey carries between snapshots. They are verified on use.
	unindexed map[valuesHash][]byte // missing entries
	repeated  map[valuesHash]bool   // values with several valid entries
	previous  valuesHash            // of the last valid entry
}

// entries looks for stale and orphaned entries.
func (c *checker[T]) entries(tx txn.Reader, start []byte, limit int) ([]byte, error) {
	d, indexes, err := c.loadForWriting(tx)
	if err != nil {
		return nil, err
	}
	if len(start) == 0 {
		start = tuple.MustPack(1)
	}
	entries, err := collect(tx, c.indexKeyspace(), txn.Span{Start: start, Limit: limit})
	if err != nil {
		return nil, err
	}
	indexOf := func(entry []byte) liveIndex {
		if i := slices.IndexFunc(indexes, func(x liveIndex) bool { return bytes.HasPrefix(entry, x.prefix()) }); i >= 0 {
			return indexes[i]
		}
		return liveIndex{}
	}
	records, err := c.follow(tx, entries, indexOf)
	if err != nil {
		return nil, err
	}
	for i, e := range entries {
		p := Problem{Kind: OrphanedEntry, Key: e.Key}
		if x := indexOf(e.Key); x.index != nil {
			if r, _ := c.decodeAt(records[i].Key, records[i].Value); bytes.Equal(r.entry(x), e.Key) {
				c.noteEntry(x, r)
				continue
			}
			if p.Index = x.Name; records[i].Value != nil {
				p.Kind = StaleEntry
			}
		} else if slices.ContainsFunc(d.Indexes, func(s storedIndex) bool { return bytes.HasPrefix(e.Key, tuple.MustPack(s.ID)) }) {
			continue // the index is being dropped
		}
		if c.found = append(c.found, p); c.repair != nil {
			if err := c.repair.Delete(c.indexKeyspace(), e.Key); err != nil {
				return nil, err
			}
		}
	}
	return nextStart(entries, limit), nil
}

func (c *checker[T]) noteEntry(x liveIndex, r *row[T]) {
	if !x.Unique || c.repair != nil {
		return
	}
	h := r.hashOfValues(x)
	if h == c.previous && len(c.repeated) < maxHints {
		c.repeated[h] = true
	}
	c.previous = h
}

// records looks for bad records, missing entries and unique violations.
func (c *checker[T]) records(tx txn.Reader, start []byte, limit int) ([]byte, error) {
	_, indexes, err := c.loadForWriting(tx)
	if err != nil {
		return nil, err
	}
	if c.repair != nil {
		limit = max(1, limit/max(1, 2*len(indexes))) // an entry and perhaps a rival record for each index
	}
	records, err := collect(tx, c.name, txn.Span{Start: start, Limit: limit})
	if err != nil {
		return nil, err
	}
	sound, err := c.soundRecords(tx, indexes, records)
	if err != nil {
		return nil, err
	}
	for i, record := range records {
		if sound[i] {
			continue
		}
		if err := c.record(tx, indexes, record); err != nil {
			return nil, err
		}
		// A repair can move a large value or change a later record of the batch, so it ends the transaction.
		if c.repair != nil && slices.ContainsFunc(c.found, func(p Problem) bool { return p.Kind != MissingEntry }) {
			return nextStart(records, i+1), nil
		}
	}
	return nextStart(records, limit), nil
}

// soundRecords tells with one batch of reads which records of a survey need no closer look.
func (c *checker[T]) soundRecords(tx txn.Reader, indexes []liveIndex, records []txn.Record) ([]bool, error) {
	sound := make([]bool, len(records))
	if c.repair != nil || len(c.repeated) == maxHints {
		return sound, nil
	}
	var entries []txn.Key
	var owners []int
	for i, record := range records {
		r, err := c.decodeAt(record.Key, record.Value)
		if sound[i] = err == nil && r.checkSize(indexes) == nil; !sound[i] {
			continue
		}
		for _, x := range r.readyIndexes(indexes) {
			entries, owners = append(entries, txn.Key{Keyspace: c.indexKeyspace(), Key: r.entry(x)}), append(owners, i)
			sound[i] = sound[i] && !c.repeated[r.hashOfValues(x)]
		}
	}
	values, err := tx.GetMany(entries...)
	for i, value := range values {
		sound[owners[i]] = sound[owners[i]] && value != nil
	}
	return sound, err
}

// readyIndexes returns the indexes that must have an entry for the row. An index that is building may lack entries, and
// is no reason to evict a record. AddIndex reports its problems.
func (r *row[T]) readyIndexes(indexes []liveIndex) []liveIndex {
	return slices.DeleteFunc(slices.Clone(indexes), func(x liveIndex) bool { return x.state != Ready || r.entry(x) == nil })
}

func (c *checker[T]) record(tx txn.Reader, indexes []liveIndex, record txn.Record) error {
	r, err := c.decode(record.Value)
	if err != nil {
		return c.evict(Problem{Kind: BadRecord, Key: record.Key, Err: err}, record.Value)
	}
	if !bytes.Equal(r.key, record.Key) {
		return c.relocate(indexes, r, record.Key)
	}
	ready := r.readyIndexes(indexes)
	p, err := c.violation(tx, ready, r)
	if err != nil {
		return err
	}
	if p == nil {
		return c.checkEntries(tx, ready, r)
	}
	if err := c.evict(*p, r.json); err != nil || c.repair == nil {
		return err
	}
	return c.moveEntries(c.repair, indexes, r, nil)
}

// violation returns the reason why a row cannot be in all the indexes, or nil if it can.
func (c *checker[T]) violation(tx txn.Reader, indexes []liveIndex, r *row[T]) (*Problem, error) {
	if err := r.checkSize(indexes); err != nil {
		return &Problem{Kind: BadRecord, Key: r.key, Err: err}, nil
	}
	for _, x := range indexes {
		if err := c.checkDuplicates(tx, x, r); errors.As(err, new(*DuplicateError)) {
			return &Problem{Kind: UniqueViolation, Index: x.Name, Key: r.key, Err: err}, nil
		} else if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// checkDuplicates is checkUnique, but also knows earlier records whose entries are missing.
func (c *checker[T]) checkDuplicates(tx txn.Reader, x liveIndex, r *row[T]) error {
	if err := c.checkUnique(tx, x, r); err != nil {
		return err
	}
	if rival := c.unindexed[r.hashOfValues(x)]; rival != nil && !bytes.Equal(rival, r.entry(x)) {
		return c.checkRival(tx, x, r, rival)
	}
	return nil
}

func (r *row[T]) hashOfValues(x liveIndex) valuesHash {
	return sha256.Sum256(bytes.TrimSuffix(r.entry(x), r.key))
}

func (c *checker[T]) checkEntries(tx txn.Reader, indexes []liveIndex, r *row[T]) error {
	for _, x := range indexes {
		entry := r.entry(x)
		_, found, err := tx.Get(c.indexKeyspace(), entry)
		if err != nil {
			return err
		}
		if found {
			continue
		}
		c.found = append(c.found, Problem{Kind: MissingEntry, Index: x.Name, Key: r.key})
		if c.repair != nil {
			if err := c.putEntry(c.repair, entry); err != nil {
				return err
			}
		} else if h := r.hashOfValues(x); x.Unique && c.unindexed[h] == nil && len(c.unindexed) < maxHints {
			c.unindexed[h] = entry
		}
	}
	return nil
}

// relocate handles a record that is stored at the wrong key.
func (c *checker[T]) relocate(indexes []liveIndex, r *row[T], at []byte) error {
	// Such a record is probably of another kind, and moving it to the zero value would lose its only identifier.
	if i := slices.IndexFunc(c.key, func(f field) bool { return !hasField(r.json, f.name) }); i >= 0 {
		return c.evict(Problem{Kind: BadRecord, Key: at, Err: fmt.Errorf("it lacks the key field %q", c.key[i].name)}, r.json)
	}
	p := Problem{Kind: WrongKey, Key: at, Err: fmt.Errorf("its primary key is %s", formatKey(r.key))}
	tx := c.repair
	if tx == nil {
		c.found = append(c.found, p)
		return nil
	}
	if err := r.checkSize(indexes); err != nil {
		p.Err = err
		return c.evict(p, r.json)
	}
	_, taken, err := tx.Get(c.name, r.key)
	if err != nil {
		return err
	}
	if taken {
		p.Err = fmt.Errorf("%w, which another record has", p.Err)
		return c.evict(p, r.json)
	}
	if err := c.replace(tx, indexes, nil, r); errors.As(err, new(*DuplicateError)) {
		p.Err = err
		return c.evict(p, r.json)
	} else if err != nil {
		return err
	}
	c.found = append(c.found, p)
	return tx.Delete(c.name, at)
}

// evict reports a record that cannot stay in the table and, in a repair, moves it to the quarantine.
func (c *checker[T]) evict(p Problem, value []byte) error {
	p.Quarantined = c.repair != nil
	if c.found = append(c.found, p); c.repair == nil {
		return nil
	}
	return c.quarantine(c.repair, txn.Record{Key: p.Key, Value: value})
}
