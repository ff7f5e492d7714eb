package reserve

import (
	"hash/crc32"
	"sync"
	"sync/atomic"
)

const (
	// threshold is the number of recent conflicts and waits that make a key contended. A single one is often chance.
	threshold = 2
	// maxContended bounds the keys that are noted in one period.
	maxContended = 8192
)

// Contended remembers the keys that had conflicts or waits in the current period or the one before. It keeps only their
// hashes, because a collision merely causes a needless reservation. The zero value is empty, and it is safe for
// concurrent use.
type Contended struct {
	used              atomic.Bool
	mu                sync.RWMutex
	current, previous map[uint32]uint8
}

// Note records a conflict or a wait.
func (c *Contended) Note(key []byte) {
	h := crc32.ChecksumIEEE(key)
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.current) >= maxContended {
		c.previous, c.current = c.current, nil
	}
	if c.current == nil {
		c.current = make(map[uint32]uint8)
		c.used.Store(true)
	}
	c.current[h] = min(c.current[h]+1, threshold)
}

// Has reports whether a key is contended.
func (c *Contended) Has(key []byte) bool {
	if !c.used.Load() {
		return false
	}
	h := crc32.ChecksumIEEE(key)
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.current[h]+c.previous[h] >= threshold
}

// Rotate begins a new period.
func (c *Contended) Rotate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.previous, c.current = c.current, nil
	c.used.Store(c.previous != nil)
}
