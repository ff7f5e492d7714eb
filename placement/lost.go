package placement

import (
	"bytes"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// Rule T16: Transactions stop waiting only for a permanently lost range.
// A range of a dropped keyspace may never answer again, and transactions would wait for it for ever. Each placement
// driver finds this out anew, and declares a range lost when all of the following hold:
//
//   - Its keyspace has been dropped.
//   - So many of its stores have left the cluster (rule L5) that the rest are not a majority, or no node has a replica.
//   - All remaining nodes have been up for 20 s (by default) and the range still has no leader. This guards against a
//     stale descriptor in the placement driver.
//
// Lost spans are distributed with the cluster map. A lock whose anchor is lost is released without its writes, and an
// unlock message to a lost range counts as delivered.
//
// Without it: keys in other keyspaces stay locked forever. If the drop alone were enough, the anchor's nodes could
// return and find the locks of an acknowledged transaction gone (rule T15). The same could happen if an unresponsive
// node had become a voter without the placement driver's knowledge.
//
// Also enforced in package server (answerForLost).
//
// Tests: TestT16RangesAreLostWithTheirMajority, TestT16WhatTheDriverMustKnow in placement;
// TestT16TransactionsEndWithoutALostRange in server.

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
	if len(d.cat.leaves) == 0 || now < max(d.lost.due, d.since+wait) || !d.counted() {
		return
	}
	d.lost.due = now + d.o.SuspectAfter
	spans := lists.Map(d.cl.list(listUnknown).all(), func(r *rangeState) keys.Span { return r.desc.Span })
	isNew := func(s keys.Span) bool { return d.unused(s) && !slices.ContainsFunc(d.lost.spans, s.Equal) }
	if slices.ContainsFunc(spans, isNew) && !d.cl.knowsAllHeld() {
		spans = nil
	}
	stays := func(rep topology.Replica) bool { return !d.cat.leaves[rep.Store].GetLeft() }
	for _, r := range d.cl.list(listUnled).all() {
		if r.source != unknown && !r.desc.Quorum(stays) {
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
	unknown := func(id ids.RangeID) bool { return c.ranges[id] == nil && c.remembered[id] == nil }
	for _, n := range c.nodes {
		if n.holds(unknown) {
			return false
		}
	}
	return true
}

// among counts the tiles that are lost.
func (l *lostRanges) among(t *tiling) int {
	return lists.Count(l.spans, func(s keys.Span) bool { return t.find(s.Start).desc.Span.Equal(s) })
}

func (l *lostRanges) wire() (spans []*locuspb.Span) {
	for _, s := range l.spans {
		spans = append(spans, api.SpanToProto(s))
	}
	return spans
}
