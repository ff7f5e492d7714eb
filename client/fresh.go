package client

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/coverage"
)

// A fresh timestamp of the whole cluster comes from the clocks of the stores (rule C13). Only the gaps that these leave,
// such as a range that is being split, need the clocks of their leaseholders (rule C2).

// freshness is what a DB remembers from one such timestamp to the next.
type freshness struct {
	// undropped are the spans of all keyspaces, present and future, except those that were found dropped; nil: all.
	undropped atomic.Pointer[[]keys.Span]
	reports   atomic.Pointer[coverage.Index]
	// lingering is set while a round that has its result still collects reports. At most one does.
	lingering atomic.Bool
	// gapsAt is when a round last left gaps, or a scan began a round to see whether they remain; nil: it left none.
	gapsAt atomic.Pointer[time.Time]
}

// allKeyspaces is the span of all keyspaces, present and future.
func allKeyspaces() keys.Span { return keys.Span{Start: keys.KeyspaceSpan(1).Start} }

// storesPatience bounds the wait for stores that would close a gap.
const storesPatience = 500 * time.Millisecond

// storeAnswer is the answer of a store, which is nil if the request has failed.
type storeAnswer struct {
	storeAddress
	resp *locuspb.StoreClockResponse
}

// askStores returns a timestamp that is fresh for all keyspaces, except in the gaps.
func (db *DB) askStores(ctx context.Context) (at Timestamp, gaps []keys.Span) {
	wanted := []keys.Span{allKeyspaces()}
	if known := db.freshness.undropped.Load(); known != nil {
		wanted = *known
	}
	round := &coverage.Round{Index: cmp.Or(db.freshness.reports.Load(), &coverage.Index{})}
	stores := db.nodes.stores()
	answers, awaited := make(chan storeAnswer, len(stores)), 0
	calls, cancel := context.WithCancel(db.life.ctx)
	for _, s := range stores {
		req := &locuspb.StoreClockRequest{Known: round.Index.Known(s.id)}
		go func() {
			resp, _ := callOne(calls, db, s.addr, true, rpc(service.StoreClock, req)) // the leaseholders report what is wrong
			answers <- storeAnswer{s, resp}
		}()
		if !s.silent {
			awaited++
		}
	}
	patience := time.NewTimer(min(budget(ctx, db.o.Timeout)/3, storesPatience))
	defer patience.Stop()
	left := len(stores)
	for awaited > 0 {
		select {
		case a := <-answers:
			left--
			if !a.silent {
				awaited--
			}
			round.Add(a.id, a.resp)
			if round.Covers(wanted) {
				awaited = 0
			}
		case <-patience.C:
			awaited = 0
		case <-ctx.Done():
			awaited = 0
		}
	}
	db.driver.Observe(round.Clock)
	at, gaps = Timestamp(db.driver.Token()), round.Gaps(wanted)
	db.freshness.reports.Store(round.Index)
	if len(gaps) == 0 {
		db.freshness.gapsAt.Store(nil)
	} else if ctx.Err() != context.Canceled {
		db.freshness.gapsAt.Store(new(time.Now()))
	}
	db.linger(round, answers, left, len(gaps) > 0, cancel)
	if Timestamp(tokenOf(ctx)) > at {
		return at, wanted // the leaseholders refuse a token from the future, and otherwise adopt it
	}
	return at, gaps
}

// linger ends a round. Unless another round does so, it collects the late answers in the background, so that a slow store
// need not send its report every time, and a silent one is noticed. After gaps, it also asks for new members.
func (db *DB) linger(round *coverage.Round, answers <-chan storeAnswer, left int, gaps bool, end func()) {
	if left == 0 && !gaps || !db.freshness.lingering.CompareAndSwap(false, true) || !db.spawn(func(life context.Context) {
		defer db.freshness.lingering.Store(false)
		defer end()
		for range left {
			a := <-answers
			round.Index = db.freshness.reports.Load()
			if a.resp == nil || len(a.resp.Coverage) > 0 {
				round.Add(a.id, a.resp)
				db.freshness.reports.Store(round.Index)
			}
		}
		if gaps {
			_ = db.fetchRoutes(life, &locuspb.RoutesRequest{Span: api.SpanToProto(allKeyspaces()), Limit: 1}) // the next round tries again
		}
	}) {
		end()
	}
}

// freshOfMany returns a fresh timestamp of a span of many ranges. The clocks of the stores wake none of them, but count
// only if they leave no gap anywhere: a gap may have the anchor of a transaction that has locked a key of the span (rule
// T11). While there are gaps, the span's leaseholders are asked at once, and the stores only in the background.
func (db *DB) freshOfMany(ctx context.Context, span keys.Span) (Timestamp, error) {
	const askAgainAfter = 5 * time.Second
	if since := db.freshness.gapsAt.Load(); since == nil {
		if at, gaps := db.askStores(ctx); len(gaps) == 0 {
			return at, nil
		}
	} else if time.Since(*since) > askAgainAfter && db.freshness.gapsAt.CompareAndSwap(since, new(time.Now())) {
		db.spawn(func(life context.Context) { db.askStores(life) })
	}
	return db.fresh(ctx, span)
}

