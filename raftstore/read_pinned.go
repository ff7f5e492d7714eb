package raftstore

import (
	"bytes"
	"cmp"
	"context"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/internal/overlay"
)

// Pinned is one linearizable state of a range, for a reader that does not know its keys in advance. Its reads are like
// those of a Home, but need neither the sequencer nor a log entry. It is not safe for concurrent use.
//
// Rule C19: A pinned state answers only what its range has decided.
// A read fails with ErrLeftHome if it covers a key that is outside the range, is locked exclusively, or has expired by the
// clock but not by the log (rule C7). The reader then starts again at a fresh timestamp.
//
// Without it: a view misses an acknowledged write that a lock has yet to deliver, or an expired record stays visible
// while its range is idle.
//
// Tests: TestC19….
type Pinned struct {
	state *readView
	view  view
}

// Pin waits until the store has confirmed that it leads the range of a request. The caller must close the result.
func Pin(ctx context.Context, s *Store, req *locuspb.Request) (*Pinned, error) {
	r, err := s.replicaFor(req)
	if err != nil || !s.clock.Anchored() {
		return nil, cmp.Or(err, ErrLeftHome)
	}
	confirmed := make(chan error, 1)
	r.confirmLeadership(hlc.Timestamp(req.Token), func(err error) { confirmed <- err })
	select {
	case err = <-confirmed:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return nil, err
	}
	v, err := r.acquireView(req.BoundsEpoch, 0)
	if err != nil {
		return nil, err
	}
	s.metrics.reads.Add(1)
	return &Pinned{v, view{store: s, seq: v.seq, rows: v.rows, overlay: &overlay.Overlay{}, at: s.clock.Now(), logged: max(v.at, v.closed)}}, nil
}

// Close releases the state.
func (p *Pinned) Close() { p.state.release() }

// Span returns the bounds of the range.
func (p *Pinned) Span() keys.Span { return p.state.desc.Span }

// Timestamp returns that of a snapshot with the same records. In an idle range it can be old.
func (p *Pinned) Timestamp() hlc.Timestamp { return p.view.logged }

// Get is like Home.Get.
func (p *Pinned) Get(key []byte) (value []byte, expires hlc.Timestamp, err error) {
	if !p.Span().Contains(key) {
		return nil, 0, ErrLeftHome
	}
	r, found, err := p.view.get(key)
	if found && r.Value == nil {
		r.Value = []byte{}
	}
	return r.Value, r.Expires, p.check(keys.KeySpan(key), err)
}

// Scan is like Home.Scan. After an error, the caller must discard the records. REQUIRES: the span is within the range.
func (p *Pinned) Scan(span keys.Span, reverse bool, f func(key, value []byte) bool) error {
	err := p.view.scanOrdered(span, reverse, func(r record) bool {
		more := f(r.Key, r.Value)
		if !more && reverse {
			span.Start = bytes.Clone(r.Key)
		} else if !more {
			span.End = keys.Next(r.Key)
		}
		return more
	})
	return p.check(span, err)
}

// check returns the error of a read that has covered a span.
func (p *Pinned) check(read keys.Span, err error) error {
	if err == nil && (p.view.expiredByClock || len(p.state.locks.ExclusiveIn(read)) > 0) {
		return ErrLeftHome
	}
	return p.view.store.failRead(err)
}
