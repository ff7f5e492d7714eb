//go:build !linux

package boottime

import "time"

var started = time.Now()

// system returns the time since the process started, on the monotonic clock of the Go runtime.
//
// NB: some systems stop this clock while the machine sleeps. After sleep, a node there may for a moment serve reads
// under a lease that has expired. Run such nodes with --reads=index.
func system() time.Duration { return time.Since(started) }
