package placement

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/rangesize"
	"github.com/locuskv/locus/internal/protocol/version"
)

// The default merge policies. A keyspace that was created before version.Merges has no policy and does not merge,
// because the boundaries that its users requested are not marked.
const (
	newKeyspaceMerge     = api.MergeOn
	droppedKeyspaceMerge = api.MergeAll
)

// initialMerge is the policy in the record of a keyspace that is created at a cluster version.
func initialMerge(requested uint32, at version.Number) uint32 {
	if at < version.Merges {
		return 0
	}
	return cmp.Or(requested, uint32(newKeyspaceMerge))
}

// checkMergePolicy returns an error if the cluster can't follow a policy.
func (d *core) checkMergePolicy(policy uint32) error {
	switch api.MergePolicy(policy) {
	case 0, api.MergeOff:
		return nil
	case api.MergeOn, api.MergeAll:
		return d.needVersion(version.Merges)
	}
	return invalid("merge policy %d is not known", policy)
}

// rightOf returns the range that begins where r ends; nil if none is known.
func (c *cluster) rightOf(r *rangeState) *rangeState {
	end := r.desc.Span.End
	if right, ok := c.tiles.at(end); ok && end != nil && equalKey(right.desc.Span.Start, end) {
		return right
	}
	return nil
}

// leftOf returns the range that ends where r begins; nil if none is known.
func (c *cluster) leftOf(r *rangeState) *rangeState {
	if left := c.tiles.before(r.desc.Span.Start); left != nil && left.source == reported {
		return left
	}
	return nil
}

// mergesWith returns the right neighbour of a range if the planner may want to merge the two, or else nil.
func (d *core) mergesWith(now time.Duration, r *rangeState) *rangeState {
	n := d.neighbourOf(now, r)
	if right := d.cl.ranges[n.Range]; right != nil && (n.Requested || right.cold && r.bytes+right.bytes < n.Below) {
		return right
	}
	return nil
}

// neighbourOf returns the range with which r is allowed to merge at present.
func (d *core) neighbourOf(now time.Duration, r *rangeState) (n Neighbour) {
	requested := now < r.merge.requestedUntil
	if !requested && !r.cold || d.cat.version.at < version.Merges {
		return n
	}
	right := d.cl.rightOf(r)
	if right == nil {
		return n
	}
	policy, forbidden := d.mergePolicy(r, right)
	n.Requested = requested && r.merge.requested == right.id
	if forbidden == "" && (n.Requested || removesBoundary(policy, right)) {
		n.Range, n.Below = right.id, d.mergeBelow(r)
	}
	if now < r.merge.retryAt {
		pause := max((r.merge.retryAt - now).Round(time.Second), time.Second)
		n.Refusal = fmt.Sprintf("%s (at the last attempt; the next is in %s)", reasonOf(r.merge.refusal), pause)
	}
	return n
}

// spreadOf returns what the sizes of a range depend on (rule L28).
func (d *core) spreadOf(r *rangeState) rangesize.Keyspace {
	k := rangesize.Keyspace{Nodes: len(d.cl.nodes), Upgraded: d.cat.version.at >= version.LargeRanges}
	if ks := d.keyspaceOf(r); ks != nil {
		k.Ranges = d.cl.lists[listKeyspace][int64(ks.Id)].len()
	}
	return k
}

func (d *core) mergeBelow(r *rangeState) uint64 { return d.o.Limits.sizes().MergeBelow(d.spreadOf(r)) }

// removesBoundary reports whether a policy lets a range merge into its left neighbour automatically.
func removesBoundary(policy api.MergePolicy, right *rangeState) bool {
	return policy == api.MergeAll || policy == api.MergeOn && !right.desc.Pinned
}

// mergePolicy returns the policy for two neighbours, or the reason why they must not merge even on request (rule M1).
func (d *core) mergePolicy(left, right *rangeState) (policy api.MergePolicy, forbidden string) {
	both := keys.Span{Start: left.desc.Span.Start, End: right.desc.Span.End}
	switch ks := d.keyspaceOf(left); {
	case left.id == ids.SystemRange || IsOwn(ks.GetName()):
		return 0, "it holds the cluster's own data"
	case ks == nil:
	case !keys.KeyspaceBounds(ids.KeyspaceID(ks.Id)).ContainsSpan(both):
		return 0, "it is the last range of its keyspace"
	case ks.Creating:
		return 0, "its keyspace is still being created"
	case strings.HasPrefix(ks.Name, keys.RestoringPrefix): // its empty ranges have yet to be loaded
		return 0, "its keyspace is still being restored"
	default:
		return api.MergePolicy(ks.Merge), ""
	}
	if !d.unused(both) {
		return 0, "the next range does not belong to a dropped keyspace"
	}
	// A range that reaches into other keyspaces has been merged, so these have no data.
	for _, r := range []*rangeState{left, right} {
		if id, _ := keys.KeyspaceOf(r.desc.Span.Start); d.cat.dropped[id] != nil {
			return 0, "the data of a dropped keyspace is still being deleted"
		}
	}
	return droppedKeyspaceMerge, ""
}
