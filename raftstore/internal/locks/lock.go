// Package locks has the locks that transactions hold in a range, and the table in which commands and reads find them.
//
// A lock is what one LockRequest was granted: some keys exclusively, which the transaction may write, and some spans shared,
// which it has only read. It is one key record (docs/internals/format.md, "Locks"). A split divides the record, so the halves of a lock
// may be in several ranges, under one id.
//
// There is one lock and one unlock message for each part, not for each key. Each contains the anchor's key, so records
// for each key could make an entry too large for the engine.
//
// The package knows what conflicts with what. It never decides who waits, and knows neither the engine nor Raft. Start with Lock
// and Table.
package locks

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

const (
	// AttemptLen is the length of an attempt's id, and IDLen that of a lock's, which has the number of the part behind it.
	AttemptLen = 16
	IDLen      = AttemptLen + 2
	// CommitWithin is how far a commit's timestamp may be above those of its locks (rule T1).
	CommitWithin = time.Second
)

// Lock is a lock of a transaction in one range. It is never changed.
type Lock struct {
	ID      []byte
	Granted hlc.Timestamp // of the entry that made it
	// Age orders transactions: the lower bytes belong to the older one (rule T4).
	Age    []byte
	Anchor []byte // the key whose range decides the transaction
	Claim
}

// Deadline returns the last timestamp at which the lock's transaction can commit.
func (l *Lock) Deadline() hlc.Timestamp { return l.Granted.Add(CommitWithin) }

// SameAttempt reports whether two ids of locks are of one attempt. Such locks never conflict.
func SameAttempt(a, b []byte) bool {
	return len(a) == IDLen && len(b) == IDLen && bytes.Equal(a[:AttemptLen], b[:AttemptLen])
}

// exclusive is the data of a piece that is one exclusively locked key.
var exclusive = []byte{1}

// Record returns the lock's key record. It is due when the transaction can't commit any more.
func (l *Lock) Record() *keyrecord.Record {
	r := &keyrecord.Record{Kind: keyrecord.Lock, ID: l.ID, Due: l.Deadline(), Revision: uint64(l.Granted)}
	for _, key := range l.Writes {
		r.Pieces = append(r.Pieces, keyrecord.Piece{Span: keys.KeySpan(key), Data: exclusive})
	}
	for _, span := range l.Reads {
		r.Pieces = append(r.Pieces, keyrecord.Piece{Span: span})
	}
	slices.SortStableFunc(r.Pieces, func(a, b keyrecord.Piece) int { return bytes.Compare(a.Span.Start, b.Span.Start) })
	r.Key, r.Body = r.Pieces[0].Span.Start, entry.AppendBytes(entry.AppendBytes(nil, l.Age), l.Anchor)
	return r
}

// FromRecord returns the lock that a key record has. It points into the record.
func FromRecord(r *keyrecord.Record) (*Lock, error) {
	d := entry.NewDecoder(r.Body)
	l := &Lock{ID: r.ID, Granted: hlc.Timestamp(r.Revision), Age: d.Bytes(), Anchor: d.Bytes()}
	if len(r.ID) != IDLen || len(r.Pieces) == 0 {
		return nil, fmt.Errorf("raftstore: the lock %x has no keys, or its id has not %d bytes", r.ID, IDLen)
	}
	for _, p := range r.Pieces {
		if len(p.Data) > 0 {
			l.Writes = append(l.Writes, p.Span.Start)
		} else {
			l.Reads = append(l.Reads, p.Span)
		}
	}
	return l, d.End("lock")
}

// Held returns the record that says of one key that it is locked exclusively. Reads at earlier timestamps find it among the
// engine's versions (rule T12).
func Held(key []byte, granted hlc.Timestamp) *keyrecord.Record {
	return &keyrecord.Record{Kind: keyrecord.Exclusive, Key: key, Revision: uint64(granted)}
}

// HeldSince returns the timestamp of the lock that a record of Held stands for; 0 if the record is nil or one of Deleted.
func HeldSince(r *keyrecord.Record) hlc.Timestamp {
	if r == nil || r.Due != 0 {
		return 0
	}
	return hlc.Timestamp(r.Revision)
}

// Deleted returns the record that replaces that of Held in an entry which deletes the key for a transaction. It has the
// timestamp of the commit, for which a tombstone has no room. It is needed only in this entry, so it is due at once.
func Deleted(key []byte, commit, entry hlc.Timestamp) *keyrecord.Record {
	return &keyrecord.Record{
		Kind: keyrecord.Exclusive, Key: key, Due: entry, Revision: uint64(entry), Body: binary.BigEndian.AppendUint64(nil, uint64(commit)),
	}
}

// DeletedAt returns the timestamp of the commit in a record of Deleted; 0 if the record is nil or one of Held.
func DeletedAt(r *keyrecord.Record) hlc.Timestamp {
	if r == nil || len(r.Body) != 8 {
		return 0
	}
	return hlc.Timestamp(binary.BigEndian.Uint64(r.Body))
}
