package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/protocol/version"
)

// Rule C24: A linearizable read of several ranges reads twice.
// Timestamps follow real time only within a range, so a snapshot of several may show a state that never existed. GetMany,
// FreshKeys and a scan that ends within its first page therefore ask the leaseholders again, after the whole snapshot is
// read. If nothing was written since, the snapshot was the newest state at the moment in between. A record proves that
// by its version. A missing key and a span need the range's history, because a record may have come and gone. An expiry is
// no change, because nothing could keep records from expiring.
//
// Without it: a range with a fast clock acknowledges a write of a at 1100. Afterwards a range with a slow clock writes z at
// 1000, and a scan at 1050 shows z without a.
//
// Tests: TestC24… in internal/suites/goclient; the simulation (relay.go).

// validatedRead is a read of several ranges.
type validatedRead struct {
	newest newest
	// try reads a snapshot, and returns a global key that has changed since, or nil.
	// tryHeld does the same while writers are held. If it can, it reads no values, which might have to wait for the
	// user's rate limit.
	try, tryHeld func() (changed []byte, err error)
	// reserve holds the writers of all that the last try has read.
	reserve func(*Tx) error
}

// validate tries a read until nothing has changed.
//
// Rule C25: A validated read that has failed holds the writers.
// It tries again with brief reservations on its keys or its span, which also stop inserts. The read is still validated, so a
// lost reservation costs only another try. A range gives its writers at least half of the time, whatever readers ask for.
// Older leaseholders hold no writers, so until the cluster is upgraded a read returns its snapshot, unless it has the
// option Linearizable.
//
// Without it: a scan of a span that is written constantly never ends.
//
// Also enforced in raftstore/internal/reserve/brief.go (cycle).
//
// Tests: TestC25….
func (k *Keyspace) validate(ctx context.Context, l *keys.Layout, read validatedRead) error {
	changed, err := read.try()
	if changed == nil {
		return err
	}

	if read.newest != linearizableOrError {
		if holds, err := k.db.holdsWriters(ctx, changed); !holds {
			return err
		}
	}

	// The transaction reads nothing itself. It has the reservations, the backoff and the deadline.
	_, err = raw{k.db}.Transact(idempotency.Without(ctx), rawclient.TxOptions{}, func(tx *Tx) (err error) {
		tx.keyspaces = map[ids.KeyspaceID]txKeyspace{l.ID: {k, l}}
		tx.noteConflict(changed)
		if err := read.reserve(tx); err != nil {
			return err
		}
		for range 2 { // the first try may meet writes that began before the reservations
			if changed, err = read.tryHeld(); changed == nil {
				return err
			}
		}
		return errRunAgain
	})
	if errors.As(err, new(*ConflictError)) {
		return fmt.Errorf("%w; it was a linearizable read, so read fewer keys, or a snapshot", err)
	}
	return err
}

// holdsWriters reports whether all leaseholders know brief reservations. It may ask that of a global key.
func (db *DB) holdsWriters(ctx context.Context, key []byte) (bool, error) {
	if db.upgraded.Load() {
		return true, nil
	}
	begin := &locuspb.ChangesRequest{Kind: locuspb.ChangesRequest_BEGIN, Span: api.SpanToProto(keys.KeySpan(key))}
	answers, err := db.answersTo(ctx, []clientcore.Op{changesOp(ctx, begin)})
	if err != nil || version.Number(answers[0].GetChanges().GetClusterVersion()) < version.SafeDefaults {
		return false, err
	}
	db.upgraded.Store(true)
	return true, nil
}

// reserveBriefly takes brief reservations of spans, or of their starts if they have no end. It reports whether it has got
// them all.
func (tx *Tx) reserveBriefly(spans []keys.Span) (all bool, _ error) {
	claims := convert(spans, func(s keys.Span) claim {
		return claim{key: s.Start, end: s.End, always: true, shared: true, brief: true}
	})
	all = true
	for _, wait := range []time.Duration{0, longestWait} {
		answers, err := tx.ask(claims, min(wait, budget(tx.ctx, tx.db.o.Timeout)/2))
		if err != nil {
			return false, err
		}
		var queued []claim
		for i, resp := range answers {
			switch get := resp.GetGet(); {
			case get.GetReserved():
				tx.hold(claims[i].key)
			case get.GetQueued():
				queued = append(queued, claims[i])
			default:
				all = false
			}
		}
		claims = queued

		// A reader must hold something before it waits in several ranges, or two could wait for each other.
		if len(claims) > 0 && tx.reserved.sample() == nil {
			if _, err := tx.await(claims[0]); err != nil {
				return false, err
			}
		}
	}
	return all, nil
}

