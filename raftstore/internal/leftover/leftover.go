// Package leftover recognizes the stored records that an erasure has to wait for.
//
// Such a record, a leftover, is not deleted yet, but may contain the key or the value of a user's record that was
// deleted, overwritten or expired before the erasure's barrier. Ranges delete nearly all leftovers by themselves within
// about an hour. Messages from functions, and tasks that are waiting or dead, are live data and not leftovers.
package leftover

import (
	"encoding/binary"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/idempotency"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
	"github.com/locuskv/locus/raftstore/internal/outcomes"
	"github.com/locuskv/locus/raftstore/internal/session"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// Survey collects the leftovers among engine records. The caller sets Barrier and TaskKept, and the other fields are
// the results.
type Survey struct {
	Barrier hlc.Timestamp
	// TaskKept is how long the record of a finished task is kept.
	TaskKept time.Duration

	// Until is the time from which all leftovers may be deleted, and at least Barrier. It is 0 if there are none.
	Until hlc.Timestamp
	// Ranges has the ranges that need a log entry to catch up with the barrier, or to delete expired records or
	// sessions.
	Ranges []ids.RangeID
	// Key is the global key of one leftover key record, if there is any.
	Key []byte
	// Backlog says that a restored job has old changes to handle, which are kept for as long as the job is paused.
	Backlog bool
}

// Scan adds an engine's key records and range-local records at a sequence. It need not read user data, because a
// range's applied state has a lower bound of the expiry times in the range.
func (s *Survey) Scan(e engine.Engine, seq ids.Seq) error {
	span := keys.Span{Start: []byte{storefmt.PrefixRecord}, End: []byte{storefmt.PrefixLocal + 1}}
	it := e.NewIterator(engine.IterOptions{Span: span, Seq: seq})
	defer it.Close()
	for ; it.Valid(); it.Next() {
		if err := s.Add(it.Key(), it.Value()); err != nil {
			return err
		}
	}
	return it.Err()
}

// Add adds one record. Records must come in key order.
func (s *Survey) Add(key, value []byte) error {
	switch key[0] {
	case storefmt.PrefixLocal:
		id := ids.RangeID(binary.BigEndian.Uint64(key[1:]))
		return s.addLocal(id, key[1+8], value)
	case storefmt.PrefixRecord:
		rec, err := keyrecord.Decode(key[1:], value)
		if err != nil {
			return err
		}
		written, err := s.writtenAt(rec)
		if err != nil {
			return err
		}
		if written <= s.Barrier {
			s.Until = max(s.Until, s.Barrier, rec.Due)
			s.Key = rec.Key
			s.Backlog = s.Backlog || rec.Kind == keyrecord.Backlog
		}
	}
	return nil
}

// addLocal adds a range-local record. Only a session, or an applied state that is Behind, delays an erasure.
func (s *Survey) addLocal(id ids.RangeID, suffix byte, value []byte) (err error) {
	var until hlc.Timestamp
	switch suffix {
	case storefmt.SuffixSession:
		until, err = session.KeepsText(value, s.Barrier)
	case storefmt.SuffixApplied:
		var applied storefmt.AppliedState
		applied, err = storefmt.DecodeApplied(value)
		if Behind(&applied, s.Barrier) {
			until = s.Barrier
		}
	}
	if err != nil || until == 0 {
		return err
	}

	s.Until = max(s.Until, s.Barrier, until)
	if n := len(s.Ranges); n == 0 || s.Ranges[n-1] != id { // the records of a range are adjacent
		s.Ranges = append(s.Ranges, id)
	}
	return nil
}

// Behind reports whether a replica may lack a delete from before a barrier, or have a record that had expired by then.
func Behind(a *storefmt.AppliedState, barrier hlc.Timestamp) bool {
	return min(a.TS, a.Expiries.First) <= barrier
}

// writtenAt returns when a temporary key record was written, or hlc.Max for one that is live data.
func (s *Survey) writtenAt(rec *keyrecord.Record) (hlc.Timestamp, error) {
	switch rec.Kind {
	case keyrecord.Backlog:
		return 0, nil // it is a leftover for any barrier
	case keyrecord.Lock:
		return hlc.Timestamp(rec.Revision), nil
	case keyrecord.Exclusive: // without a body, the key is still locked, and the Lock record counts instead
		return leadingTimestamp(rec.Body), nil
	case keyrecord.Receipt:
		return leadingTimestamp(rec.ID), nil
	case keyrecord.Outcome:
		if outcomes.IsBundle(rec) {
			return hlc.Timestamp(rec.Revision), nil
		}
		var resp locuspb.Response
		err := resp.UnmarshalVT(rec.Body[idempotency.SumLen:])
		return hlc.Timestamp(resp.Timestamp), err
	case keyrecord.Outbox:
		// Only the messages that release a transaction's locks are temporary.
		var m locuspb.Message
		if err := proto.Unmarshal(rec.Body, &m); err != nil || m.Unlock != nil {
			return hlc.Timestamp(m.Unlock.GetCommit()), err
		}
	case keyrecord.Task:
		if t, err := jobeval.DecodeTask(rec); err != nil || t.State == locuspb.Task_DONE {
			return rec.Due.Add(-s.TaskKept), err
		}
	}
	return hlc.Max, nil
}

// leadingTimestamp decodes the timestamp at the start of b, or returns hlc.Max if b is too short.
func leadingTimestamp(b []byte) hlc.Timestamp {
	if len(b) < 8 {
		return hlc.Max
	}
	return hlc.Timestamp(binary.BigEndian.Uint64(b))
}
