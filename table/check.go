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

// Check compares the records with the indexes, and calls report for each problem. It uses many small transactions, so the
// table can be large and in use, and each problem existed when its transaction committed. It writes nothing.
func (t *Table[T]) Check(ctx context.Context, run Runner, report func(Problem)) error {
	return (&checker[T]{Table: t}).run(ctx, run, report)
}

// Repair is like Check, but corrects each problem in the transaction that finds it. It never discards a record: one that
// cannot stay in the table is moved to the quarantine, which Quarantined reads.
func (t *Table[T]) Repair(ctx context.Context, run Runner, report func(Problem)) error {
	return (&checker[T]{Table: t, repair: true}).run(ctx, run, report)
}

// maxUnindexed bounds checker.unindexed. Beyond it, duplicates that both lack their entries are reported only as missing.
const maxUnindexed = 10_000

// checker is one run of Check or Repair.
type checker[T any] struct {
	*Table[T]
	repair bool
	found  []Problem // by the current attempt of the current transaction
	// unindexed has missing entries of unique indexes by a hash of their values. They are hints, and are verified on use.
	unindexed map[[sha256.Size]byte][]byte
}

func (c *checker[T]) run(ctx context.Context, run Runner, report func(Problem)) error {
	c.unindexed = make(map[[sha256.Size]byte][]byte)
	// Each step checks records or entries from a key on, and returns where to continue, or nil at the end.
	for _, step := range []func(tx txn.Tx, start []byte, limit int) ([]byte, error){c.entries, c.records} {
		for start := []byte{}; start != nil; {
			var next []byte
			err := run.step(ctx, func(tx txn.Tx, limit int) (err error) {
				c.found = nil
				next, err = step(tx, start, limit)
				return err
			})
			if err != nil {
				return err
			}
			for _, p := range c.found {
				report(p)
			}
			start = next
		}
	}
	return nil
}

// entries looks for stale and orphaned entries.
func (c *checker[T]) entries(tx txn.Tx, start []byte, limit int) ([]byte, error) {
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
				continue
			}
			if p.Index = x.Name; records[i].Value != nil {
				p.Kind = StaleEntry
			}
		} else if slices.ContainsFunc(d.Indexes, func(s storedIndex) bool { return bytes.HasPrefix(e.Key, tuple.MustPack(s.ID)) }) {
			continue // the index is being dropped
		}
		if c.found = append(c.found, p); c.repair {
			if err := tx.Delete(c.indexKeyspace(), e.Key); err != nil {
				return nil, err
			}
		}
	}
	return nextStart(entries, limit), nil
}

// records looks for bad records, missing entries and unique violations.
func (c *checker[T]) records(tx txn.Tx, start []byte, limit int) ([]byte, error) {
	_, indexes, err := c.loadForWriting(tx)
	if err != nil {
		return nil, err
	}
	limit = max(1, limit/max(1, 2*len(indexes))) // an entry and perhaps a rival record for each index
	records, err := collect(tx, c.name, txn.Span{Start: start, Limit: limit})
	if err != nil {
		return nil, err
	}
	for i, record := range records {
		if err := c.record(tx, indexes, record); err != nil {
			return nil, err
		}
		// A repair can move a large value or change a later record of the batch, so it ends the transaction.
		if c.repair && slices.ContainsFunc(c.found, func(p Problem) bool { return p.Kind != MissingEntry }) {
			return nextStart(records, i+1), nil
		}
	}
	return nextStart(records, limit), nil
}

func (c *checker[T]) record(tx txn.Tx, indexes []liveIndex, record txn.Record) error {
	r, err := c.decode(record.Value)
	if err != nil {
		return c.evict(tx, Problem{Kind: BadRecord, Key: record.Key, Err: err}, record.Value)
	}
	if !bytes.Equal(r.key, record.Key) {
		return c.relocate(tx, indexes, r, record.Key)
	}
	// An index that is building may lack entries, and is no reason to evict a record. AddIndex reports its problems.
	ready := slices.DeleteFunc(slices.Clone(indexes), func(x liveIndex) bool { return x.state != Ready || r.entry(x) == nil })
	p, err := c.violation(tx, ready, r)
	if err != nil {
		return err
	}
	if p == nil {
		return c.checkEntries(tx, ready, r)
	}
	if err := c.evict(tx, *p, r.json); err != nil || !c.repair {
		return err
	}
	return c.moveEntries(tx, indexes, r, nil)
}

// violation returns the reason why a row cannot be in all the indexes, or nil if it can.
func (c *checker[T]) violation(tx txn.Tx, indexes []liveIndex, r *row[T]) (*Problem, error) {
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
func (c *checker[T]) checkDuplicates(tx txn.Tx, x liveIndex, r *row[T]) error {
	if err := c.checkUnique(tx, x, r); err != nil {
		return err
	}
	if rival := c.unindexed[r.hashOfValues(x)]; rival != nil && !bytes.Equal(rival, r.entry(x)) {
		return c.checkRival(tx, x, r, rival)
	}
	return nil
}

func (r *row[T]) hashOfValues(x liveIndex) [sha256.Size]byte {
	return sha256.Sum256(bytes.TrimSuffix(r.entry(x), r.key))
}

func (c *checker[T]) checkEntries(tx txn.Tx, indexes []liveIndex, r *row[T]) error {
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
		if c.repair {
			if err := c.putEntry(tx, entry); err != nil {
				return err
			}
		} else if h := r.hashOfValues(x); x.Unique && c.unindexed[h] == nil && len(c.unindexed) < maxUnindexed {
			c.unindexed[h] = entry
		}
	}
	return nil
}

// relocate handles a record that is stored at the wrong key.
func (c *checker[T]) relocate(tx txn.Tx, indexes []liveIndex, r *row[T], at []byte) error {
	p := Problem{Kind: WrongKey, Key: at, Err: fmt.Errorf("its primary key is %s", formatKey(r.key))}
	if !c.repair {
		c.found = append(c.found, p)
		return nil
	}
	if err := r.checkSize(indexes); err != nil {
		p.Err = err
		return c.evict(tx, p, r.json)
	}
	_, taken, err := tx.Get(c.name, r.key)
	if err != nil {
		return err
	}
	if taken {
		p.Err = fmt.Errorf("%w, which another record has", p.Err)
		return c.evict(tx, p, r.json)
	}
	if err := c.replace(tx, indexes, nil, r); errors.As(err, new(*DuplicateError)) {
		p.Err = err
		return c.evict(tx, p, r.json)
	} else if err != nil {
		return err
	}
	c.found = append(c.found, p)
	return tx.Delete(c.name, at)
}

// evict reports a record that cannot stay in the table and, in a repair, moves it to the quarantine.
func (c *checker[T]) evict(tx txn.Tx, p Problem, value []byte) error {
	p.Quarantined = c.repair
	if c.found = append(c.found, p); !c.repair {
		return nil
	}
	return c.quarantine(tx, txn.Record{Key: p.Key, Value: value})
}
