package placement

import (
	"math"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// spareVoters returns how many more voters a range can lose. It is negative if those that are up are no majority.
func spareVoters(d *topology.Descriptor, up func(topology.Replica) bool) int {
	spare := math.MaxInt
	for _, side := range []topology.Role{topology.VoterIncoming, topology.VoterOutgoing} {
		voters, alive := 0, 0
		for _, r := range d.Replicas {
			if r.Role == topology.Voter || r.Role == side {
				if voters++; up(r) {
					alive++
				}
			}
		}
		spare = min(spare, alive-voters/2-1)
	}
	return spare
}

// faultTolerance is that of the weakest range in use. unknown counts the parts of the key space without a known range.
func (d *core) faultTolerance(ranges []*rangeState, unknown int) *locuspb.FaultTolerance {
	up := func(r topology.Replica) bool { n := d.cl.nodes[r.Store]; return n != nil && n.state == Up }
	t, least, system := &locuspb.FaultTolerance{}, len(d.cl.nodes), 0
	for _, r := range ranges {
		if d.unused(r.desc.Span) {
			continue
		}
		spare := spareVoters(r.desc, up)
		if spare < 0 {
			t.WithoutMajority++
		}
		if r.id == ids.SystemRange {
			system = spare
		}
		if spare < least {
			least, t.Keyspace = spare, d.keyspaceOf(r).GetName()
		}
	}
	if least >= system || IsOwn(t.Keyspace) {
		t.Keyspace = ""
	}
	if unknown == 0 {
		t.Nodes = uint32(max(least, 0))
	}
	return t
}
