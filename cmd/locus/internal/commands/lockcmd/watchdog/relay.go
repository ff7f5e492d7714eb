package watchdog

import (
	"syscall"
	"time"
)

const (
	// ownSignalDelay is how long the watchdog waits for its own copy of a signal. systemd, for example, signals the caller
	// first, and the other processes of the unit one by one.
	ownSignalDelay = 200 * time.Millisecond
	// orderDelay is how long a busy caller may take to pass on a signal that the watchdog has received too.
	orderDelay = time.Second
	// maxWaiting bounds the signals that wait for ownSignalDelay. Further ones are dropped, as the kernel merges them.
	maxWaiting = 64
)

// relay tells the signals that only the caller has received from those that were sent to its whole process group, and so
// have reached the command already. A signal does not say how it was addressed, but the watchdog is in the same group, and
// receives only the second kind. Times are those of boottime. The zero value is ready to use.
type relay struct {
	own     map[syscall.Signal]time.Duration // when the watchdog last received each signal
	waiting []arrival                        // the caller's signals, the oldest first
}

type arrival struct {
	signal syscall.Signal
	at     time.Duration
}

// received notes a signal that the watchdog has received itself.
func (r *relay) received(s syscall.Signal, now time.Duration) {
	if r.own == nil {
		r.own = make(map[syscall.Signal]time.Duration)
	}
	r.own[s] = now
}

// ordered notes a signal that the caller has passed on.
func (r *relay) ordered(s syscall.Signal, now time.Duration) {
	if len(r.waiting) < maxWaiting {
		r.waiting = append(r.waiting, arrival{s, now})
	}
}

// next removes the oldest signal that has waited long enough, and says whether the group has received it. It returns 0 if
// there is none. Signals are not counted, because timeout(1) signals the caller and then the group.
func (r *relay) next(now time.Duration) (s syscall.Signal, toGroup bool) {
	if len(r.waiting) == 0 || now < r.waiting[0].at+ownSignalDelay {
		return 0, false
	}
	first := r.waiting[0]
	r.waiting = r.waiting[1:]
	own, ok := r.own[first.signal]
	return first.signal, ok && own >= first.at-orderDelay
}
