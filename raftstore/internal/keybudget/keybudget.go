// Package keybudget limits the rate at which a store's sequencers write each key.
//
// Rule A5 makes every write a version, and rule C18 keeps it for the retention window. The engine builds the versions of
// one key into one table in memory, so the writer of a hot key has to slow down: dropping its history would drop that
// of all other keys too. Each key has a token bucket, which refills once in the window. A write may overdraw it, and
// further writes are refused until the debt is paid. Followers count the writes that they apply, so a debt outlasts a
// move of the lease. It does not outlast a restart.
//
// Without it: the versions of a hot key grow by the write rate for ten minutes. Their table takes the node over its
// memory budget, and at 4 GiB overflows its 32-bit offsets.
//
// Tests: in raftstore, TestA5AKeyOverItsBudgetIsRefused and TestA5PartsHaveABudget.
package keybudget

import (
	"hash/crc32"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
)

// slotCount keeps evenly spread writes far below the limit: at 100 MB/s, a slot gets 12 kB/s.
const slotCount = 1 << 14

// ErrExceeded is the error for a write of a key that is in debt.
var ErrExceeded = &api.OverloadedError{
	What:       "a key",
	Reason:     "a key is overwritten faster than the node can keep its versions (spread the writes, or raise --memory)",
	RetryAfter: 50 * time.Millisecond,
}

// Budget has the buckets of all keys, as a count-min sketch: a key is charged to two slots, and is in debt only if both
// are. It is safe for concurrent use.
type Budget struct {
	bytes  int64
	window time.Duration
	// fullAt is the time since the Unix epoch at which each bucket will be full again.
	fullAt [slotCount]atomic.Int64
}

// New returns a budget that allows each key so many bytes at once, and as many again in each window.
func New(bytes int64, window time.Duration) *Budget { return &Budget{bytes: bytes, window: window} }

func (b *Budget) slots(key []byte) [2]*atomic.Int64 {
	hash := crc32.ChecksumIEEE(key)
	return [2]*atomic.Int64{&b.fullAt[hash%slotCount], &b.fullAt[(hash>>16)%slotCount]}
}

// Charge counts a version of a key.
func (b *Budget) Charge(key []byte, bytes int, at hlc.Timestamp) {
	now := int64(at.Sub(0))
	cost := int64(float64(b.window) * float64(bytes) / float64(b.bytes))
	for _, slot := range b.slots(key) {
		if old := slot.Load(); old < now {
			slot.CompareAndSwap(old, now) // it fails only if another sequencer has done the same
		}
		slot.Add(cost)
	}
}

// Exceeded reports whether a key is in debt.
func (b *Budget) Exceeded(key []byte, at hlc.Timestamp) bool {
	limit := int64(at.Sub(0) + b.window)
	slots := b.slots(key)
	return slots[0].Load() > limit && slots[1].Load() > limit
}
