package placement

import (
	"math"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/ordered"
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
				voters++
				if up(r) {
					alive++
				}
			}
		}
		spare = min(spare, alive-voters/2-1)
	}
	return spare
}

// faultTolerance is that of the weakest range in use.
func (d *core) faultTolerance() *locuspb.FaultTolerance {
	t := &locuspb.FaultTolerance{}
	least := len(d.cl.nodes)
	system := 0
	for spare, l := range d.cl.lists[listSpare] {
		if spare < 0 {
			t.WithoutMajority += uint64(l.len())
		}
		if _, has := ordered.AsMap(&l.tree).Get(ids.SystemRange); has {
			system = int(spare)
		}
		if int(spare) < least {
			least, t.Keyspace = int(spare), d.keyspaceOf(l.from(0, 1)[0]).GetName()
		}
	}
	if least >= system || IsOwn(t.Keyspace) {
		t.Keyspace = ""
	}
	if d.cl.list(listMissed).len() == 0 {
		t.Nodes = uint32(max(least, 0))
	}
	if t.WithoutMajority == 0 {
		t.Zone, t.Region = d.worstLoss(true), d.worstLoss(false)
	}
	return t
}
