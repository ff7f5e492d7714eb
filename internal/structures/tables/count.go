package tables

import (
	"cmp"
	"math"

	"github.com/locuskv/locus/txn"
)

// skipBatch is how many keys a count or an offset reads at a time. Keys of the maximum size take 8 MiB.
const skipBatch = 2000

// Count returns the number of records that Scan would yield.
func (t *Table) Count(r txn.Reader, q Query) (int, error) {
	p, err := t.plan(r, q)
	if err != nil {
		return 0, err
	}
	return p.skip(r, cmp.Or(q.Limit, math.MaxInt))
}

// skip removes up to n selected records from the beginning of the plan's span, and returns their number.
//
// Rule T46: A count or an offset passes exactly the records that a scan would yield.
// Only in a protected table does skip count a key without reading its record. Even there, it reads the record if the
// index entry may have outlived it, if the record may have another entry in the span, or if a zero within the bounds
// may stand for a missing value.
//
// Without it: the pages of a list do not add up to its count, and a record is on two of them.
//
// Tests: in internal/suites/tables, TestT46….
func (p *plan) skip(r txn.Reader, n int) (skipped int, _ error) {
	keysMatchRecords := p.by == nil || !p.expiring() && !p.repeats
	counting := *p
	counting.span.KeysOnly = p.Protected && keysMatchRecords

	var last []byte
	err := counting.walk(r, min(n, skipBatch), func(position []byte, row *Row) bool {
		last = position
		if row != nil {
			skipped++
		}
		return skipped < n
	})
	if err != nil || last == nil {
		return 0, err
	}

	p.span = p.area().beyond(p.span, last)
	return skipped, nil
}
