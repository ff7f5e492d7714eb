package sweep

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

const (
	// keyOverhead is the memory of a listed key besides its bytes: a slot in each of two half-full trees.
	keyOverhead = 112
	// A few unlisted records that have expired wait for one second per waitBytes of their range, at most longestWait.
	// That keeps the scans for them near the cost of the daily comparison of replicas.
	waitBytes   = 1 << 10
	longestWait = 24 * time.Hour
)

// Budget counts the memory of the indexes of a store. While it is above their limit, each index that has more than an
// equal share drops the keys that expire last.
type Budget struct {
	bytes   atomic.Int64
	indexes atomic.Int64 // that are not empty
}

// Index lists the keys of a range that expire next. It is safe for concurrent use.
//
// Invariant: each stored record with an expiry, proposed writes included, is listed with that expiry, or expires at or
// after unlisted. A listed key may have no such record any more, so the caller checks before it deletes.
type Index struct {
	budget *Budget
	limit  int64

	mu       sync.Mutex
	byKey    ordered.Map[string, hlc.Timestamp]
	byTime   *ordered.Set[listed]
	bytes    int64
	unlisted hlc.Timestamp
	quarter  hlc.Timestamp // see entry.Expiries
	written  uint64        // see entry.Expiries
	scan     *scan         // nil: none is under way
	closed   bool
}

type listed struct {
	expires hlc.Timestamp
	key     string
}

func earlier(a, b listed) bool {
	return a.expires < b.expires || a.expires == b.expires && a.key < b.key
}

// NewIndex returns an empty index for a range with the given state. limit bounds the bytes of all indexes of the budget.
// The caller must close it.
func NewIndex(state entry.Expiries, b *Budget, limit int64) *Index {
	return &Index{
		budget: b, limit: limit, byTime: ordered.NewSet(earlier),
		unlisted: state.First, quarter: state.Quarter, written: state.Written,
	}
}

// Close returns the index's memory to the budget.
func (x *Index) Close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.count(-x.bytes)
	ordered.AsMap(&x.byKey).Clear()
	ordered.AsSet(x.byTime).Clear()
	x.closed, x.scan = true, nil
}

// Wrote accounts for the writes of an entry. It must be called for every entry, in order.
func (x *Index) Wrote(writes []entry.DataWrite) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := range writes {
		if w := &writes[i]; w.Expires != 0 && !w.Delete {
			x.written += uint64(len(w.Key) + len(w.Value))
			x.set(string(w.Key), w.Expires)
		} else if x.bytes > 0 {
			x.remove(string(w.Key))
		}
	}
}

// Set corrects the expiry of a key; 0: it has no record that expires.
func (x *Index) Set(key []byte, expires hlc.Timestamp) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.set(string(key), expires)
}

// Narrow forgets the keys that a split has moved out of the range, which keeps the beginning of its span.
func (x *Index) Narrow(span keys.Span) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for {
		key, _, ok := ordered.AsMap(&x.byKey).Max()
		if !ok || span.Contains([]byte(key)) {
			return
		}
		x.remove(key)
	}
}

// Expired returns up to most listed keys that have expired at now, oldest first, except those that are locked.
func (x *Index) Expired(now hlc.Timestamp, most int, locked func(key []byte) bool) (found [][]byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	ordered.AsSet(x.byTime).Scan(func(l listed) bool {
		if key := []byte(l.key); l.expires <= now && !locked(key) {
			found = append(found, key)
		}
		return l.expires <= now && len(found) < most
	})
	return found
}

// State returns what the range has to remember for the next leaseholder.
func (x *Index) State() entry.Expiries {
	x.mu.Lock()
	defer x.mu.Unlock()
	return entry.Expiries{First: min(x.unlisted, x.firstListed()), Quarter: x.quarter, Written: x.written}
}

// Due says what there is to do in a range.
type Due struct {
	// Listed is when the first listed key expires, and Scan when a scan is due; hlc.Max: never. Scan is 0 if the range
	// was never scanned.
	Listed, Scan hlc.Timestamp
}

// Due returns what there is to do in a range of the given size. It also gives up memory that other indexes need, so it
// should be called regularly.
func (x *Index) Due(rangeBytes uint64) Due {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.trim()
	d := Due{Listed: x.firstListed(), Scan: x.unlisted}
	if x.unlisted != 0 && x.written < rangeBytes/4 {
		wait := time.Duration(min(rangeBytes/waitBytes, uint64(longestWait/time.Second))) * time.Second
		d.Scan = max(x.unlisted, min(x.quarter, x.unlisted.Add(wait)))
	}
	return d
}

// Hurry makes a scan due as soon as an unlisted record may have expired.
func (x *Index) Hurry() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.quarter = 0
}

func (x *Index) firstListed() hlc.Timestamp {
	if l, ok := ordered.AsSet(x.byTime).Min(); ok {
		return l.expires
	}
	return hlc.Max
}

func (x *Index) set(key string, expires hlc.Timestamp) {
	x.remove(key)
	if expires == 0 || x.closed {
		return
	}
	ordered.AsMap(&x.byKey).Set(key, expires)
	ordered.AsSet(x.byTime).Set(listed{expires, key})
	x.count(int64(len(key)) + keyOverhead)
	x.trim()
}

func (x *Index) remove(key string) {
	if expires, ok := ordered.AsMap(&x.byKey).Delete(key); ok {
		ordered.AsSet(x.byTime).Delete(listed{expires, key})
		x.count(-int64(len(key)) - keyOverhead)
	}
}

// trim drops the keys that expire last while the index has more than its share of an exhausted budget.
func (x *Index) trim() {
	for x.bytes > 0 && x.budget.bytes.Load() > x.limit && x.bytes*x.budget.indexes.Load() > x.limit {
		l, _ := ordered.AsSet(x.byTime).Max()
		x.remove(l.key)
		x.unlisted = min(x.unlisted, l.expires)
		if x.scan != nil {
			x.scan.unlisted = min(x.scan.unlisted, l.expires)
		}
	}
}

func (x *Index) count(bytes int64) {
	if x.bytes == 0 {
		x.budget.indexes.Add(1)
	}
	if x.bytes += bytes; x.bytes == 0 {
		x.budget.indexes.Add(-1)
	}
	x.budget.bytes.Add(bytes)
}
