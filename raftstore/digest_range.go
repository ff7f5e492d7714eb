package raftstore

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Replicas have equal state as of equal closed timestamps (Invariant: I2). So each can compute a digest of that state
// when it has time, and no write waits for it. Nothing goes through Raft, and a quiesced range stays so.
//
// The digest covers the number of accepted entries, and data, key records and sessions as the engine has them. It leaves
// out Raft's index and term, because entries without a timestamp raise them. docs/internals/format.md has the bytes.
//
// Rule O11: A check does not depend on the lease.
// Digests cover the state at a closed timestamp, which is identical on every replica that can serve it, and exclude the
// Raft index and term. A deposed leaseholder's result can therefore be late, but not wrong. A replica rejects a result
// for different bounds, or for data that a snapshot has since replaced (markDamaged).
//
// Without it: replicas at different applied indexes appear to differ, and a good one is deleted.
//
// Tests: TestDigestIsOfTheTimestamp, TestASnapshotEndsDamage; the simulation (storesim/checks.go).

const (
	// digestFormat changes with anything that changes the digest of a given state.
	digestFormat = 1

	// A step reads at most digestStep records, deleted ones included, or digestStepBytes. That takes about a millisecond.
	digestStep      = 4096
	digestStepBytes = 1 << 20

	// One position in partGrain begins a part. Its hash decides that, so replicas choose the same positions, whatever
	// records they lack. When the parts have maxPartsBytes, each counted with partOverhead, the last one takes the rest.
	partGrain     = 256
	partOverhead  = 16
	maxPartsBytes = 2 << 20

	// A page has about pageBytes of records, each counted with recordOverhead and the first listedValueBytes of its value.
	pageBytes        = 256 << 10
	recordOverhead   = 48
	listedValueBytes = 4 << 10
)

// ClosedTimestamp calls done with the descriptor of a range and a timestamp above another that is closed here. If there
// is none yet, the leaseholder closes one, and any other replica fails with *api.NotLeaseholderError.
func (s *Store) ClosedTimestamp(id ids.RangeID, above hlc.Timestamp, done func(*topology.Descriptor, hlc.Timestamp, error)) {
	r := s.replica(id)
	if r == nil || s.stopped() {
		done(nil, 0, &api.RangeNotFoundError{Range: id})
		return
	}
	answer := func(err error) {
		switch st := r.snapshot(); {
		case err != nil:
			done(nil, 0, err)
		case st.desc == nil || st.gone || r.retired(st.desc):
			done(nil, 0, &api.RangeNotFoundError{Range: id})
		default:
			done(st.desc, st.applied.Closed, nil)
		}
	}
	if r.snapshot().applied.Closed > above {
		answer(nil)
		return
	}
	r.whenClosed(max(above.Next(), s.clock.Now()), answer)
}

// DigestRange answers a request of a check, on any replica, even a damaged one. It waits for up to digestTimeout until
// the timestamp is closed here. done is called once, unless the store stops; after cancel it gets an error, or the
// result.
func (s *Store) DigestRange(req *locuspb.DigestRangeRequest, done func(*locuspb.DigestRangeResponse, error)) (cancel func()) {
	id := ids.RangeID(req.RangeId)
	r := s.replica(id)
	switch {
	case r == nil || uint64(r.self) != req.ReplicaId || s.stopped():
		done(nil, &api.RangeNotFoundError{Range: id})
	case req.Timestamp == 0:
		done(nil, invalidArgument("a digest needs a timestamp"))
	case req.Kind < 0 || req.Kind > locuspb.DigestRangeRequest_VERDICT:
		done(nil, invalidArgument("the kind of digest %d is not known", req.Kind))
	case req.Kind != locuspb.DigestRangeRequest_VERDICT:
		d := &digesting{r: r, req: req, done: done, deadline: s.opts.Monotonic() + digestTimeout}
		s.addDigest(d)
		return func() { d.canceled.Store(true) }
	case slices.Contains(req.Damaged, req.ReplicaId):
		r.markDamaged(req.BoundsEpoch, hlc.Timestamp(req.Timestamp), func(err error) {
			if err != nil {
				done(nil, err)
				return
			}
			done(&locuspb.DigestRangeResponse{Format: digestFormat, Damaged: true}, nil)
		})
	default:
		done(&locuspb.DigestRangeResponse{Format: digestFormat, Damaged: r.snapshot().damaged}, nil)
	}
	return func() {}
}

// digesting is a request for a digest or for records, while it waits or is being answered.
type digesting struct {
	r        *Replica
	req      *locuspb.DigestRangeRequest
	done     func(*locuspb.DigestRangeResponse, error)
	deadline time.Duration // of the wait for the timestamp, on the monotonic clock
	canceled atomic.Bool

	v     *readPoint  // nil until the timestamp is closed here
	spans []keys.Span // engine spans that are not read yet, in order
	resp  *locuspb.DigestRangeResponse
	sum   xxhash.Digest
	part  xxhash.Digest // of the last of resp.Parts
	size  int           // of resp.Parts or resp.Records
}

// open fixes the sequence at which the engine has the state as of the timestamp. If the replica has not applied that
// far, it returns neither true nor an error.
func (d *digesting) open() (bool, error) {
	r, ts := d.r, hlc.Timestamp(d.req.Timestamp)
	r.mu.RLock()
	defer r.mu.RUnlock()
	s := &r.mu.state
	if !s.gone && (s.desc == nil || s.ingesting || s.applied.Closed < ts || s.desc.Epoch.Bounds < d.req.BoundsEpoch) {
		return false, nil
	}
	err := r.readable(s, d.req.BoundsEpoch)
	if err == nil {
		d.v, err = r.readPointLocked(s, keys.Span{}, 0, ts)
	}
	return err == nil, err
}

