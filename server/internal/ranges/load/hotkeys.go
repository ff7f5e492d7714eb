package load

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
)

const (
	// topKeyCount is the capacity of a topKeys. It takes about 16 KiB with short keys, and 0.6 MiB with the longest.
	topKeyCount = 128
	// keyMemory is the averaging period of a key's rates.
	keyMemory = 10 * time.Second
	// leastEvents is the decayed count below which a key is not reported. A single event shows for 7 s.
	leastEvents = 0.5
	// leastSamples keeps a key that was sampled once or twice by chance from being reported as busy.
	leastSamples = 2.5
)

// topKeys finds the keys with the most events by the Space-Saving algorithm (Metwally, Agrawal and El Abbadi, 2005),
// with exponential decay. It has every key with more than 1/topKeyCount of the events. The zero value is empty.
type topKeys struct {
	mu      sync.Mutex
	decayed time.Time
	index   map[string]int // into entries
	entries []keyCount
}

type keyCount struct {
	key string
	id  ids.RangeID
	// rank includes the events of the keys that this one has replaced. The other counts are only its own.
	rank                                   float64
	samples, conflicts, waits, waitSeconds float64
}

// add counts one event.
func (t *topKeys) add(now time.Time, key []byte, event keyCount) {
	if len(key) > keys.MaxKeyLen+maxKeyHeader {
		return // the request was invalid
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.decay(now)
	i, ok := t.index[string(key)]
	if !ok {
		i = t.insert(string(key))
	}
	e := &t.entries[i]
	e.id = event.id
	e.rank++
	e.samples += event.samples
	e.conflicts += event.conflicts
	e.waits += event.waits
	e.waitSeconds += event.waitSeconds
}

// maxKeyHeader exceeds what any layout puts before a user's key.
const maxKeyHeader = 32

// insert makes an entry for a key, if necessary in place of the one with the lowest rank.
func (t *topKeys) insert(key string) (at int) {
	if t.index == nil {
		t.index = make(map[string]int)
	}
	if len(t.entries) < topKeyCount {
		at, t.entries = len(t.entries), append(t.entries, keyCount{})
	} else {
		for i := range t.entries {
			if t.entries[i].rank < t.entries[at].rank {
				at = i
			}
		}
		delete(t.index, t.entries[at].key)
	}
	t.entries[at], t.index[key] = keyCount{key: key, rank: t.entries[at].rank}, at
	return at
}

// decay ages all counts, in steps of at least one percent.
func (t *topKeys) decay(now time.Time) {
	elapsed := now.Sub(t.decayed)
	if elapsed < keyMemory/100 {
		return
	}
	t.decayed = now
	f := math.Exp(-elapsed.Seconds() / keyMemory.Seconds())
	for i := range t.entries {
		e := &t.entries[i]
		e.rank = f * e.rank
		e.samples = f * e.samples
		e.conflicts = f * e.conflicts
		e.waits = f * e.waits
		e.waitSeconds = f * e.waitSeconds
	}
}

func (t *topKeys) list(now time.Time) []keyCount {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.decay(now)
	return slices.Clone(t.entries)
}

// Contended counts a conflict or a wait. It implements raftstore.Options.OnContention.
func (l *Tracker) Contended(c raftstore.Contention) {
	event := keyCount{id: c.Range, waits: 1, waitSeconds: c.Waited.Seconds()}
	if c.Conflict {
		event = keyCount{id: c.Range, conflicts: 1}
	}
	l.contended.add(l.now(), c.Key, event)
}

// HotKeys returns the busy and the contended keys of a span on this store, in no order. Each list has only the rates by
// which it is ranked.
func (l *Tracker) HotKeys(store ids.StoreID, span keys.Span) *locuspb.HotKeysResponse {
	rates := func(t *topKeys) (out []*locuspb.HotKey) {
		period := keyMemory.Seconds()
		for _, e := range t.list(l.now()) {
			if key := []byte(e.key); span.Contains(key) && (e.samples >= leastSamples || e.conflicts+e.waits >= leastEvents) {
				out = append(out, &locuspb.HotKey{
					Key: key, RangeId: uint64(e.id), StoreId: uint64(store), Requests: e.samples * float64(l.sampling) / period,
					Conflicts: e.conflicts / period, Waits: e.waits / period, WaitSeconds: e.waitSeconds / period,
				})
			}
		}
		return out
	}
	return &locuspb.HotKeysResponse{Busiest: rates(&l.busiest), Contended: rates(&l.contended)}
}

// RankKeys merges the entries that several stores have for one list, and returns the first limit keys, or all if limit
// is 0. A key is attributed to the store with most of its events. It modifies the list and its entries.
func RankKeys(list []*locuspb.HotKey, limit int) (ranked []*locuspb.HotKey) {
	order := func(a, b *locuspb.HotKey) int {
		return cmp.Or(cmp.Compare(b.Requests, a.Requests), cmp.Compare(b.Conflicts+b.Waits, a.Conflicts+a.Waits), bytes.Compare(a.Key, b.Key))
	}
	slices.SortFunc(list, order)
	sums := make(map[string]*locuspb.HotKey)
	for _, k := range list {
		sum := sums[string(k.Key)]
		if sum == nil {
			sums[string(k.Key)], ranked = k, append(ranked, k)
			continue
		}
		sum.Requests += k.Requests
		sum.Conflicts += k.Conflicts
		sum.Waits += k.Waits
		sum.WaitSeconds += k.WaitSeconds
	}
	slices.SortFunc(ranked, order)
	if limit > 0 && len(ranked) > limit {
		return ranked[:limit]
	}
	return ranked
}
