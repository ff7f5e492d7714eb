package clientcore

import (
	"slices"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/frontier"
)

// rounds keeps the position of a Feed within FeedOptions.PositionBytes, without making it repeat any change.
//
// Ranges advance independently, so each range with a recent change needs its own piece of the position. When there are
// too many pieces, the Feed stalls until its owner begins a round. A round reads all parts up to one timestamp, and
// hands out their changes in the order of the parts, so that the pieces join from left to right:
//
//	5 9 5 7 5 8 5   -->   [  12   ] 5 8 5   -->   [     12      ]
//
// The parts' long polls continue during a round, because nodes would keep abandoned polls parked. Their pages wait for
// the end of the round. Then admit removes from them the changes that the round has already handed out.
type rounds struct {
	// short is the position before the page that is being handed out, without the progress of empty pages.
	// Invariant: short is not ahead of any part, and no change lies between short and the positions of the parts.
	short   frontier.Frontier
	stalled bool
	// left has a request for each part that the round has not finished, in key order.
	left []*FeedPart
	upTo hlc.Timestamp // 0: the round reads only existing records
}

// Stalled reports whether Next waits for BeginRound.
func (f *Feed) Stalled() bool { return f.rounds.stalled }

// InRound reports whether the request belongs to a round. Such a request is not a long poll, and the other parts wait
// until it ends.
func (p *FeedPart) InRound() bool { return p.origin != nil }

// BeginRound begins a round that covers all pages that have arrived, and reaches at least the given timestamp. It
// returns the number of parts, each of which can cost a Raft entry. REQUIRES: Stalled.
func (f *Feed) BeginRound(least hlc.Timestamp) int {
	r := &f.rounds
	r.stalled = false
	r.upTo = least
	for _, p := range f.parts {
		for _, piece := range p.done {
			r.upTo = max(r.upTo, piece.Done, hlc.Timestamp(p.arrived.GetTo()))
		}
		if !p.unavailable {
			r.left = append(r.left, &FeedPart{origin: p})
		}
	}

	// While a part still has existing records to read, the round reads only those. Reading them can take longer than
	// the retention window, and the owner holds only their timestamp, not upTo.
	if slices.ContainsFunc(r.left, func(q *FeedPart) bool { return q.origin.done.Resolved() == 0 }) {
		r.upTo = 0
	}

	for _, q := range r.left {
		f.askInRound(q, q.origin.done, len(r.left))
	}
	return len(f.parts)
}

// askInRound makes the request for the first piece that is behind the round, if there is one.
func (f *Feed) askInRound(q *FeedPart, done frontier.Frontier, shares int) {
	q.request = nil
	q.arrived = nil
	isBehind := func(p frontier.Piece) bool { return p.Existing || p.Done < f.rounds.upTo }
	if i := slices.IndexFunc(done, isBehind); i >= 0 {
		request := done[i : i+1].Request()
		request.UpTo = uint64(f.rounds.upTo)
		f.send(q, request, shares)
	}
}

// advanceRound takes the next page of the round's first part, or finishes that part. It returns false if it has to wait
// for a page.
func (f *Feed) advanceRound() bool {
	r := &f.rounds
	switch q := r.left[0]; {
	case q.arrived != nil:
		f.part = q.origin
		f.page = q.arrived
		f.taken = 0
		f.askInRound(q, f.part.done.After(f.page, len(f.page.Changes)), 1)
	case q.request == nil: // the part has reached upTo
		r.short = r.short.Raise(q.origin.done.Span(), r.upTo)
		r.left = r.left[1:]
	case q.unavailable: // a longer position is better than waiting for a range that may be lost
		q.origin.unavailable = true
		r.left = r.left[1:]
	default:
		return false
	}
	return true
}

// admit removes from a part's page the changes that rounds have already handed out, and reports whether the Feed may
// hand out the rest. If changes remain and the position is already too long, the Feed stalls instead. It does not stall
// for an unavailable part, which a round would leave out.
func (f *Feed) admit(p *FeedPart) bool {
	page := p.arrived
	page.Changes = slices.DeleteFunc(page.Changes, func(c *locuspb.Change) bool {
		i := slices.IndexFunc(p.done, func(piece frontier.Piece) bool { return piece.Span.Contains(c.Key) })
		done := p.done[i]
		return !done.Existing && (page.Existing || hlc.Timestamp(c.Timestamp) <= done.Done)
	})

	f.rounds.stalled = len(page.Changes) > 0 && !p.unavailable && f.shortPosition().ExtraBytes() > f.o.PositionBytes
	return !f.rounds.stalled
}

// shortPosition returns a position after the last change that was handed out. Idle ranges share one timestamp in it.
func (f *Feed) shortPosition() frontier.Frontier {
	short := f.rounds.short
	if resolved := f.Resolved(); resolved > 0 {
		short = short.Raise(short.Span(), resolved)
	}
	if f.page != nil {
		short = short.After(f.page, f.taken)
	}
	return short
}
