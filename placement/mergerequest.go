package placement

import (
	"cmp"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
)

// mergeRequestLife is how long the driver works on a requested merge after its caller has last asked.
const mergeRequestLife = 3 * time.Second

// mergeAttempts is what the driver remembers about merging a range with its right neighbour.
type mergeAttempts struct {
	requested      ids.RangeID // the neighbour that a user has named
	requestedUntil time.Duration
	failures       int
	refusal        error // of the last attempt
	retryAt        time.Duration
}

// failed delays the next attempt. Other operators of the range are not delayed.
func (m *mergeAttempts) failed(now time.Duration, why error) {
	m.failures++
	m.refusal, m.retryAt = why, now+backoff(m.failures)
	if now < m.requestedUntil {
		m.retryAt = now + transferRefusal
	}
}

func reasonOf(err error) string {
	if err == nil {
		return "the last attempt had no effect"
	}
	return strings.TrimPrefix(err.Error(), "locus: ")
}

// MergeRange makes the planner merge a range with its right neighbour, and reports the progress. It does not wait: the
// caller repeats the request as locuspb.MergeRangeRequest describes, which also carries it over to the next driver.
func (d *Driver) MergeRange(req *locuspb.MergeRangeRequest) (resp *locuspb.MergeRangeResponse, err error) {
	d.step(func(c *core) {
		if err = cmp.Or(c.ready(), c.needVersion(version.Merges)); err == nil {
			resp, err = c.requestMerge(req)
		}
	})
	return resp, err
}

func (d *core) requestMerge(req *locuspb.MergeRangeRequest) (*locuspb.MergeRangeResponse, error) {
	if req.Right != nil {
		named, err := api.DescriptorFromProto(req.Right)
		if err != nil {
			return nil, invalid("%v", err)
		}
		if d.cl.tile().hasEnded(named) {
			return &locuspb.MergeRangeResponse{Right: req.Right, Merged: true}, nil
		}
	}
	left, right, err := d.mergeable(ids.RangeID(req.RangeId))
	switch {
	case err != nil:
		return nil, err
	case req.Right == nil:
		left.merge.refusal, left.merge.retryAt = nil, 0
		return &locuspb.MergeRangeResponse{Right: right.wire}, nil
	case ids.RangeID(req.Right.RangeId) != right.id:
		return nil, invalid("range %d was split during the merge, and range %d is not its neighbour", left.id, req.Right.RangeId)
	case api.CodeOf(left.merge.refusal) == api.CodeInvalidArgument:
		left.merge.requestedUntil = 0
		return nil, left.merge.refusal
	}
	now := d.o.Now()
	if now >= left.merge.requestedUntil {
		d.askForHeartbeats()
	}
	left.merge.requested = right.id
	left.merge.requestedUntil = now + mergeRequestLife
	d.replan = true
	d.cl.touch(left)
	e := Explain(d.planInput(now, left), d.o.Limits, func(r *RangeView) bool { return r.Desc.ID == left.id })[0]
	return &locuspb.MergeRangeResponse{Right: right.wire, Waits: e.Waits}, nil
}

// mergeable returns a range and its right neighbour, if a user may merge them.
func (d *core) mergeable(id ids.RangeID) (left, right *rangeState, err error) {
	if left = d.cl.ranges[id]; left == nil {
		return nil, nil, d.unknownRange(id)
	}
	if left.desc.Span.End == nil {
		return nil, nil, invalid("range %d can't be merged: it is the last range of the cluster", id)
	}
	if right = d.cl.rightOf(left); right == nil {
		return nil, nil, &api.UnavailableError{Reason: "the next range is not known at the moment"}
	}
	if _, forbidden := d.mergePolicy(left, right); forbidden != "" {
		return nil, nil, invalid("range %d can't be merged: %s", id, forbidden)
	}
	after := d.spreadOf(left)
	after.Ranges--
	if size, limit := left.bytes+right.bytes, d.o.Limits.sizes().SplitAbove(after); size > limit {
		return nil, nil, invalid("ranges %d and %d have %s together, and a range is split above %s",
			id, right.id, humanize.IBytes(size), humanize.IBytes(limit))
	}
	return left, right, nil
}
