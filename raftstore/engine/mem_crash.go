package engine

import (
	"math"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
)

// Random is the part of math/rand and math/rand/v2 that Crash draws from.
type Random interface{ Uint64() uint64 }

// Crash returns the engine that a store finds after a loss of power: everything up to the last Sync, and an arbitrary
// set of the whole batches that followed. As with Badger the set may be a prefix or have holes, because each memtable's
// log loses its own tail. Batches of a failed Apply may be in it. With a nil rng no unsynced batch survives.
//
// The old engine stays usable and independent of the new one, because the crashed process of a test may still hold it.
// The new one begins without faults and with a discard sequence of 0, like every engine that was just opened.
func (m *Memory) Crash(rng Random) *Memory { return m.crash(rng, false) }

// CrashTorn is Crash for an engine with a write buffer: it may also keep parts of batches.
func (m *Memory) CrashTorn(rng Random) *Memory { return m.crash(rng, true) }

func (m *Memory) crash(rng Random, torn bool) *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := NewMemory(m.limits)
	out.mu.maxSeq = m.mu.synced
	out.mu.synced = m.mu.synced
	ordered.AsSet(m.mu.tree).Scan(func(k memKey) bool {
		out.keep(k, k.versions[:k.upTo(m.mu.synced)])
		return true
	})
	for i, kept := range survivors(len(m.mu.unsynced), rng) {
		b := &m.mu.unsynced[i]
		if kept == 0 || b.Seq <= out.mu.maxSeq {
			continue
		}
		part := Batch{Seq: b.Seq}
		for n, op := range b.Ops {
			if !torn || kept<<(n%64)>>63 == 1 {
				part.Ops = append(part.Ops, op)
			}
		}
		out.write(&part)
	}
	return out
}

// keep adds the durable versions of a key. REQUIRES: mu.
func (m *Memory) keep(k memKey, versions []memVersion) {
	if len(versions) == 0 {
		return
	}
	// Keys come in ascending order. The versions are shared with the old engine; the capacity ends with the slice, so
	// that appending copies.
	ordered.AsSet(m.mu.tree).Load(memKey{key: k.key, versions: versions[:len(versions):len(versions)]})
	for _, v := range versions {
		m.mu.bytes += int64(len(k.key)+len(v.value)) + OpOverhead
	}
}

// survivors draws which of n batches survive a crash: none, all, a prefix, or an arbitrary set. It returns 0 for a
// lost batch. For the others, the bits say which operations remain if the batch is torn, from the highest bit down.
func survivors(n int, rng Random) []uint64 {
	kept := make([]uint64, n)
	if rng == nil || n == 0 {
		return kept
	}
	first := 0
	shape := rng.Uint64() % 4
	switch shape {
	case 1:
		first = n
	case 2:
		first = int(rng.Uint64() % uint64(n+1))
	}
	for i := range kept {
		if i < first {
			kept[i] = math.MaxUint64
		} else if shape == 3 {
			if bits := rng.Uint64(); bits%2 == 0 {
				kept[i] = bits | 1
			}
		}
	}
	return kept
}

// Lose drops all versions of a key without an error, as a disk does that loses a part of a file. It reports whether
// the key was there. What was written since the last Sync may return in a crash.
func (m *Memory) Lose(key []byte) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, found := ordered.AsSet(m.mu.tree).Delete(memKey{key: key})
	return found
}

// Durable is the highest sequence that survives every crash.
func (m *Memory) Durable() ids.Seq {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.synced
}
