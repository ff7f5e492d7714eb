// Package boottime is a clock that can't be set: it rises at a steady rate, also while the machine sleeps, and is not
// related to the time of day. Leases are measured with it (rule D3).
package boottime

import (
	"sync/atomic"
	"time"
)

// Now returns the time since the machine started. After [AllowFakeTime], it follows the fake clock for goroutines in a
// testing/synctest bubble.
func Now() time.Duration {
	if InFakeTime() {
		return time.Since(fakeBoot)
	}
	return system()
}

// fakeBoot is an hour before the time at which every bubble begins, because callers take 0 to mean "never".
var fakeBoot = time.Date(1999, time.December, 31, 23, 0, 0, 0, time.UTC)

var fakeAllowed atomic.Bool

// AllowFakeTime makes this package look for bubbles. Only test support calls it, so a node in production always reads
// the system's clock.
func AllowFakeTime() { fakeAllowed.Store(true) }

// InFakeTime reports whether the calling goroutine is in a testing/synctest bubble. It is false until [AllowFakeTime].
func InFakeTime() bool {
	if !fakeAllowed.Load() {
		return false
	}
	now := time.Now()
	return now == now.Round(0) // only in a bubble does a time lack the monotonic reading, which Round removes
}
