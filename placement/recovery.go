package placement

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/locality"
	"github.com/locuskv/locus/internal/protocol/version"
)

// How many ids a recovery skips beyond the highest that a remaining node knows (rule N8). People type the ids of stores,
// and stores join rarely.
const (
	skippedStores = 100
	skippedIDs    = 100_000
)

// ReadRecords calls f with the records that one replica of the system range has in a span.
type ReadRecords func(span keys.Span, f func(key, value []byte) error) error

func (read ReadRecords) catalog() (catalog, error) {
	c := newCatalog()
	for _, span := range loadedSpans {
		if err := read(span, func(key, value []byte) error { return c.read(Record{Key: key, Value: value}) }); err != nil {
			return c, err
		}
	}
	return c, nil
}

// RecordedKeyspaces returns the keyspaces that a replica of the system range has, in no order.
func RecordedKeyspaces(read ReadRecords) ([]*locuspb.Keyspace, error) {
	c, err := read.catalog()
	return slices.Collect(maps.Values(c.byID)), err
}

// Rule N8: The system range skips IDs.
// The snapshot that revives the system range raises the next store ID by 100, and the next range ID, the next keyspace
// ID and the driver term by 100,000, above the highest that any remaining node knows. It also adds the nodes, the
// keyspaces and the cluster version that the survivor has missed. Every node saves the keyspaces, so this works even
// without a survivor. A restored keyspace keeps the later of the names that the survivor and the newest map have for
// it.
//
// Without it: a new keyspace gets the ID, and the data, of one that the survivor never heard of.
//
// Tests: TestN8RecordsCatchUp, TestN8ARenameIsKept; in raftstore, TestN8ARevivalWritesRecords.

// RecoveredRecords returns the writes that make an outdated or empty system range safe to serve (rule N8): the counters
// skip ahead, and the nodes, the keyspaces, their renames and the cluster version that it has missed are added.
func RecoveredRecords(read ReadRecords, f *locuspb.ClusterFacts) ([]*locuspb.Mutation, error) {
	c, err := read.catalog()
	if err != nil {
		return nil, err
	}
	puts := []*locuspb.Mutation{
		putNumber(keyDriverTerm, max(c.driverTerm, f.GetMapVersion()>>32)+skippedIDs),
		putNumber(keyNextRange, max(c.nextRange, f.GetMaxRangeId()+1)+skippedIDs),
		putNumber(keyNextStore, max(c.nextStore, f.GetMaxStoreId()+1)+skippedStores),
		putNumber(keyNextKeyspace, max(c.nextKeyspace, f.GetMaxKeyspaceId()+1)+skippedIDs),
	}
	if at := numberOf(f.GetClusterVersion()); at > c.version.at {
		puts = append(puts, putMessage(recordKey(keyVersion), clusterVersion{at: at}.toProto()))
	}
	for _, n := range f.GetNodes() {
		if c.stores[ids.StoreID(n.StoreId)] == nil {
			puts = append(puts, putMessage(storeKey(n.StoreId), durableInfo(n)))
		}
	}
	for _, ks := range f.GetKeyspaces() {
		switch was := c.byID[ids.KeyspaceID(ks.Id)]; {
		case ks.Dropped:
			continue
		case was != nil && renamesLeft(ks.Name) < renamesLeft(was.Name):
			delete(c.spaces, was.Name)
			puts = append(puts, deleteKey(spaceKey(was.Name)))
		case was != nil && (ks.Strict || !was.Strict) && !locality.RulesOf(ks).IsZero(): // the survivor may have missed these rules
			locality.RulesOf(ks).Apply(was)
			puts = append(puts, putMessage(spaceKey(was.Name), was))
			continue
		case uint64(ks.Id) < c.nextKeyspace:
			continue
		}
		if old := c.spaces[ks.Name]; old != nil { // it was renamed or dropped, and nobody knows which
			old.Name = fmt.Sprintf("recovered-%d", old.Id)
			puts = append(puts, putMessage(spaceKey(old.Name), old))
		}
		c.putSpace(ks)
		puts = append(puts, putMessage(spaceKey(ks.Name), ks))
	}
	for _, id := range slices.Sorted(maps.Keys(c.unfinished)) {
		if ks := c.byID[id]; locality.BeingPlaced(ks) { // the survivor may have missed the end of its creation, so it may have data
			ks.CreatedBy = 0
			puts = append(puts, putMessage(spaceKey(ks.Name), ks))
		}
	}
	if c.spaces[defaultKeyspace] == nil {
		puts = append(puts, putMessage(spaceKey(defaultKeyspace), &locuspb.Keyspace{Name: defaultKeyspace, Id: defaultKeyspaceID}))
	}
	slices.Reverse(puts) // a batch may have each key only once, and the last write counts
	slices.SortStableFunc(puts, func(a, b *locuspb.Mutation) int { return slices.Compare(a.Key, b.Key) })
	return slices.CompactFunc(puts, func(a, b *locuspb.Mutation) bool { return equalKey(a.Key, b.Key) }), nil
}

