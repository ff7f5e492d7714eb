// Package garbage counts the bytes of deleted records that may still be in the engine's files.
//
// Deleted bytes are retained until the discard sequence passes their deletion, and dead from then on, until the engine
// has rewritten its files. The count is an upper estimate, because it does not know what ordinary compactions have freed.
package garbage

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"github.com/locuskv/locus/internal/ids"
)

// maxGroups bounds the groups of retained deletions, and thereby the size of the encoding.
const maxGroups = 64

// Ledger is the count of one store. The zero value is empty. It is safe for concurrent use.
type Ledger struct {
	mu       sync.Mutex
	dead     int64
	retained []group // by rising sequence
	open     bool    // further deletions join the last group
}

// group is a number of bytes that were deleted at or below a sequence.
type group struct {
	seq   ids.Seq
	bytes int64
}

// Deleted adds bytes that were deleted at a sequence. Sequences must not fall.
func (l *Ledger) Deleted(seq ids.Seq, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.open {
		if len(l.retained) >= maxGroups {
			l.mergeSmallestLocked()
		}
		l.retained, l.open = append(l.retained, group{}), true
	}
	last := &l.retained[len(l.retained)-1]
	last.seq, last.bytes = seq, last.bytes+bytes
}

// RaiseTo raises the count to a total, if it is lower. The added bytes are retained up to a sequence, which may be an old one.
func (l *Ledger) RaiseTo(total int64, seq ids.Seq) {
	l.mu.Lock()
	defer l.mu.Unlock()
	added, at := group{seq, total - l.dead}, 0
	for _, g := range l.retained {
		added.bytes -= g.bytes
		if g.seq <= seq {
			at++
		}
	}
	if added.bytes > 0 {
		l.retained, l.open = slices.Insert(l.retained, at, added), false
	}
	if len(l.retained) > maxGroups {
		l.mergeSmallestLocked()
	}
}

// mergeSmallestLocked merges the smallest two neighbours, under the later sequence so that nothing is dead too early.
func (l *Ledger) mergeSmallestLocked() {
	g, best := l.retained, 0
	for i := range len(g) - 1 {
		if g[i].bytes+g[i+1].bytes < g[best].bytes+g[best+1].bytes {
			best = i
		}
	}
	g[best+1].bytes += g[best].bytes
	l.retained = slices.Delete(g, best, best+1)
}

// Advance takes the current discard sequence, and returns the bytes that are dead and those that are still retained.
func (l *Ledger) Advance(discard ids.Seq) (dead, retained int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open = false
	for ; len(l.retained) > 0 && l.retained[0].seq <= discard; l.retained = l.retained[1:] {
		l.dead += l.retained[0].bytes
	}
	for _, g := range l.retained {
		retained += g.bytes
	}
	return l.dead, retained
}

// Dead returns the bytes that are dead.
func (l *Ledger) Dead() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.dead
}

// Freed subtracts dead bytes whose space the engine has freed.
func (l *Ledger) Freed(bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dead -= bytes
}

// Encode returns the ledger as pairs of big-endian u64: a sequence and a number of bytes. The first pair has the dead bytes,
// with sequence 0.
func (l *Ledger) Encode() (out []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, g := range append([]group{{0, l.dead}}, l.retained...) {
		out = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(out, uint64(g.seq)), uint64(g.bytes))
	}
	return out
}

// Decode loads what Encode has returned into an empty ledger. The dead bytes count from the next Advance.
func (l *Ledger) Decode(b []byte) error {
	const pair = 16
	if len(b)%pair != 0 {
		return errors.New("garbage: the record of deleted bytes has an invalid length")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for p := range slices.Chunk(b, pair) {
		l.retained = append(l.retained, group{ids.Seq(binary.BigEndian.Uint64(p)), int64(binary.BigEndian.Uint64(p[8:]))})
	}
	return nil
}
