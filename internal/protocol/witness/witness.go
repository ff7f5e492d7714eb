// Package witness lets a caller's clock vouch for a lease.
//
// A lease is measured by the leaseholder's clock, and a hypervisor can stop that clock. The caller's clock has run on
// meanwhile. So each message of a stream carries the caller's time, and the node converts it into its own with the help
// of an earlier message:
//
//	caller   c0 ------------------------------ c        c - c0 is the time that has really passed
//	          \                                 \
//	node       n0 ---- lease ---- [pause] ------ n      At = n + |(c - c0) - (n - n0)| + drift
//
// The earlier message was sent before n0, so the result can only be too late, whatever the network does. It is valid
// for the leases that began after n0, and the store compares it with their end (rule D15). If the caller's clock has
// lost time, the result is late too, because that loss could hide one of the node. No sample is used for more than
// 9 s, so both machines would have to lose about the same time within that period.
//
// Start reading at Stream.Observe.
package witness

import (
	"sync"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/machine"
)

// MaxDrift is the largest relative difference between the rates of two running clocks, about a hundred times the usual.
const MaxDrift = 0.05

// Both are about half the default length of a lease. They affect only how often a read needs a quorum.
const (
	sampleEvery = 450 * time.Millisecond
	// maxDoubt is the most that a witness adds to the node's time. A sample that calls for more is given up.
	maxDoubt = 450 * time.Millisecond
)

// sample is a message that was sent at the caller's time sent, and had arrived by the node's time arrived.
type sample struct{ sent, arrived time.Duration }

// Stream has the recent samples of one caller's clock. The zero value is ready, and it is safe for concurrent use.
type Stream struct {
	mu sync.Mutex
	// samples are at least sampleEvery apart, newest first. So the last one is older than any valid lease.
	samples [3]sample
}

// Clock returns what a caller on a machine adds to a message. It must be called after all requests of the message were
// invoked.
func Clock(m machine.Machine) *locuspb.CallerClock {
	return &locuspb.CallerClock{Machine: m.ID(), Monotonic: int64(m.Monotonic())}
}

// Observe returns the witness for the requests of a message, which has arrived on the machine own by the time now.
// caller is nil if the message has no clock.
func (s *Stream) Observe(caller *locuspb.CallerClock, own uint64, now time.Duration) *locuspb.Witness {
	// A caller that may be on the node's own machine would have stopped with it.
	if caller.GetMachine() == 0 || own == 0 || caller.Machine == own {
		return &locuspb.Witness{At: int64(now)}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	latest := sample{time.Duration(caller.Monotonic), now}
	earlier := s.add(latest)
	doubt := latest.doubtSince(earlier)
	if earlier.arrived == 0 || doubt > maxDoubt { // a new beginning costs one round, and the old sample would cost many
		s.samples = [3]sample{latest, latest, latest}
		earlier, doubt = latest, 0
	}
	return &locuspb.Witness{At: int64(now + doubt), Since: int64(earlier.arrived)}
}

// doubtSince returns by how much the node's clock may have fallen behind between an earlier sample and this one.
func (s sample) doubtSince(earlier sample) time.Duration {
	passed := s.arrived - earlier.arrived
	disagreement := (s.sent - earlier.sent - passed).Abs()
	drift := time.Duration(MaxDrift * float64(passed.Abs()))
	return min(disagreement, time.Hour) + drift
}

// add records a sample if one is due. It returns the newest one that is older than any valid lease, or else the oldest.
func (s *Stream) add(latest sample) sample {
	if newest := s.samples[0]; latest.arrived-newest.arrived >= sampleEvery {
		s.samples = [3]sample{latest, newest, s.samples[1]}
	}
	if middle := s.samples[1]; latest.arrived-middle.arrived >= 2*sampleEvery {
		return middle
	}
	return s.samples[2]
}

// SameMachine reports whether a clock that was read between two times of the machine own is that machine's. The ID
// alone does not prove it, because the clones of a virtual machine share theirs.
func SameMachine(other *locuspb.CallerClock, own uint64, from, to time.Duration) bool {
	read := time.Duration(other.GetMonotonic())
	return own != 0 && other.GetMachine() == own && from <= read && read <= to
}

// Both returns a witness that vouches for a lease only if two others do. nil vouches for none.
func Both(a, b *locuspb.Witness) *locuspb.Witness {
	if a == nil || b == nil {
		return nil
	}
	if a == b {
		return a
	}
	both := &locuspb.Witness{At: max(a.At, b.At)}
	if a.Since != 0 && b.Since != 0 {
		both.Since = max(a.Since, b.Since)
	}
	return both
}
