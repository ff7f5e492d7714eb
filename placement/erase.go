package placement

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/placement/internal/erasure"
)

// Erase starts, cancels or schedules erasures, and calls done with their state as soon as the request is durable.
func (d *Driver) Erase(req *locuspb.EraseRequest, done func(*locuspb.EraseResponse, error)) {
	d.step(func(c *core) {
		var resp *locuspb.EraseResponse
		err := c.ready()
		// An invalid schedule is reported even if the driver is not ready.
		everyMs := req.GetEveryMs()
		hourMs := time.Hour.Milliseconds()
		outOfBounds := everyMs < hourMs || everyMs > 365*24*hourMs
		if everyMs != 0 && outOfBounds {
			err = invalid("the time between erasures must be between an hour and 365 days, or 0 for no schedule")
		}
		if err != nil {
			c.effect(func() { done(nil, err) })
			return
		}

		c.changeErasure(func() (*locuspb.Erasure, error) {
			facts := c.erasureFacts()
			rec := erasure.Apply(c.cat.erasure, req, facts.Horizon)
			resp = c.erasures.Describe(rec, facts)
			return rec, c.needVersion(version.Erasure)
		}, func(err error) { done(resp, err) })
	})
}

// advanceErasure records the next step of an erasure, if one is due. If the driver has other writes in its queue, it
// leaves the step to a later tick.
func (d *core) advanceErasure() {
	if d.cat.erasure != nil && len(d.jobs) == 0 {
		d.changeErasure(func() (*locuspb.Erasure, error) {
			return d.erasures.Next(d.cat.erasure, d.erasureFacts()), nil
		}, nil)
	}
}

// changeErasure queues a write of the record of erasures. When the write's turn comes, decide returns the new record.
// Nothing is written if decide fails or returns the current record.
func (d *core) changeErasure(decide func() (*locuspb.Erasure, error), done func(error)) {
	var rec *locuspb.Erasure
	d.enqueue(job{
		prepare: func() (_ []*locuspb.Mutation, err error) {
			if rec, err = decide(); err != nil || rec == d.cat.erasure {
				return nil, err
			}
			return []*locuspb.Mutation{putMessage(recordKey(keyErasure), rec)}, nil
		},
		commit: func() { d.cat.erasure = rec },
		done:   done,
	})
}

// erasureFacts collects what package erasure needs to know about the cluster.
func (d *core) erasureFacts() erasure.Cluster {
	c := erasure.Cluster{
		Clock:      d.clock,
		Horizon:    d.clock,
		Holds:      d.cat.holds.All(),
		Dropped:    d.cat.dropped,
		LastDelete: d.deletion.lastStep,
		EraseJobs:  d.o.EraseJobs,
	}
	if clock := d.o.Clock; clock != nil {
		c.Horizon = max(d.clock, clock.Now()).Add(clock.MaxOffset() + time.Millisecond)
	}

	for _, id := range d.cl.storeIDs() {
		n := d.cl.nodes[id]
		c.Members = append(c.Members, erasure.Member{
			Node:   n.info,
			Report: n.erasure,
			Absent: n.silence(d.o.Now()) >= d.o.SuspectAfter,
		})
	}
	return c
}
