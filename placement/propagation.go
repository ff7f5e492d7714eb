package placement

import (
	"slices"
	"time"

	"github.com/locuskv/locus/api"
)

// propagation is a change that all nodes must learn of: a keyspace was dropped, a timestamp is held (holds.go), or the
// map has a new version (AwaitMap). A node has learned of it when it reports the propagation's version of the map or of
// the holds, or a higher one. A new driver propagates all drops and holds again, because it is not recorded what nodes
// have learned from earlier drivers.
type propagation struct {
	name     string // of the dropped keyspace, or the id of the hold
	keyspace uint32 // the id of the dropped keyspace
	version  uint64 // the first version of the map without the keyspace, or of the holds with this hold
	waiters  []func(error)
	// granted says that the hold was granted before and is being renewed.
	granted bool
	// notBefore is the earliest time at which a propagation of core.propagations ends.
	notBefore time.Duration
}

// await calls done when all nodes have learned of the change.
func (p *propagation) await(d *core, done func(error)) {
	if len(p.waiters) >= maxWaiters {
		d.effect(func() { done(&api.OverloadedError{What: "placement driver", RetryAfter: d.o.BusyReportInterval}) })
		return
	}
	p.waiters = append(p.waiters, done)
	d.askForHeartbeats()
}

// askForHeartbeats tells the driver's owner that a caller is waiting for the next heartbeats.
//
// The driver does not push the change itself. Changes thus reach nodes by one path, and a lost request only means a
// wait for the next regular heartbeat.
func (d *core) askForHeartbeats() {
	if d.o.OnAwaited != nil {
		d.effect(d.o.OnAwaited)
	}
}

// answer calls the callbacks of all who wait.
func (p *propagation) answer(d *core, err error) {
	if p == nil {
		return
	}
	for _, w := range p.waiters {
		d.effect(func() { w(err) })
	}
	p.waiters = nil
}

// propagationOf is the propagation of the newest drop of a name, or nil if none is under way.
func (d *core) propagationOf(name string) *propagation {
	for _, p := range slices.Backward(d.drops) {
		if p.name == name {
			return p
		}
	}
	return nil
}

// finishPropagations ends the propagations that every node has learned of. It does not wait for nodes that have been
// silent for SuspectAfter. The silence of a node that has not reported in this term counts from the beginning of the
// term.
func (d *core) finishPropagations(now time.Duration) {
	for ; len(d.drops) > 0 && d.knownToAll(now, d.drops[0].version); d.drops = d.drops[1:] {
		d.drops[0].answer(d, nil)
	}
	d.propagations = slices.DeleteFunc(d.propagations, func(p *propagation) bool {
		known := now >= p.notBefore && d.knownToAll(now, p.version)
		if known {
			p.answer(d, nil)
		}
		return known
	})
	d.finishHoldPropagations(now)
}

// AwaitMap gives the map a new version, so that every node fetches it again, and with it what the caller adds to
// answers. It calls done when all nodes that the driver hears from have that version. It does not wait for a node that
// has been silent for Options.SuspectAfter; functionMapLease says why that is safe.
func (d *Driver) AwaitMap(done func(error)) {
	d.step(func(c *core) { c.awaitMap(done) })
}

func (d *core) awaitMap(done func(error)) {
	if err := d.ready(); err != nil {
		d.effect(func() { done(err) })
		return
	}
	d.cl.version++
	d.awaitVersion(done)
}

// awaitVersion calls done when all nodes that the driver hears from have the current version of the map.
func (d *core) awaitVersion(done func(error)) {
	if len(d.propagations) >= maxWaiters {
		d.effect(func() { done(&api.OverloadedError{What: "placement driver", RetryAfter: d.o.BusyReportInterval}) })
		return
	}
	p := &propagation{version: d.mapVersion()}
	p.await(d, done)
	d.propagations = append(d.propagations, p)
	d.finishPropagations(d.o.Now())
}

// functionMapLease is for how long a node may use the active versions of functions that came with an answer, from when
// it sent its report. The lease is shorter than SuspectAfter, the silence after which propagations ignore the node, and
// that silence is counted from the arrival of the report. So a node that is ignored has stopped using old versions, if
// its clock and the driver's run at about the same rate.
//
// An answer counts only if the driver was known to be serving at most MaxConfirmationAge before. A new driver begins
// its term after that, and waits for the node for at least SuspectAfter. So lease and age may add up to SuspectAfter at
// most: three fifths are for the lease, one for the age, and one for differences between clocks.
func (d *core) functionMapLease() time.Duration { return d.o.SuspectAfter * 3 / 5 }

// MaxConfirmationAge is how old the last confirmation that the driver is serving may be for an answer that renews a
// node's lease (functionMapLease).
func (d *Driver) MaxConfirmationAge() time.Duration { return d.core.o.SuspectAfter / 5 }

// knownToAll says whether every node that is not ignored for its silence has a version of the map.
func (d *core) knownToAll(now time.Duration, version uint64) bool {
	for _, n := range d.cl.nodes {
		if n.mapVersion < version && now-n.heard < d.o.SuspectAfter {
			return false
		}
	}
	return true
}

// mapAwaited says whether a drop, or a caller of AwaitMap, waits for the node to have a newer map.
func (d *core) mapAwaited(n *node) bool {
	for _, p := range d.propagations {
		if n.mapVersion < p.version {
			return true
		}
	}
	return len(d.drops) > 0 && n.mapVersion < d.drops[len(d.drops)-1].version
}