// freshOfAll returns a fresh timestamp of all keyspaces. The ranges of a dropped one may be lost for good, so if any range
// is slow to answer, it finds out which keyspaces there are, and leaves the others out from then on. While the placement
// driver does not answer, it has to wait for all ranges.
func (db *DB) freshOfAll(ctx context.Context) (Timestamp, error) {
	const least, most = 100 * time.Millisecond, time.Second
	at, spans := db.askStores(ctx)
	if len(spans) == 0 {
		return at, nil
	}
	patience := min(budget(ctx, db.o.Timeout)/3, most)
	if patience < least {
		at, err := db.freshOfSpans(ctx, spans)
		if err != nil {
			db.spawn(func(life context.Context) { db.livingSpans(life, most) }) // for the next call
		}
		return at, err
	}
	ctx, cancel := db.limited(ctx)
	defer cancel()
	for first := true; first || 3*patience < budget(ctx, 0) && ctx.Err() == nil; first, patience = false, 2*patience {
		attempt, cancel := context.WithTimeout(ctx, patience)
		at, err := db.freshOfSpans(attempt, spans)
		cancel()
		if err == nil {
			return at, nil
		}
		if living := db.livingSpans(ctx, patience); living != nil {
			spans = intersections(spans, living)
			break
		}
	}
	return db.freshOfSpans(ctx, spans)
}

// freshOfAvailable returns a timestamp that is fresh for all keyspaces, except in the spans that have not answered.
//
// Rule C14: A snapshot without some ranges outwaits their transactions.
// If the leaseholder of a range in a gap has not answered within a second, the snapshot cannot read that range, and its
// timestamp is a second above that of the stores. It is then above the commit of each transaction whose locks these had
// logged (rule T1).
//
// Without it: a transaction locks b at 990 and commits at 1000 in a range that then loses its majority. The snapshot
// takes 995, waits for the lock of b until that range returns, and misses the acknowledged write.
//
// Tests: in internal/suites/goclient, TestC14….
func (db *DB) freshOfAvailable(ctx context.Context) (_ Timestamp, unavailable []keys.Span, _ error) {
	at, gaps := db.askStores(ctx)
	if len(gaps) == 0 {
		return at, nil, nil
	}
	tiles := db.tilesOf(ctx, gaps)
	second, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(coverage.CommitWithin, cancel).Stop()
	late := make([]bool, len(tiles))
	err := parallel.All(len(tiles), func(i int) error {
		_, err := db.freshOfSpans(second, tiles[i:i+1])
		if late[i] = err != nil && second.Err() != nil; late[i] {
			return transport.ContextError(ctx)
		}
		return err
	})
	if all, ok := err.(interface{ Unwrap() []error }); ok {
		return 0, nil, all.Unwrap()[0]
	}
	for i, tile := range tiles {
		if late[i] {
			unavailable = append(unavailable, tile)
		}
	}
	if len(unavailable) == 0 {
		return Timestamp(db.driver.Token()), nil, nil
	}
	// Refresh the living spans, so that a dropped keyspace does not delay the next snapshot.
	db.spawn(func(life context.Context) { db.livingSpans(life, time.Second) })
	db.driver.Observe(hlc.Timestamp(at).Add(coverage.CommitWithin).Next())
	return Timestamp(db.driver.Token()), unavailable, nil
}

// tilesOf cuts spans at the boundaries of ranges, as far as their routes are known within a second.
func (db *DB) tilesOf(ctx context.Context, spans []keys.Span) (tiles []keys.Span) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for _, span := range spans {
		located := db.driver.Do(ctx, clientcore.Op{Locate: &span, Deadline: budget(ctx, 0)})
		tiles = append(tiles, located.Tiles...)
		if located.Err != nil {
			tiles = append(tiles, span)
		}
	}
	return tiles
}

// freshOfSpans returns a fresh timestamp of some spans, which is at least the DB's token.
func (db *DB) freshOfSpans(ctx context.Context, spans []keys.Span) (Timestamp, error) {
	ops := make([]clientcore.Op, len(spans))
	for i, span := range spans {
		ops[i] = clientcore.Op{Fresh: &span, Token: tokenOf(ctx)}
	}
	err := db.doMany(ctx, ops, func(*clientcore.Done) {}) // each answer raises the token
	return Timestamp(db.driver.Token()), err
}

// livingSpans returns the spans of the keyspaces that there are, and sets undropped. It returns nil if the placement
// driver has not answered in time.
func (db *DB) livingSpans(ctx context.Context, within time.Duration) []keys.Span {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	list, err := db.listKeyspaces(ctx)
	if err != nil {
		return nil
	}
	spans := spansOfKeyspaces(list.Keyspaces)
	if list.NextId != 0 {
		db.freshness.undropped.Store(new(append(spans, keys.Span{Start: keys.KeyspacePrefix(ids.KeyspaceID(list.NextId))})))
	}
	return spans
}

// spansOfKeyspaces returns the spans of some keyspaces, and joins those of neighbours.
func spansOfKeyspaces(list []*locuspb.Keyspace) (spans []keys.Span) {
	slices.SortFunc(list, func(a, b *locuspb.Keyspace) int { return cmp.Compare(a.GetId(), b.GetId()) })
	for i, k := range list {
		span := keys.KeyspaceSpan(ids.KeyspaceID(k.GetId()))
		if i > 0 && list[i-1].GetId()+1 == k.GetId() {
			spans[len(spans)-1].End = span.End
		} else {
			spans = append(spans, span)
		}
	}
	return spans
}

// intersections returns the keys that are in both lists of spans.
func intersections(a, b []keys.Span) (both []keys.Span) {
	for _, x := range a {
		for _, y := range b {
			if x.Overlaps(y) {
				both = append(both, x.Intersect(y))
			}
		}
	}
	return both
}
