package placement

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/version"
)

// Bounds of the retention window. A longer one would outlast the memory of dropped names (freedFor).
const (
	minRetention = 10 * time.Minute
	maxRetention = maxHeldAge
)

// SetRetention records the retention window of the cluster, which every heartbeat's answer carries (rule C18). It calls done
// when all nodes that the driver hears from have it.
func (d *Driver) SetRetention(ms int64, done func(error)) {
	d.step(func(c *core) { c.setRetention(ms, done) })
}

func (d *core) setRetention(ms int64, done func(error)) {
	err := d.ready()
	if ms < minRetention.Milliseconds() || ms > maxRetention.Milliseconds() {
		err = invalid("the retention window must be between 10 minutes and 24 hours")
	}
	if err != nil {
		d.effect(func() { done(err) })
		return
	}
	d.enqueue(job{
		prepare: func() ([]*locuspb.Mutation, error) {
			if err := d.needVersion(version.Restores); err != nil {
				return nil, err
			}
			return []*locuspb.Mutation{putNumber(keyRetention, uint64(ms))}, nil
		},
		commit: func() {
			d.cat.retentionMs = uint64(ms)
			d.awaitMap(done)
		},
		done: func(err error) {
			if err != nil {
				done(err)
			}
		},
	})
}
