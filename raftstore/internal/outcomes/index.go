package outcomes

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"sync/atomic"

	"github.com/locuskv/locus/internal/base/invariant"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

const (
	// maxBundleBytes bounds the body of a bundle well below the engine's limit for a value.
	maxBundleBytes = 256 << 10
	// maxWindowOutcomes bounds the bundled outcomes of a window, which the sequencer may have to read for one command.
	maxWindowOutcomes = 1 << 17

	// outcomeBytes and windowBytes are what an outcome and a window take in the maps of an Index.
	outcomeBytes = 20
	windowBytes  = 256
)

// Budget bounds the memory of all indexes of a store. It is safe for concurrent use.
type Budget struct {
	// Limit is the number of bytes from which no bundles are written. Bundles that other leaseholders have written must
	// still be read. Above twice the limit, an index that reads a window therefore forgets all its others.
	Limit int64
	used  atomic.Int64
}

// Used returns the number of bytes that the indexes have.
func (b *Budget) Used() int64 { return b.used.Load() }

// Reader reads a key record as the current evaluation sees it. It returns nil if there is none.
type Reader func(kind keyrecord.Kind, key, id []byte) (*keyrecord.Record, error)

// Index finds the outcomes in a range's bundles, and forms the bundles of the next entry. It belongs to the sequencer,
// and is not safe for concurrent use.
//
// Rule B10: A bundled outcome is found wherever its own record would be.
// A bundle is a key record at the first key of its commands, and is written by their entry. So it commits with them, is
// in the overlay while they are, and follows the key through splits, merges, snapshots and restarts (rule B8). It is
// due after all its deadlines (rule B9). All copies of a command have the same key and deadline, and so the same
// window. A search looks at the entry under evaluation, at the window's bundles and at the outcome's own record. It
// does so at every cluster version, because an earlier leaseholder may have known of a later version.
//
// A window's bundles are numbered without gaps, so reading from 0 up to the first missing number finds them all. Only a
// delete makes a gap. By then all keys of the window are refused, or the key's outcomes are dropped with its span.
//
// The index has a window completely or not at all, and reads a window that it lacks. So forgetting is always safe. What
// it has stays true while only this sequencer's own proposals change the bundles. The sequencer therefore clears it
// when it gives up its proposals or its lease, and when the range's bounds change, and reports each delete of a bundle.
//
// Without it: a key moves to another range, which adds a bundle, and returns by a merge. The old index lacks that
// bundle, so a retry runs again, and the next bundle overwrites it. Or the index counts a bundle whose proposal was
// dropped, and the next leaseholder stops reading at the gap.
//
// Also enforced in raftstore/eval_outcomes.go (findOutcome), eval_sequencer.go (begin), eval_leadership.go (giveUp) and
// eval_keyrecords.go (dropRecord).
//
// Tests: TestB10…, here and in raftstore; the simulation (crowds.go).
type Index struct {
	budget  *Budget
	windows map[window]*bundles // only those that have a bundle

	// added has the outcomes of the entry under evaluation, each as a record of its own. order has its keys in the
	// order of their first outcomes, so that the entry does not depend on the order of a map.
	added map[window][]*keyrecord.Record
	order []window
}

// bundles describes the bundles of one window.
type bundles struct {
	count uint32
	// numberOf has the number of each outcome's bundle, by the fingerprint of its ID. No two of them have the same one.
	numberOf map[uint32]uint32
	charged  int64 // to the budget
}

func fingerprint(id []byte) uint32 { return crc32.ChecksumIEEE(id) }

// NewIndex returns an empty index.
func NewIndex(budget *Budget) *Index { return &Index{budget: budget} }

// Find returns the body of an outcome that is in a bundle, or that was added since the last Flush. It returns nil if
// there is none, and the caller then has to look for the outcome's own record.
func (x *Index) Find(read Reader, key []byte, untilMs int64, id []byte) (found []byte, _ error) {
	w := windowOf(key, untilMs)
	for _, own := range x.added[w] {
		if bytes.Equal(own.ID, id) {
			return own.Body, nil
		}
	}

	stored, err := x.load(read, w)
	if err != nil {
		return nil, err
	}
	n, listed := stored.numberOf[fingerprint(id)]
	if !listed {
		return nil, nil
	}

	bundle, err := read(keyrecord.Outcome, key, w.bundleID(n))
	if err != nil {
		return nil, err
	}
	if bundle == nil {
		invariant.Fail("bundle %d of key %q is in the index, but does not exist (B10)", n, key)
	}
	err = eachOutcome(bundle, func(other, body []byte) {
		if bytes.Equal(other, id) { // otherwise only the fingerprints are equal
			found = body
		}
	})
	return found, err
}

