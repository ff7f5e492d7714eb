//go:build !linux

package boottime

import "time"

var started = time.Now()

// system returns the time since the process started, on the monotonic clock of the Go runtime.
// Some systems stop this clock while the machine sleeps, which rule D15 allows for.
func system() time.Duration { return time.Since(started) }
