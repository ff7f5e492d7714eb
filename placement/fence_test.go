package placement

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// Rule L50: a silent node counts as a minority only by a descriptor that is known to be current.
//
// *Breaks:* a range shrinks from three voters to one, and that node is cut off before the driver has heard of it. The
// drop succeeds, and the node goes on to acknowledge writes.
func TestL50AnOutdatedDescriptorProvesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*rangeState)
		unfenced []ids.StoreID
	}{
		"current":                     {func(*rangeState) {}, nil},
		"from an earlier term":        {func(r *rangeState) { r.source = remembered }, []ids.StoreID{1}},
		"with an operator":            {func(r *rangeState) { r.op = new(inflight) }, []ids.StoreID{1}},
		"after an operator's timeout": {func(r *rangeState) { r.failures = 1 }, []ids.StoreID{1}},
		"with a leader that reports":  {func(r *rangeState) { r.op, r.leader = new(inflight), 2 }, nil},
	} {
		t.Run(name, func(t *testing.T) {
			const keyspace = 7
			b := newDropBench(t)
			b.now += 2 * b.core.o.SuspectAfter
			r := b.core.cl.tile().find(keys.KeyspacePrefix(keyspace))
			r.leader = 1
			r.op = nil
			r.desc.Replicas = []topology.Replica{
				{Store: 1, ID: 1, Role: topology.Voter}, {Store: 2, ID: 2, Role: topology.Voter}, {Store: 3, ID: 3, Role: topology.Voter},
			}
			c.change(r)

			stores, err := b.core.unfenced([]uint32{keyspace}, func(n *node) bool { return n.id == 1 })
			require.NoError(t, err)
			require.Equal(t, c.unfenced, stores)
		})
	}
}

// fenceBench is a driver with five stores and the keyspace "a", which has range 10. The driver learns everything from
// heartbeats. Store 1 leads all other ranges.
type fenceBench struct {
	*dropBench
	leads map[uint64][]*locuspb.RangeReport
}

var (
	fencedSpan = keys.KeyspaceSpan(2)
	allStores  = []uint64{1, 2, 3, 4, 5}
)

func newFenceBench(t *testing.T) *fenceBench {
	b := &fenceBench{dropBench: newDropBench(t)}
	for _, n := range []string{"4", "5"} {
		_, err := b.join("n"+n, "a"+n)
		require.NoError(t, err)
	}
	b.leads = map[uint64][]*locuspb.RangeReport{
		1: append(bootstrapped(1)[:2], report(3, keys.Span{Start: fencedSpan.End}, 1, 2, 5, 1)),
	}
	b.now += 2 * b.core.o.SuspectAfter
	return b
}

// lead makes a store report range 10, and returns the report.
func (b *fenceBench) lead(leader uint64, voters ...uint64) *locuspb.RangeReport {
	m := report(10, fencedSpan, 5, 2, 5, voters...)
	b.leads[leader] = []*locuspb.RangeReport{m}
	return m
}

// hear lets some stores fetch the map and confirm it.
func (b *fenceBench) hear(stores ...uint64) {
	for range 2 {
		for _, s := range stores {
			b.has[s] = b.beatOf(s, b.leads[s]...).MapVersion
		}
	}
	b.Tick()
}

// hearOnly lets so much time pass that all other stores are silent.
func (b *fenceBench) hearOnly(stores ...uint64) {
	for range 5 {
		b.now += b.core.o.SuspectAfter / 5
		b.hear(stores...)
	}
}

// dropWith drops the keyspace while only some stores report, and returns the answer.
func (b *fenceBench) dropWith(stores ...uint64) error {
	b.drop("a")
	b.hear(stores...)
	require.Len(b.t, b.done, 1)
	return b.done[0]
}

func setRole(t *testing.T, m *locuspb.RangeReport, replica int, role topology.Role) {
	d, err := api.DescriptorFromProto(m.Descriptor_)
	require.NoError(t, err)
	d.Replicas[replica].Role = role
	m.Descriptor_ = api.DescriptorToProto(d)
}