// Add takes the record of a new outcome, which Flush returns as it is or as a part of a bundle.
//
// REQUIRES: the deadline is positive, and the cluster's version has bundles.
func (x *Index) Add(own *keyrecord.Record, untilMs int64) {
	if x.added == nil {
		x.added = make(map[window][]*keyrecord.Record)
	}
	w := windowOf(own.Key, untilMs)
	if x.added[w] == nil {
		x.order = append(x.order, w)
	}
	x.added[w] = append(x.added[w], own)
}

// Flush returns the records that store the added outcomes. The caller must write them all with the entry at ts.
func (x *Index) Flush(read Reader, ts hlc.Timestamp) (records []*keyrecord.Record, _ error) {
	for _, w := range x.order {
		added := x.added[w]
		if len(added) == 1 || x.budget.Used() >= x.budget.Limit { // a bundle of one would only cost memory
			records = append(records, added...)
			continue
		}

		stored, err := x.load(read, w)
		if err != nil {
			return nil, err
		}
		var body []byte
		for _, own := range added {
			if len(body)+len(own.Body) <= maxBundleBytes && stored.list(own.ID) {
				body = appendOutcome(body, own)
			} else {
				records = append(records, own)
			}
		}
		if body == nil {
			continue
		}

		records = append(records, &keyrecord.Record{
			Kind: keyrecord.Outcome, Key: added[0].Key, ID: w.bundleID(stored.count),
			Due: w.end(), Revision: uint64(ts), Body: body,
		})
		stored.count++
		x.keep(w, stored)
	}
	x.added, x.order = nil, nil
	return records, nil
}

// Deleted must be called for each key record that an entry deletes. It is also what frees a window's memory.
func (x *Index) Deleted(r *keyrecord.Record) {
	if IsBundle(r) {
		x.forget(window{string(r.Key), int64(binary.BigEndian.Uint64(r.ID))})
	}
}

// Clear forgets all stored bundles.
func (x *Index) Clear() {
	for w := range x.windows {
		x.forget(w)
	}
}

// load returns the bundles of a window, which it reads unless the index has them.
func (x *Index) load(read Reader, w window) (*bundles, error) {
	if stored := x.windows[w]; stored != nil {
		return stored, nil
	}

	stored := &bundles{}
	for ; ; stored.count++ {
		bundle, err := read(keyrecord.Outcome, []byte(w.key), w.bundleID(stored.count))
		if err != nil {
			return nil, err
		}
		if bundle == nil {
			break
		}
		if err := eachOutcome(bundle, func(id, _ []byte) { stored.list(id) }); err != nil {
			return nil, err
		}
	}

	if stored.count > 0 {
		if x.budget.Used() > 2*x.budget.Limit {
			x.Clear()
		}
		x.keep(w, stored)
	}
	return stored, nil
}

// list notes that an outcome is in the bundle with the number b.count. It returns false if the window is full, or has
// another outcome with the same fingerprint.
func (b *bundles) list(id []byte) bool {
	f := fingerprint(id)
	if _, taken := b.numberOf[f]; taken || len(b.numberOf) == maxWindowOutcomes {
		return false
	}
	if b.numberOf == nil {
		b.numberOf = make(map[uint32]uint32)
	}
	b.numberOf[f] = b.count
	return true
}

// keep puts a window into the index, or charges the budget for its growth.
func (x *Index) keep(w window, stored *bundles) {
	if x.windows == nil {
		x.windows = make(map[window]*bundles)
	}
	x.windows[w] = stored

	size := int64(windowBytes + len(w.key) + outcomeBytes*len(stored.numberOf))
	x.budget.used.Add(size - stored.charged)
	stored.charged = size
}

func (x *Index) forget(w window) {
	if stored := x.windows[w]; stored != nil {
		x.budget.used.Add(-stored.charged)
		delete(x.windows, w)
	}
}