// renamesLeft returns how often a keyspace with this name can still be renamed, which tells the later of two names.
func renamesLeft(name string) int {
	switch {
	case strings.HasPrefix(name, keys.RestoringPrefix):
		return 2
	case strings.HasPrefix(name, keys.RestoredPrefix):
		return 1
	}
	return 0
}

// FinishRecovery decommissions lost stores, however few nodes remain, and splits keyspaces off again whose bounds were
// lost (rule N9). It answers *api.UnavailableError until every range has a leaseholder, and can be repeated.
func (d *Driver) FinishRecovery(lost []uint64, done func(error)) {
	d.step(func(c *core) { c.finishRecovery(lost, done) })
}

// finishRecovery takes the last step of a recovery (package recovery).
//
// Rule N9: The lost stores are decommissioned.
// The placement driver does this however few nodes remain, provided that the cluster's version has decommissions. It
// also splits off each keyspace that shares a range because its split was lost. Ranges of dropped keyspaces are
// recovered like others, so their replicas can be emptied and moved.
//
// Without it: a single survivor lists two dead nodes for ever, or a replica without a leader keeps its node from
// leaving.
//
// Tests: in cmd/locus/internal/e2e, TestRecoverFromADeletedSecondNode, TestRecoverRangesWithoutAReplica.
func (d *core) finishRecovery(lost []uint64, done func(error)) {
	err := d.ready()
	leads := func(store uint64) bool { return d.cl.listOf(listLeases, ids.StoreID(store)).len() > 0 }
	if err == nil && (!d.recount(d.o.Now()) || d.cl.list(listUnled).len() > 0 || slices.ContainsFunc(lost, leads)) {
		err = &api.UnavailableError{Reason: "some ranges have not reported a leaseholder yet"}
	}
	if err != nil {
		d.effect(func() { done(err) })
		return
	}
	var leaves []*locuspb.Leave
	var spaces []*locuspb.Keyspace
	d.enqueue(job{
		prepare: func() (puts []*locuspb.Mutation, _ error) {
			for _, store := range lost {
				if id := ids.StoreID(store); d.cat.stores[id] != nil && d.cat.leaves[id] == nil && d.cat.version.at >= version.Placement {
					l := &locuspb.Leave{StoreId: store, Replicas: d.usageOf(id, 0).replicas}
					leaves, puts = append(leaves, l), append(puts, putMessage(leaveKey(id), l))
				}
			}
			for _, ks := range d.keyspaces(false) {
				if !ks.Creating && (d.sharesRange(ids.KeyspaceID(ks.Id)) || ks.Strict && !d.inPlace(ks, false)) {
					ks = proto.CloneOf(ks)
					ks.Creating, ks.CreatedBy = true, 0 // a strict keyspace takes no writes until it is in place (rule L45)
					spaces, puts = append(spaces, ks), append(puts, putMessage(spaceKey(ks.Name), ks))
				}
			}
			return puts, nil
		},
		commit: func() {
			for _, l := range leaves {
				d.setLeave(ids.StoreID(l.StoreId), l)
			}
			for _, ks := range spaces {
				d.await(ks, func(*locuspb.Keyspace, error) {})
			}
		},
		done: done,
	})
}

// sharesRange reports whether a range reaches beyond a keyspace.
func (d *core) sharesRange(id ids.KeyspaceID) bool {
	span := keys.KeyspaceBounds(id)
	return slices.ContainsFunc(d.cl.tile().in(span), func(r *rangeState) bool { return !span.ContainsSpan(r.desc.Span) })
}
