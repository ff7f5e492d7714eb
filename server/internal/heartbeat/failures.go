package heartbeat

import (
	"log/slog"
	"time"
)

const (
	// firstWarning is longer than the driver takes to move to another node.
	firstWarning    = 10 * time.Second
	warningInterval = 30 * time.Second
)

// heartbeatFailures logs why this node's heartbeats are not answered. It is for one goroutine.
type heartbeatFailures struct {
	waiting bool          // the last heartbeat was not answered
	since   time.Duration // when the first heartbeat in a row failed, by boottime
	next    time.Duration // when to log again
}

// note records the outcome of a heartbeat; err is nil if it was answered.
func (u *heartbeatFailures) note(now time.Duration, err error, log *slog.Logger) {
	switch {
	case err == nil:
		u.waiting = false
	case !u.waiting:
		*u = heartbeatFailures{waiting: true, since: now, next: now + firstWarning}
	case now >= u.next:
		log.Warn("no placement driver answers this node", "for", (now - u.since).Round(time.Second), "error", err)
		u.next = now + warningInterval
	}
}