// Rule L50: a range leaves a joint configuration without an operator, so its new voters decide.
//
// *Breaks:* a range grows from one voter to three, and the new ones are cut off before the driver has heard of the end of
// the change. The drop succeeds, and the two go on to acknowledge writes.
func TestL50AJointConfigurationMayHaveEnded(t *testing.T) {
	b := newFenceBench(t)
	m := b.lead(2, 2, 3, 4)
	setRole(t, m, 1, topology.VoterIncoming)
	setRole(t, m, 2, topology.VoterIncoming)
	b.hear(allStores...)
	b.leads[2] = nil
	b.hearOnly(1, 2, 5)
	wantError[*api.AmbiguousError](t, b.dropWith(1, 2, 5))
}

// Rule L50: a leader may be executing an operator of an earlier driver when it reports.
//
// *Breaks:* the leader on store 2 replaces the voter on store 4 by the learner on store 5, and is then cut off together
// with that store. The drop succeeds, although they are two of three voters.
func TestL50AnOperatorOfAnEarlierTerm(t *testing.T) {
	b := newFenceBench(t)
	b.Stop()
	b.bench = started(t, b.rec)
	b.has = map[uint64]uint64{}
	setRole(t, b.lead(2, 2, 3, 4, 5), 3, topology.Learner)
	b.hear(1, 2, 3, 4)
	b.hearOnly(1, 3, 4)
	b.hearOnly(1, 3, 4)
	wantError[*api.AmbiguousError](t, b.dropWith(1, 3, 4))
}

// Rule L50: a request without an id that joins a drop gets the same answer. A client sends one if the name is not listed.
//
// *Breaks:* the user interrupts a drop that waits for the node with the only replica, and repeats it. It succeeds.
func TestL50ARepeatedDropIsFencedToo(t *testing.T) {
	b := newFenceBench(t)
	b.lead(2, 2)
	b.hear(allStores...)
	b.drop("a")
	b.drop("a")
	b.hearOnly(1, 3, 4, 5)
	require.Len(t, b.done, 2)
	for _, err := range b.done {
		wantError[*api.AmbiguousError](t, err)
	}
}

// A transfer changes no voter, so a silent minority stays one while the range has no leaseholder.
func TestL50ATransferDoesNotFailADrop(t *testing.T) {
	b := newFenceBench(t)
	b.lead(2, 2, 3, 4)
	b.hear(allStores...)
	b.hearOnly(1, 2, 3, 5)
	b.TransferRange(&locuspb.TransferRangeRequest{RangeId: 10, ToStore: 3}, func(error) {})
	b.hear(1, 2, 3, 5)
	require.NotNil(t, b.core.cl.ranges[10].op.op.GetTransfer())
	b.leads[2] = nil
	require.NoError(t, b.dropWith(1, 2, 3, 5))
}

// The right side of a split is unknown until it has elected a leader. The client must repeat the drop, and not give up.
func TestL50ADropIsRepeatedAfterASplit(t *testing.T) {
	b := newFenceBench(t)
	b.lead(2, 2, 3, 4)
	b.hear(allStores...)
	b.hearOnly(1, 2, 3, 5)
	key := append(keys.KeyspacePrefix(2), 'm')
	b.SplitRange(&locuspb.SplitRangeRequest{Key: key}, func(*locuspb.SplitRangeResponse, error) {})
	b.hear(1, 2, 3, 5)
	require.NotNil(t, b.core.cl.ranges[10].op.op.GetSplit())
	b.leads[2] = []*locuspb.RangeReport{report(10, keys.Span{Start: fencedSpan.Start, End: key}, 5, 3, 5, 2, 3, 4)}
	require.IsType(t, new(api.UnavailableError), b.dropWith(1, 2, 3, 5))

	// A range that never reports is not waited for.
	b.hearOnly(1, 2, 3, 5)
	b.hearOnly(1, 2, 3, 5)
	b.DropKeyspace(&locuspb.DropKeyspaceRequest{Name: "a", Id: new(uint32(2))}, func(err error) { b.done[0] = err })
	b.hear(1, 2, 3, 5)
	wantError[*api.AmbiguousError](t, b.done[0])
}
