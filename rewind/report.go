package rewind

import (
	"bytes"
	"slices"
	"sync"
	"time"
)

// Report says what a rewind does with the selected records. Each key is counted once.
type Report struct {
	PutBack  Tally // existed then, and are absent now
	Reverted Tally // have another value or expiry time now
	Deleted  Tally // did not exist then, or would have expired by now

	Kept      Tally // differ, and are left alone because of Options.OnlyMissing
	Overtaken Tally // are left alone because another client wrote them during the rewind
	Expired   Tally // are not put back because they have expired since
	Locks     Tally // are left alone because they belong to locks

	// Refused counts the records that differ and cannot be rewound. Problems has up to 1,000 reasons. One that applies to a
	// whole table or queue is listed with its first key only.
	Refused  int64
	Problems []Problem

	Unchanged int64
}

// Tally is a number of records, and up to five of their keys.
type Tally struct {
	Records  int64
	Examples [][]byte
}

// Problem says why a record is refused. Err may wrap an error of package table, such as a *table.DuplicateError.
type Problem struct {
	Key []byte
	Err error
}

const maxExamples, maxProblems = 5, 1000

// add keeps the lowest keys as examples, so that they do not depend on the order of concurrent writes.
func (t *Tally) add(key []byte) {
	t.Records++
	if i, _ := slices.BinarySearchFunc(t.Examples, key, bytes.Compare); i < maxExamples {
		t.Examples = slices.Insert(t.Examples, i, bytes.Clone(key))[:min(len(t.Examples)+1, maxExamples)]
	}
}

// ledger is the state that the goroutines of a run share.
type ledger struct {
	mu      sync.Mutex
	report  Report
	notedAt time.Time
}

// count adds the outcome of a change to the report.
func (l *ledger) count(c *change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &l.report
	switch {
	case c.refusal != nil:
		r.Refused++
		if len(r.Problems) < maxProblems && !slices.ContainsFunc(r.Problems, func(p Problem) bool { return p.Err == c.refusal }) {
			r.Problems = append(r.Problems, Problem{c.key, c.refusal})
		}
	case c.overtaken:
		r.Overtaken.add(c.key)
	case c.seen == 0:
		r.PutBack.add(c.key)
	case c.value == nil:
		r.Deleted.add(c.key)
	default:
		r.Reverted.add(c.key)
	}
}

// mayNote allows one note a minute.
func (l *ledger) mayNote() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.notedAt) < time.Minute {
		return false
	}
	l.notedAt = time.Now()
	return true
}