// validateKeys reads global keys linearizably. It begins with first, which gets them from a fresh snapshot, and returns 0
// if those answers hold. Otherwise, or if first is nil, it returns a timestamp at which the caller has to read the keys.
func (k *Keyspace) validateKeys(
	ctx context.Context, l *keys.Layout, global [][]byte, n newest, first func() ([]*locuspb.Response, error),
) (at Timestamp, err error) {
	db := k.db
	versions := func() ([]*locuspb.Response, error) {
		seen := max(db.driver.Token(), tokenOf(ctx))
		answers, err := db.getLatest(ctx, global, withoutValues)
		if err == nil {
			at, err = db.align(ctx, global, answers, seen, withoutValues)
		}
		return answers, err
	}
	if first == nil {
		first = versions
	}
	try := func(read func() ([]*locuspb.Response, error)) func() ([]byte, error) {
		return func() ([]byte, error) {
			answers, err := read()
			if err != nil {
				return nil, err
			}
			return db.changedKey(ctx, global, answers)
		}
	}
	reserve := func(tx *Tx) error {
		sorted := slices.CompactFunc(slices.SortedFunc(slices.Values(global), bytes.Compare), bytes.Equal)
		if len(sorted) > reserveAllUpTo {
			// A range declines a span in which the user may not read all keys.
			if all, err := tx.reserveBriefly(db.spansByRange(sorted)); all || err != nil {
				return err
			}
		}
		_, err := tx.reserveBriefly(convert(sorted, func(key []byte) keys.Span { return keys.Span{Start: key} }))
		return err
	}
	err = k.validate(ctx, l, validatedRead{n, try(first), try(versions), reserve})
	return at, err
}

// changedKey returns one of some global keys that was written since the answer to its get, or nil.
func (db *DB) changedKey(ctx context.Context, global [][]byte, answers []*locuspb.Response) ([]byte, error) {
	latest, err := db.answersTo(ctx, gets(ctx, global, nil, withoutValues))
	if err != nil {
		return nil, err
	}
	var missing []period
	for i, now := range latest {
		was := answers[i]
		if !now.GetGet().GetFound() {
			missing = append(missing, period{keys.KeySpan(global[i]), Timestamp(was.Timestamp), Timestamp(now.Timestamp)})
		} else if itemRead(now.GetGet()).Timestamp != itemRead(was.GetGet()).Timestamp {
			return global[i], nil
		}
	}
	return db.changedIn(ctx, missing)
}

var errLongScan = &InvalidArgumentError{
	Reason: "a scan of several ranges is linearizable only if it ends within its first page: " +
		"set a lower limit, scan in a transaction, or read a snapshot",
}

// openValidated is open for a scan that is linearizable if it ends within its first page.
func (s *scanner) openValidated(ctx context.Context, whole keys.Span) error {
	initial, passed := *s, whole
	try := func() (changed []byte, err error) {
		s.close()
		*s = initial
		if err := s.open(ctx, whole); err != nil || !s.fresh {
			return nil, err
		}
		if _, _, err := s.fill(ctx); err != nil {
			return nil, err
		}
		switch {
		case !s.more():
			passed, changed, err = s.changedKey(ctx, whole)
		case initial.o.requiresLinearizable():
			err = errLongScan
		}
		return changed, err
	}
	reserve := func(tx *Tx) error {
		_, err := tx.reserveBriefly(s.ks.db.tilesOf(ctx, []keys.Span{passed}))
		return err
	}
	return s.ks.validate(ctx, s.layout, validatedRead{initial.o.newest, try, try, reserve})
}

// changedKey returns the part of a span that the pages in s.read cover, which are the whole scan, and a global key in it
// that was written since, or nil.
func (s *scanner) changedKey(ctx context.Context, span keys.Span) (passed keys.Span, changed []byte, err error) {
	if s.o.limit > 0 {
		if span, err = s.withinLimit(ctx, span); err != nil {
			return span, nil, err
		}
	}
	db := s.ks.db
	if first, known := db.driver.FirstRange(span, false); known && first.ContainsSpan(span) {
		return span, nil, nil // a snapshot of one range is linearizable
	}

	since, err := db.untilNow(ctx, []period{{span, Timestamp(s.o.consistency.Timestamp), Timestamp(hlc.Max)}})
	if err != nil {
		return span, nil, err
	}
	changed, err = db.changedIn(ctx, since)
	return span, changed, err
}

// withinLimit returns the part of a span that the scan passes until the pages in s.read reach its limit.
func (s *scanner) withinLimit(ctx context.Context, span keys.Span) (keys.Span, error) {
	var last []byte
	preview := *s
	for _, page := range s.read {
		more, err := preview.emit(ctx, page, func(item Item, _ error) bool {
			last = item.Key
			return true
		})
		if err != nil {
			return span, err
		}
		if !more {
			return spanUpTo(span, s.layout.Encode(last), s.o.reverse), nil
		}
	}
	return span, nil
}

// inOneRange reports whether the cached routes have some global keys in the same range.
func (db *DB) inOneRange(global [][]byte) bool {
	if len(global) <= 1 {
		return true
	}
	span, known := db.driver.RangeOf(global[0])
	return known && span.ContainsSpan(spanOfKeys(global))
}

// spansByRange returns the span from the first to the last of the sorted global keys in each range.
func (db *DB) spansByRange(sorted [][]byte) (spans []keys.Span) {
	for some := range keysByRange(db.driver, sorted) {
		spans = append(spans, spanOfKeys(some))
	}
	return spans
}

// spanOfKeys returns the smallest span that has all of some keys.
func spanOfKeys(global [][]byte) keys.Span {
	return keys.Span{Start: slices.MinFunc(global, bytes.Compare), End: keys.Next(slices.MaxFunc(global, bytes.Compare))}
}

// spanUpTo returns the part of a span that a scan has passed when it has yielded a key.
func spanUpTo(span keys.Span, last []byte, reverse bool) keys.Span {
	if reverse {
		return keys.Span{Start: last, End: span.End}
	}
	return keys.Span{Start: span.Start, End: keys.Next(last)}
}
