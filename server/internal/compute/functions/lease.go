package functions

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
)

// Lease is the time for which this node may rely on the active versions that it knows. Each answer to a
// heartbeat extends it, counted from when the heartbeat was sent (placement.Driver.AwaitMap says why that suffices).
// A change of an active version waits until each node knows it or has lost its lease. So no call that begins after
// the change runs the old version, not even on a node that was cut off: without a lease, a node serves calls that
// name no version only after it has asked the driver.
//
// A hypervisor may pause the node's machine with its clock. The first Raft message after the pause reveals that, and
// ends the lease (Void). A call that arrives before that message can still run the old version, on current data.
//
// The driver confirms its term, and with that extends leases, only for nodes that use their leases
// (heartbeat.DriverHost.unconfirmed). Otherwise the system range of an idle cluster would never quiesce.
type Lease struct {
	Clock   func() time.Duration // monotonic, also while the machine sleeps; nil: the lease never ends, for tests
	refresh func()               // requests a heartbeat soon
	used    atomic.Bool          // since the last heartbeat
	until   atomic.Int64         // by clock, a time.Duration; 0: none. Written under mu

	mu struct {
		sync.Mutex
		renewed chan struct{} // closed with the next answer; nil: no call waits
		voided  time.Duration // when Void was last called
	}
}

// forever is the end of a lease without a limit.
const forever = time.Duration(1<<63 - 1)

// Renew extends the lease after an answer to a heartbeat that was sent at began. A driver of an earlier release sends
// no duration; the lease then has no limit.
func (l *Lease) Renew(began, duration time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	until := forever
	if duration > 0 {
		until = began + duration
	}
	// After an unlimited lease, a duration means that the driver of the earlier release was replaced. The limit
	// applies then.
	if last := time.Duration(l.until.Load()); duration <= 0 || last != forever {
		until = max(last, until)
	}
	if began >= l.mu.voided {
		l.until.Store(int64(until))
	}
	if l.mu.renewed != nil {
		close(l.mu.renewed)
		l.mu.renewed = nil
	}
}

// Void ends the lease, because its clock may have stood still. Only a later heartbeat renews it.
func (l *Lease) Void() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.voided = l.Clock()
	l.until.Store(0)
}

// Wanted reports whether the next heartbeat asks for an extension: the lease was used since the last one, or a call
// waits for it.
func (l *Lease) Wanted() bool {
	l.mu.Lock()
	waited := l.mu.renewed != nil
	l.mu.Unlock()
	return l.used.Swap(false) || waited
}

// Current reports whether the lease is valid, and records its use.
func (l *Lease) Current() bool {
	if l.Clock == nil {
		return true
	}
	if !l.used.Load() { // writing it every time would make all cores contend for one cache line
		l.used.Store(true)
	}
	return l.Clock() < time.Duration(l.until.Load())
}

// await waits until the lease is valid.
func (l *Lease) await(ctx context.Context) error {
	for !l.Current() {
		if err := l.awaitRenewal(ctx, l.Current); err != nil {
			return err
		}
	}
	return nil
}

// awaitRenewal requests a heartbeat and waits for the next answer, unless an answer has just made that needless.
func (l *Lease) awaitRenewal(ctx context.Context, needless func() bool) error {
	l.mu.Lock()
	if l.mu.renewed == nil {
		l.mu.renewed = make(chan struct{})
	}
	renewed := l.mu.renewed
	l.mu.Unlock()
	if needless() {
		return nil
	}
	l.refresh()
	select {
	case <-renewed:
		return nil
	case <-time.After(3 * time.Second): // longer than an election; this node may be cut off, and another one can serve
		return &api.UnavailableError{Reason: "the node cannot ask the placement driver for the active versions of functions"}
	case <-ctx.Done():
		return ctx.Err()
	}
}
