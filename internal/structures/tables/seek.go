package tables

import (
	"bytes"

	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// Between the parts of a local area lie the keys of other tables and of indexes. A seek past them can cost a round trip,
// so a scan reads through short runs of such keys.
const (
	// longRun is the number of other keys in a row after which a scan seeks.
	longRun = 32
	// shortRun takes its place where each key counts against a limit.
	shortRun = 8
	// hastySeeks is how often a scan then seeks at the first other key, because partitions tend to be alike.
	hastySeeks = 16
)

// patienceOf returns after how many other keys in a row a query seeks.
func patienceOf(r txn.Reader) int {
	if _, limited := r.(txn.Tx); limited {
		return shortRun
	}
	return longRun
}

// scan passes the keys that it reads to last, until that returns true or s.Limit keys have been read. If more is set,
// rest has yet to be read. After patience keys in a row that are in one partition but not in the area, it seeks past
// the others. Its cost in a partition therefore does not depend on the size of other tables.
//
// Invariant: a seek skips only keys that cannot be in the area. A transaction thus conflicts with every new key of the
// area, and a subscription sees it, even if the key begins a new partition.
func (a area) scan(
	r txn.Reader, s txn.Span, patience int, last func(txn.Record) bool,
) (rest txn.Span, more bool, err error) {
	left := s.Limit
	ask := s.Limit
	hasty := 0 // the seeks that are left before the scan is patient again
	for {
		var key, partition []byte
		var read, run int
		var stopped, seeks bool
		part := s
		part.Limit = min(ask, left)
		err := scanUntil(r, a.keyspace, part, func(record txn.Record) bool {
			key = record.Key
			read++
			if a.local && !a.contains(key) {
				if first, _, _ := tuple.Cut(key, 1); !bytes.Equal(first, partition) {
					partition, run = first, 0
				}
				run++
				seeks = hasty > 0 || run == patience
			} else {
				run = 0
			}
			stopped = last(record)
			return stopped || seeks
		})

		interrupted := stopped || seeks || read == part.Limit
		if err != nil || !interrupted {
			return s, false, err
		}
		s = a.beyond(s, key)
		left -= read
		if stopped || left == 0 {
			return s, true, nil
		}

		// A node reads all the records that a scan asks for, so the next scan asks for few more than this one has used.
		ask = 2*read + shortRun
		if hasty > 0 {
			hasty--
		} else if seeks {
			hasty = hastySeeks
		}
	}
}