// begin reads the number of accepted entries, and lists the spans to read.
func (d *digesting) begin() error {
	d.resp = &locuspb.DigestRangeResponse{Format: digestFormat}
	raw, _, _, err := d.r.store.engine.Get(storefmt.LocalKey(d.r.id, storefmt.SuffixApplied), d.v.seq)
	if err != nil {
		return err
	}
	// A record that is missing or can't be decoded is damage like any other, and gives another digest.
	if applied, err := storefmt.DecodeApplied(raw); err == nil {
		d.resp.Entries = applied.Count
	}
	d.sum.Reset()
	d.part.Reset()
	_, _ = d.sum.Write(binary.BigEndian.AppendUint64(nil, d.resp.Entries)) // it never fails
	wanted := keys.Span{Start: d.req.From}
	if len(d.req.To) > 0 {
		wanted.End = d.req.To
	}
	span := d.v.desc.Span
	for _, sp := range slices.Concat([]keys.Span{storefmt.DataSpan(span)}, storefmt.RecordSpans(span), []keys.Span{storefmt.LocalSpan(d.r.id, storefmt.SuffixSession)}) {
		if sp = sp.Intersect(wanted); !sp.Empty() {
			d.spans = append(d.spans, sp)
		}
	}
	if d.req.Kind == locuspb.DigestRangeRequest_PARTS {
		d.resp.Parts = []*locuspb.DigestPart{{}}
	}
	return nil
}

// step reads the next records from the engine, past the store's caches, and reports whether the response is complete.
// An error is one of the engine.
func (d *digesting) step() (complete bool, err error) {
	if d.resp == nil {
		if err := d.begin(); err != nil {
			return false, err
		}
	}
	for records, size := 0, 0; len(d.spans) > 0; d.spans = d.spans[1:] {
		// The iterator shows deleted records, so that a long run of them is read in steps too.
		it := d.r.store.engine.NewIterator(engine.IterOptions{Span: d.spans[0], Seq: d.v.seq, Tombstones: true})
		for ; it.Valid() && records < digestStep && size < digestStepBytes && !d.pageFull(); it.Next() {
			rec := it.Record()
			records, size = records+1, size+len(rec.Key)+len(rec.Value)
			if !rec.Deleted {
				d.add(rec.Key, rec.Value)
			}
		}
		more := it.Valid()
		if more {
			d.spans[0].Start = bytes.Clone(it.Key())
		}
		err := it.Err()
		it.Close()
		switch {
		case err != nil:
			return false, err
		case more && d.pageFull():
			d.resp.Resume = d.spans[0].Start
			return true, nil
		case more:
			return false, nil
		}
	}
	d.endPart()
	d.resp.Sum = d.sum.Sum64()
	return true, nil
}

func (d *digesting) pageFull() bool {
	return d.req.Kind == locuspb.DigestRangeRequest_RECORDS && d.size >= pageBytes
}

// add adds one record to the response.
func (d *digesting) add(position, value []byte) {
	d.resp.Count++
	ofPosition, ofValue := xxhash.Sum64(position), xxhash.Sum64(value)
	var pair [16]byte
	binary.BigEndian.PutUint64(pair[:], ofPosition)
	binary.BigEndian.PutUint64(pair[8:], ofValue)
	_, _ = d.sum.Write(pair[:]) // it never fails
	switch d.req.Kind {
	case locuspb.DigestRangeRequest_PARTS:
		if ofPosition%partGrain == 0 && d.size < maxPartsBytes {
			d.endPart()
			d.resp.Parts = append(d.resp.Parts, &locuspb.DigestPart{From: bytes.Clone(position)})
			d.size += len(position) + partOverhead
		}
		_, _ = d.part.Write(pair[:])
	case locuspb.DigestRangeRequest_RECORDS:
		rec := listedRecord(position, value)
		rec.Sum = ofValue
		d.resp.Records = append(d.resp.Records, rec)
		d.size += len(rec.Position) + len(rec.Key) + len(rec.Value) + recordOverhead
	}
}

func (d *digesting) endPart() {
	if n := len(d.resp.Parts); n > 0 {
		d.resp.Parts[n-1].Sum = d.part.Sum64()
		d.part.Reset()
	}
}

// listedRecord describes a record of the engine. A value that can't be decoded is listed as it is stored.
func listedRecord(position, value []byte) *locuspb.DigestRecord {
	rec := &locuspb.DigestRecord{Position: bytes.Clone(position), Kind: locuspb.DigestRecord_SESSION}
	switch position[0] {
	case storefmt.PrefixData:
		rec.Kind, rec.Key = locuspb.DigestRecord_DATA, rec.Position[1:]
		if v, err := engine.ParseValue(value); err == nil {
			value = v.Data
			rec.Timestamp = uint64(v.Timestamp)
			rec.Expires = uint64(v.Expires)
		}
	case storefmt.PrefixRecord:
		rec.Kind = locuspb.DigestRecord_KEY_RECORD
		if k, err := keyrecord.Decode(position[1:], value); err == nil {
			rec.Key = k.Key
		}
	}
	rec.Size, rec.Value = uint64(len(value)), bytes.Clone(value[:min(len(value), listedValueBytes)])
	return rec
}

// finish releases the read point and answers the request.
func (d *digesting) finish(err error) {
	if d.v != nil {
		d.v.release()
	}
	if err != nil {
		d.done(nil, err)
		return
	}
	d.resp.Damaged = d.r.snapshot().damaged
	d.done(d.resp, nil)
}
