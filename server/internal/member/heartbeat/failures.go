package heartbeat

import (
	"log/slog"
	"sync/atomic"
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
	lasted  atomic.Int64  // the time from since to the last failure, or 0 after an answer; any goroutine may read it
}

// Unanswered returns for how long the node's heartbeats have failed in a row.
func (r *Reporter) Unanswered() time.Duration {
	return time.Duration(r.heartbeatFailures.lasted.Load())
}

// note records the outcome of a heartbeat; err is nil if it was answered.
func (u *heartbeatFailures) note(now time.Duration, err error, log *slog.Logger) {
	switch {
	case err == nil:
		u.waiting, u.since = false, now
	case !u.waiting:
		u.waiting = true
		u.since = now
		u.next = now + firstWarning
	case now >= u.next:
		log.Warn("no placement driver answers this node", "for", (now - u.since).Round(time.Second), "error", err)
		u.next = now + warningInterval
	}
	u.lasted.Store(int64(now - u.since))
}
