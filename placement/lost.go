package placement

import (
	"bytes"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// A range of a dropped keyspace may never answer again, because too many of its stores have left. Transactions would wait for it
// for ever, so the driver tells the nodes of it (rule T16). Each driver finds this out anew.

// lostAfterSuspects times SuspectAfter is how long all nodes must have been up before a range is called lost. By then a range that
// has a majority has a leader, and the driver has been given the nodes' descriptors.
const lostAfterSuspects = 4

// lostRanges are the spans of such ranges, in key order, and when to look for them next.
type lostRanges struct {
	spans []keys.Span
	due   time.Duration
}

// findLost looks for lost ranges, if it is time to.
func (d *core) findLost(now time.Duration) {
	wait := lostAfterSuspects * d.o.SuspectAfter
	if d.cl.countNodes(Up) < len(d.cl.nodes) || !d.cl.allReported() {
		d.lost.due = now + wait // a silent node may have a newer descriptor, and the replica that makes a majority
	}
	if len(d.cat.leaves) == 0 || now < max(d.lost.due, d.since+wait) {
		return
	}
	d.lost.due = now + d.o.SuspectAfter
	leaderless, spans := d.cl.leaderless()
	if !d.cl.knowsAllHeld() {
		spans = nil
	}
	stays := func(rep topology.Replica) bool { return !d.cat.leaves[rep.Store].GetLeft() }
	for _, r := range slices.Concat(d.cl.tile().list, leaderless) {
		if d.cl.leaseholder(r) == 0 && !r.desc.Quorum(stays) {
			spans = append(spans, r.desc.Span)
		}
	}
	spans = slices.DeleteFunc(spans, func(s keys.Span) bool { return !d.unused(s) })
	slices.SortFunc(spans, func(a, b keys.Span) int { return bytes.Compare(a.Start, b.Start) })
	if !slices.EqualFunc(spans, d.lost.spans, keys.Span.Equal) {
		d.lost.spans = spans
		d.cl.version++
	}
}

// knowsAllHeld says whether the driver has a descriptor for each replica of each node. Then no node has a replica in a part of the
// key space for which it has none.
func (c *cluster) knowsAllHeld() bool {
	unknown := func(id uint64) bool { return c.ranges[ids.RangeID(id)] == nil && c.remembered[ids.RangeID(id)] == nil }
	for _, n := range c.nodes {
		if slices.ContainsFunc(n.holding, unknown) {
			return false
		}
	}
	return true
}

// among counts the lost ones of some ranges and holes.
func (l *lostRanges) among(ranges []*rangeState, holes []keys.Span) (n int) {
	for _, s := range l.spans {
		if slices.ContainsFunc(holes, s.Equal) || slices.ContainsFunc(ranges, func(r *rangeState) bool { return r.desc.Span.Equal(s) }) {
			n++
		}
	}
	return n
}

func (l *lostRanges) wire() (spans []*locuspb.Span) {
	for _, s := range l.spans {
		spans = append(spans, api.SpanToProto(s))
	}
	return spans
}
