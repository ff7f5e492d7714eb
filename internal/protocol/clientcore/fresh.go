package clientcore

import (
	"bytes"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// maxChildren bounds the requests for clocks of all fresh timestamps together; one timestamp may exceed it. They don't
// count against Options.MaxOps, because a few scans of many ranges would leave no room for anything else. Above the
// bound a timestamp of several ranges waits for its turn.
const maxChildren = 8 << 10

// gather begins a fresh timestamp. It asks the leaseholders of all ranges concerned for their clocks, all at once;
// each leaseholder checks its leadership before it answers. The highest of these clocks and of the token is at or
// above every write that was acknowledged before, whatever the clocks of clients and gateways show (rule C2).
func (c *Core) gather(o *op) {
	tiles, ok := c.routes.tile(o.span)
	if !ok {
		c.park(o)
		return
	}
	c.timers.set(o, o.deadline)
	tiles = slices.DeleteFunc(tiles, func(tile keys.Span) bool { return !o.concerns(tile) })
	if len(tiles) > 1 && c.children >= maxChildren {
		o.phase = phaseQueued
		c.queued = queue(c.queued, o)
		return
	}
	o.phase, o.pending = phaseGather, len(tiles)
	for _, tile := range tiles {
		c.addChild(o, tile)
		if o.phase == phaseDone {
			return
		}
	}
}

// gatherQueued begins the fresh timestamps that have waited, oldest first, as far as there is room for their children.
func (c *Core) gatherQueued() {
	for len(c.queued) > 0 && c.children < maxChildren {
		o := c.queued[0]
		c.queued[0], c.queued = nil, c.queued[1:]
		if o.phase == phaseQueued {
			c.gather(o)
		}
	}
}

// concerns says whether a fresh timestamp needs the clock of a part of its span.
func (o *op) concerns(part keys.Span) bool {
	if o.keys == nil {
		return true
	}
	i, _ := slices.BinarySearchFunc(o.keys, part.Start, bytes.Compare)
	return i < len(o.keys) && part.Contains(o.keys[i])
}

func (c *Core) addChild(parent *op, tile keys.Span) {
	child := &op{
		slot: -1, kind: kindRead, key: tile.Start, span: tile, deadline: parent.deadline, parent: parent,
		token: parent.token, trace: parent.trace,
		tmpl: &locuspb.Request{Op: &locuspb.Request_ClockAt{ClockAt: &locuspb.ClockRequest{
			Span: api.SpanToProto(tile), WillRead: parent.willRead,
		}}},
	}
	c.children++
	c.add(child)
	c.dispatch(child)
}

// childDone handles the clock of one range. If the range was split since and covered less than the child's span,
// childDone asks for the rest too, so that no part of the span is skipped.
func (c *Core) childDone(child *op, d Done) {
	c.children--
	parent := child.parent
	if parent.phase == phaseDone {
		return
	}
	if d.Err != nil {
		c.finish(parent, Done{Err: d.Err})
		return
	}
	parent.clock = max(parent.clock, hlc.Timestamp(d.Response.GetClockAt().GetClock()))
	rest := keys.Span{Start: d.Covered.End, End: child.span.End}
	if d.Covered.End != nil && (rest.End == nil || bytes.Compare(rest.Start, rest.End) < 0) && parent.concerns(rest) {
		c.addChild(parent, rest)
		return
	}
	parent.pending--
	if parent.pending == 0 {
		c.finish(parent, Done{Timestamp: max(parent.clock, parent.token, c.token)})
	}
}

// dropChildren removes the unfinished children of a fresh timestamp that has ended.
func (c *Core) dropChildren(parent *op) {
	if parent.pending == 0 {
		return
	}
	for o := c.live.first; o != nil; {
		next := o.next
		if o.parent == parent {
			c.finish(o, Done{})
		}
		o = next
	}
}

// blocker is the operation whose last error explains why o is not done: o itself or, for a fresh timestamp, a child
// that has failed so far.
func (c *Core) blocker(o *op) *op {
	if o.phase != phaseGather {
		return o
	}
	for child := c.live.first; child != nil; child = child.next {
		if child.parent == o && child.lastErr != nil {
			return child
		}
	}
	return o
}
