package client

import (
	"context"
	"errors"
	"slices"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
)

// Two reads that find the same version of a record prove that it has not changed in between. Two that find no record
// prove nothing, because one may have come and gone. Only the history of the range shows that (rules C24 and T14).

// period is the history of a span of global keys above one timestamp, and up to another.
type period struct {
	span       keys.Span
	from, upTo Timestamp
}

func (p period) empty() bool { return p.from >= p.upTo }

// behind returns the period of the keys that follow a first part of its span.
func (p period) behind(first keys.Span) period {
	p.span.Start = first.End
	return p
}

// writtenIn returns a global key that was put or deleted in one of some periods, or nil. An expiry is not a write.
func (db *DB) writtenIn(ctx context.Context, periods []period) ([]byte, error) {
	for {
		periods = slices.DeleteFunc(periods, period.empty)
		if len(periods) == 0 {
			return nil, nil
		}
		answers, err := db.doBeside(ctx, convert(periods, func(p period) clientcore.Op {
			return changesOp(ctx, &locuspb.ChangesRequest{
				Span: api.SpanToProto(p.span), From: uint64(max(p.from, 1)), UpTo: uint64(p.upTo), MaxBytes: 1,
			})
		}))
		if err != nil {
			return nil, err
		}

		// A page may end early: at the end of its range, or at the lock of a transaction (rule T13).
		var rest []period
		for i, done := range answers {
			p, page := periods[i], done.Response.GetChanges()
			if len(page.GetChanges()) > 0 {
				return page.Changes[0].Key, nil
			}
			covered := api.SpanFromProto(page.GetSpan())
			rest = append(rest, period{covered, Timestamp(page.GetTo()), p.upTo})
			if !covered.ContainsSpan(p.span) {
				rest = append(rest, p.behind(covered))
			}
		}
		periods = rest
	}
}

func changesOp(ctx context.Context, req *locuspb.ChangesRequest) clientcore.Op {
	return clientcore.Op{Token: tokenOf(ctx), Request: &locuspb.Request{Op: &locuspb.Request_Changes{Changes: req}}}
}

// changedIn is writtenIn for a validation, which fails if the history is not kept.
func (db *DB) changedIn(ctx context.Context, periods []period) ([]byte, error) {
	changed, err := db.writtenIn(ctx, slices.Clone(periods))
	if errors.As(err, new(*api.TimestampUnavailableError)) {
		return periods[0].span.Start, nil
	}
	return changed, err
}

// untilNow cuts periods at the boundaries of ranges, and ends each part at the latest with the writes that have taken
// effect so far. It leaves out the ranges that have had no entry since, whose history would cost them one.
func (db *DB) untilNow(ctx context.Context, periods []period) ([]period, error) {
	var parts []period
	for _, p := range periods {
		for _, tile := range db.tilesOf(ctx, []keys.Span{p.span}) {
			parts = append(parts, period{tile, p.from, p.upTo})
		}
	}

	// A get has the timestamp of its range's last entry. A scan also waits for the locks of its whole span.
	var ops []clientcore.Op
	for _, p := range parts {
		scan := &locuspb.ScanRequest{Span: api.SpanToProto(p.span), KeysOnly: true, MaxBytes: 1}
		ops = append(ops, gets(ctx, [][]byte{p.span.Start}, nil, withoutValues)[0], clientcore.Op{
			Token: tokenOf(ctx), Request: &locuspb.Request{Op: &locuspb.Request_Scan{Scan: scan}},
		})
	}
	answers, err := db.doBeside(ctx, ops)
	if err != nil {
		return nil, err
	}

	var open, moved []period
	for i, p := range parts {
		get, scan := answers[2*i], answers[2*i+1]
		split := !scan.Covered.ContainsSpan(p.span)
		if split {
			moved = append(moved, p.behind(scan.Covered))
			p.span.End = scan.Covered.End
		}
		if split || Timestamp(get.Response.Timestamp) > p.from {
			p.upTo = min(p.upTo, Timestamp(scan.Response.GetScan().GetReadTimestamp()))
			open = append(open, p)
		}
	}
	if len(moved) == 0 {
		return open, nil
	}
	moved, err = db.untilNow(ctx, moved)
	return append(open, moved...), err
}

// doBeside is doMany within the bound on the requests that scans make ahead, so that many validations at once do not fill
// the client's queue.
func (db *DB) doBeside(ctx context.Context, ops []clientcore.Op) (answers []clientcore.Done, _ error) {
	for len(ops) > 0 {
		extra := db.ahead.Borrow(len(ops) - 1)
		err := db.doMany(ctx, ops[:1+extra], func(d *clientcore.Done) { answers = append(answers, *d) })
		db.ahead.Return(extra)
		if err != nil {
			return nil, err
		}
		ops = ops[1+extra:]
	}
	return answers, nil
}
