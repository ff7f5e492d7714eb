package placement

import (
	"slices"

	"github.com/locuskv/locus/internal/base/ordered"
	"github.com/locuskv/locus/internal/ids"
)

// listKind is a property of tiles. For most kinds there is one list for each store, or each value of a number.
type listKind uint8

const (
	// Each plan has a sample of each of these lists (window.go).

	listReplicas  listKind = iota // by store: it has a replica there
	listLeases                    // by store: that is its leaseholder
	listBusy                      // by leaseholder: it has work
	listCooling                   // by leaseholder: its lease was moved a moment ago
	listBehind                    // by store: it is large, and its replica there has not caught up
	listNeedy                     // by healthy voters: it has other voters than it should, or a damaged one
	listSplitting                 // its leaseholder proposes a split
	listMergeable                 // it may be merged with its right neighbour
	listMisplaced                 // it breaks a rule of its keyspace, or could be in more zones

	listMoving     // its replicas are being changed, or a user waits for its merge
	listKeyspace   // by keyspace: it begins there, and is reported
	listRemembered // by store: it has a replica there, and is not reported
	listAbandoned  // by store: it has a replica there, is not in use, and has no leaseholder
	listUnled      // it has no leaseholder
	listUnknown    // it has no descriptor
	listSilenced   // it has no majority because of silent stores
	listSilencedBy // by store: that is one of those stores
	listInherited  // it had no majority by the silences that earlier drivers have measured
	listKeptLease  // by leaseholder: no other voter can take over

	// These lists have only tiles that are in use (core.unused).

	listUnavailable // it has no leaseholder
	listUnreported  // no leader has reported it
	listMissed      // it has no descriptor
	listShort       // by healthy voters: it wants more
	listSpare       // by the number of voters that it can lose
	listAtRisk      // by store: it has no majority of caught-up voters without it
	listExposed     // by index in census.domains: it has no majority without that domain, and is not confined
	listConfined    // likewise, but it may use too few domains or replicas to do better
	listStranded    // by keyspace: it lacks a voter, and its strict rules allow no store that could take one
	listOutside     // by keyspace: it has a replica where its strict rules allow none

	listKinds
	sampledKinds = listMoving
)

type listKey struct {
	kind listKind
	of   int64
}

// rangeList is a set of tiles in the order of their ids, with their sums. A nil list is empty.
type rangeList struct {
	tree   ordered.Map[ids.RangeID, *rangeState]
	bytes  uint64
	weight int
	cursor ids.RangeID // where the next sample begins
}

// listing is what a tile has added to the lists.
type listing struct {
	in     []listKey
	bytes  uint64
	weight int
}

// list returns a list of a kind that has only one.
func (c *cluster) list(kind listKind) *rangeList { return c.lists[kind][0] }

func (c *cluster) listOf(kind listKind, store ids.StoreID) *rangeList {
	return c.lists[kind][int64(store)]
}

// keyspaceBytes returns the size of the reported ranges that begin in a keyspace.
func (c *cluster) keyspaceBytes(id ids.KeyspaceID) uint64 {
	return c.lists[listKeyspace][int64(id)].size()
}

// relist moves a tile to the lists that it belongs in, and reports whether these are other lists than before.
func (c *cluster) relist(r *rangeState, next listing) (changed bool) {
	old := r.listed
	for _, key := range old.in {
		l := c.lists[key.kind][key.of]
		l.bytes, l.weight = l.bytes-old.bytes, l.weight-old.weight
		if slices.Contains(next.in, key) {
			continue
		}
		ordered.AsMap(&l.tree).Delete(r.id)
		if l.len() == 0 {
			delete(c.lists[key.kind], key.of)
		}
	}
	for _, key := range next.in {
		l := c.lists[key.kind][key.of]
		if l == nil {
			l = &rangeList{}
			c.lists[key.kind][key.of] = l
		}
		l.bytes, l.weight = l.bytes+next.bytes, l.weight+next.weight
		if !slices.Contains(old.in, key) {
			ordered.AsMap(&l.tree).Set(r.id, r)
		}
	}
	changed = !slices.Equal(old.in, next.in)
	r.listed = listing{append(old.in[:0], next.in...), next.bytes, next.weight}
	return changed
}

// unlist takes a range that has left the tiling out of all lists.
func (c *cluster) unlist(r *rangeState) {
	c.relist(r, listing{})
	ordered.AsMap(&c.touched.tree).Delete(r.id)
	ordered.AsMap(&c.unplanned.tree).Delete(r.id)
}

// touch notes that a range has changed, and may belong in other lists.
func (c *cluster) touch(r *rangeState) {
	if r != nil && r.placed {
		ordered.AsMap(&c.touched.tree).Set(r.id, r)
	}
}

func (l *rangeList) len() int {
	if l == nil {
		return 0
	}
	return ordered.AsMap(&l.tree).Len()
}

func (l *rangeList) size() uint64 {
	if l == nil {
		return 0
	}
	return l.bytes
}

// from returns up to n tiles, beginning at an id. After the highest id it goes on with the lowest.
func (l *rangeList) from(id ids.RangeID, n int) (out []*rangeState) {
	n = min(n, l.len())
	for ; len(out) < n; id = 0 {
		ordered.AsMap(&l.tree).Ascend(id, func(_ ids.RangeID, r *rangeState) bool {
			out = append(out, r)
			return len(out) < n
		})
	}
	return out
}

func (l *rangeList) all() []*rangeState { return l.from(0, l.len()) }
