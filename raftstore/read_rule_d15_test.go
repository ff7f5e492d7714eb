package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/version"
)

// witnessed returns req with a witness.
func witnessed(req *locuspb.Request, at, since time.Duration) *locuspb.Request {
	req.Witness = &locuspb.Witness{At: int64(at), Since: int64(since)}
	return req
}

// The clocks of the leaseholder stand still while the others elect a leader and acknowledge a put. It then answers
// nothing from its own state, whatever kind of witness a request has.
func TestD15ASuspendedLeaseholderAnswersNothing(t *testing.T) {
	c, lead := leasedCluster(t)
	c.ok(testRange, get("x")) // it is in the row cache now
	c.cut(lead.id)
	mono, wall := lead.mono, lead.wall
	c.elapse(testTimeout)
	lead.mono, lead.wall = mono, wall
	c.must(c.do(c.depose(lead), testRange, put("x", "2")).err())
	require.True(t, lead.leased(testRange), "by its own clock")

	mismatch := func() *locuspb.Request {
		req := put("x", "3")
		cond := &locuspb.Condition{Key: req.GetWrite().Mutations[0].Key, Kind: locuspb.Condition_VALUE, Value: []byte("2")}
		req.GetWrite().Conditions = []*locuspb.Condition{cond}
		return req
	}
	for kind, request := range map[string]func() *locuspb.Request{
		"get": func() *locuspb.Request { return get("x") }, "condition that fails": mismatch,
	} {
		for name, req := range map[string]*locuspb.Request{
			"a caller that has run on":     witnessed(request(), mono+testTimeout, 1),
			"a caller without a clock":     witnessed(request(), mono, 0),
			"a stream that has just begun": witnessed(request(), mono, mono),
		} {
			p := lead.send(testRange, req)
			c.settle()
			require.False(t, p.answered(), "%s of %s: %v", kind, name, p.resp)
		}
	}
	confirmed := false
	lead.replica(testRange).confirmLeadership(nil, 0, nil, func(err error) { confirmed = err == nil })
	c.settle()
	require.False(t, confirmed, "a read of the store itself")
}

// A read without a witness takes a round, unless all voters are on one machine.
func TestD15VotersOnOneMachineNeedNoWitness(t *testing.T) {
	for name, test := range map[string]struct {
		machines [3]uint64
		rounds   uint64
	}{
		"one machine":  {[3]uint64{7, 7, 7}, 0},
		"two machines": {[3]uint64{7, 7, 8}, 1},
		"no IDs":       {[3]uint64{}, 1},
	} {
		c := newTestCluster(t, 3, func(o *Options) {
			o.Machine, o.Gate = test.machines[o.StoreID-1], &version.Gate{}
			o.Gate.Raise(version.Supported)
		})
		c.tick(2 * probeTicks)
		c.ok(testRange, get("x"))
		lead := c.leaseholder(testRange)
		before := lead.Collect().ReadRounds
		c.ok(testRange, witnessed(get("x"), lead.mono, 0))
		require.Equal(t, test.rounds, lead.Collect().ReadRounds-before, name)
	}
}
