package replicacheck

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// check is one comparison of a range's replicas. Its steps follow each other, so it needs no lock.
type check struct {
	o    *Options
	id   ids.RangeID
	done func(*locuspb.CheckRangeResponse)
}

// round is the digests of all voters as of one timestamp.
type round struct {
	desc    *topology.Descriptor
	ts      hlc.Timestamp
	answers []answer
	verdict
}

// answer is the response of one voter, or the reason why there is none.
type answer struct {
	topology.Replica
	resp *locuspb.DigestRangeResponse
	err  error
}

func (k *check) begin() {
	k.compare(0, locuspb.DigestRangeRequest_SUM, func(first *round) {
		switch {
		case first.result == locuspb.CheckResult_CHECK_RESULT_UNCHECKED:
			k.done(k.response(first))
		case first.result == locuspb.CheckResult_CHECK_RESULT_EQUAL || first.marked:
			k.tell(first, k.response(first))
		default:
			k.compare(first.ts, locuspb.DigestRangeRequest_PARTS, func(second *round) { k.confirm(first, second) })
		}
	})
}

// compare asks all voters for their digests as of a closed timestamp above another, and judges them.
func (k *check) compare(above hlc.Timestamp, kind locuspb.DigestRangeRequest_Kind, then func(*round)) {
	k.o.Host.ClosedTimestamp(k.id, above, func(d *topology.Descriptor, ts hlc.Timestamp, err error) {
		switch {
		case err != nil:
		case d.Joint():
			err = errors.New("the range's replicas are being changed")
		case len(d.Voters()) < 2:
			err = errors.New("the range has only one voter")
		}
		if err != nil {
			then(&round{verdict: verdict{reason: err.Error()}})
			return
		}
		r := &round{desc: d, ts: ts}
		request := func(to topology.Replica) *locuspb.DigestRangeRequest { return r.request(kind, to) }
		askAll(k.o.Host, d.Voters(), request, func(answers []answer) {
			r.answers, r.verdict = answers, judge(answers)
			then(r)
		})
	})
}

// request returns a request to one replica about the state of a round.
func (r *round) request(kind locuspb.DigestRangeRequest_Kind, to topology.Replica) *locuspb.DigestRangeRequest {
	return &locuspb.DigestRangeRequest{
		Kind: kind, RangeId: uint64(r.desc.ID), ReplicaId: uint64(to.ID), BoundsEpoch: r.desc.Epoch.Bounds, Timestamp: uint64(r.ts),
	}
}

// askAll sends a request to each of some replicas at once, and gives their answers in the same order.
func askAll(h Host, to []topology.Replica, request func(topology.Replica) *locuspb.DigestRangeRequest, then func([]answer)) {
	answers := make([]answer, len(to))
	var left atomic.Int64
	left.Store(int64(len(to)))
	for i, rep := range to {
		h.Ask(rep.Store, request(rep), func(resp *locuspb.DigestRangeResponse, err error) {
			answers[i] = answer{rep, resp, err}
			if left.Add(-1) == 0 {
				then(answers)
			}
		})
	}
}

// confirm ends a check whose first round has found a difference. The verdict stands if the second round has the same.
func (k *check) confirm(first, second *round) {
	resp := k.response(second)
	if second.result != first.result || !slices.Equal(second.differ, first.differ) || second.desc.Epoch.Bounds != first.desc.Epoch.Bounds {
		// Even equal digests are no pass here: a write may have replaced the record that was lost.
		resp.Result, resp.Reason = locuspb.CheckResult_CHECK_RESULT_UNCHECKED, "a difference was not confirmed at a second timestamp"
		if second.reason != "" {
			resp.Reason += ": " + second.reason
		}
		for _, rep := range resp.Replicas {
			rep.Damaged = false
		}
		k.o.Logger.Warn("the replicas of a range differ at one timestamp; it will be checked again", "range", k.id, "timestamp", first.ts, "reason", resp.Reason)
		k.done(resp)
		return
	}
	locate(k.o, second, func(report *Report) {
		file, err := k.o.Host.Save(report)
		if err != nil {
			// The replica must stop serving all the same.
			k.o.Logger.Error("the records in which replicas differ could not be saved", "range", k.id, "error", err)
		}
		resp.File = file
		resp.Differing = uint64(len(report.Differences))
		resp.More = report.Incomplete != ""
		k.o.Logger.Error("the replicas of a range differ", "range", k.id, "result", ResultName(resp.Result), "damaged", storesOf(second.differ),
			"records", resp.Differing, "file", file)
		k.tell(second, resp)
	})
}

// tell sends the verdict to all voters, which makes the damaged ones stop serving, and ends the check.
func (k *check) tell(r *round, resp *locuspb.CheckRangeResponse) {
	request := func(to topology.Replica) *locuspb.DigestRangeRequest {
		req := r.request(locuspb.DigestRangeRequest_VERDICT, to)
		req.Result, req.Damaged = resp.Result, damagedOf(resp)
		return req
	}
	askAll(k.o.Host, r.desc.Voters(), request, func(answers []answer) {
		for i, a := range answers {
			if rep := resp.Replicas[i]; rep.Damaged && a.err != nil {
				rep.Failure = fmt.Sprintf("it could not be notified: %v", a.err)
			}
		}
		k.done(resp)
	})
}

// response describes a round.
func (k *check) response(r *round) *locuspb.CheckRangeResponse {
	resp := &locuspb.CheckRangeResponse{Result: r.result, Reason: r.reason, Timestamp: uint64(r.ts), StoreId: uint64(k.o.Store)}
	for _, a := range r.answers {
		rep := &locuspb.CheckedReplica{
			StoreId: uint64(a.Store), ReplicaId: uint64(a.ID), Sum: a.resp.GetSum(), Records: a.resp.GetCount(),
			Damaged: slices.Contains(r.differ, a.Replica),
		}
		if a.err != nil {
			rep.Failure = a.err.Error()
		}
		resp.Replicas = append(resp.Replicas, rep)
	}
	return resp
}

// damagedOf returns the ids of the replicas that a check has found damaged.
func damagedOf(resp *locuspb.CheckRangeResponse) (out []uint64) {
	for _, rep := range resp.Replicas {
		if rep.Damaged {
			out = append(out, rep.ReplicaId)
		}
	}
	return out
}

func storesOf(replicas []topology.Replica) (out []ids.StoreID) {
	for _, rep := range replicas {
		out = append(out, rep.Store)
	}
	return out
}
