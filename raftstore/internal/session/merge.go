package session

import (
	"bytes"
	"maps"
	"slices"

	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Absorb adds the sessions of another range's table, and returns the writes that make them durable. base is that of the
// entry. It changes nothing and returns false if the tables are too full.
//
// Rule M7: The commit carries the right range's sessions.
// The left range's leaseholder adds the right range's results to its own table, and the commit contains the resulting
// session writes. The want and the freeze delete expired sessions. The left range cancels if the two tables together
// still use more than half of the limit. That bounds the writes of a merge, and leaves room for new commands.
//
// Without it: the retry of a command that the right range has applied would run again in the left range.
//
// Tests: TestM7SessionsAreUnited, TestM7FullSessionTablesMergeOnceTheyExpire.
func (t *Table) Absorb(other *Table, base uint64) (writes []entry.LocalWrite, ok bool) {
	if t.Used()+other.Used() > t.limits.Bytes/2 {
		return nil, false
	}
	t.now = max(t.now, other.now)
	for _, id := range slices.SortedFunc(maps.Keys(other.sessions), func(a, b ID) int { return bytes.Compare(a[:], b[:]) }) {
		from, into := other.sessions[id], t.get(id)
		d := Delta{TS: from.lastFirstAttempt, Floor: from.floor}
		for _, n := range slices.Sorted(maps.Keys(from.results)) {
			if _, both := into.results[n]; !both { // a split copies results to both sides
				d.Add(from.results[n])
			}
		}
		writes = append(writes, t.Record(id, base, &d)...)
	}
	return writes, true
}
