package keyrecord

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
)

// format is the version of the encoding of a record's value.
const format = 1

// Kind says what a record is. Its byte is a part of the record's key.
type Kind byte

// The kinds of records.
const (
	Task      Kind = 't' // a call that runs when it is due
	Outbox    Kind = 'o' // a message to another group
	Receipt   Kind = 'r' // the call of a message has run here
	Exclusive Kind = 'x' // a key is locked exclusively; for reads at earlier timestamps
	Lock      Kind = 'l' // the keys and spans that a transaction has locked
	Progress  Kind = 'p' // how far a job is done
	Window    Kind = 'w' // the state of one window of time
	Outcome   Kind = 'i' // the response to a command with an idempotency key
	Backlog   Kind = 'b' // a change that a restored job has yet to handle
)

// Kinds has all kinds, in the order of their records in the engine.
var Kinds = []Kind{Backlog, Outcome, Lock, Outbox, Progress, Receipt, Task, Window, Exclusive}

// Saved has the kinds that backups read and restores write, in the same order. The others last only as long as a client's
// request or transaction.
var Saved = []Kind{Backlog, Outbox, Progress, Receipt, Task, Window}

// MessageIDLen is the length of the id of a message that is not the end of a lock.
const MessageIDLen = 24

// IsSaved reports whether an encoded key is that of a record that backups save. Messages that end locks are left out,
// because reads and feeds show the writes of a transaction from its commit on.
func IsSaved(key []byte) bool {
	if Kind(key[0]) != Outbox {
		return slices.Contains(Saved, Kind(key[0]))
	}
	rest := key[1:]
	for len(rest) > group && rest[group] == 0xff { // only the last group of a key is filled up
		rest = rest[group+1:]
	}
	return len(rest) == group+1+MessageIDLen
}

// Record is a key record.
type Record struct {
	Kind Kind
	Key  []byte        // the global key that it belongs to
	ID   []byte        // tells records of the same kind and key apart; may be empty
	Due  hlc.Timestamp // when the leaseholder has to act on it; 0: never
	// Revision rises with every write of the record. A command that acts on a record names the revision that it has
	// seen, and does nothing if it finds another (rule R8).
	Revision uint64
	// Pieces are in the order of their starts, and Key is that of the first. Only those of a lock may overlap.
	Pieces []Piece
	Body   []byte
	// Stored is the size of the value that Decode has read; 0: the record is new.
	Stored int
}

// Piece is a span with data.
type Piece struct {
	Span keys.Span
	Data []byte
}

// PartsLeft returns how many parts of a receipt's message were not merged. A repeated Deliver must get the same number,
// whatever has become of the range since.
func (r *Record) PartsLeft() uint32 {
	if len(r.Pieces) == 0 {
		return 0
	}
	left, _ := binary.Uvarint(r.Pieces[0].Data)
	return uint32(left)
}

// EncodeKey returns the record's key in the engine, without the prefix that all key records have.
func (r *Record) EncodeKey() []byte { return EncodeKey(r.Kind, r.Key, r.ID) }

// EncodeKey returns the key of a record in the engine, without the prefix that all key records have.
func EncodeKey(kind Kind, key, id []byte) []byte {
	out := make([]byte, 0, 1+(len(key)/group+1)*(group+1)+len(id))
	return append(appendOrdered(append(out, byte(kind)), key), id...)
}

// EncodeValue returns the record's value in the engine. It is never empty.
func (r *Record) EncodeValue() []byte {
	size := 32 + len(r.Body)
	for _, p := range r.Pieces {
		size += 8 + len(p.Span.Start) + len(p.Span.End) + len(p.Data)
	}
	out := append(make([]byte, 0, size), format)
	out = binary.BigEndian.AppendUint64(out, uint64(r.Due))
	out = binary.AppendUvarint(out, r.Revision)
	out = binary.AppendUvarint(out, uint64(len(r.Pieces)))
	for _, p := range r.Pieces {
		out = wire.AppendBytes(out, p.Span.Start)
		out = wire.AppendBytes(out, p.Span.End)
		out = wire.AppendBytes(out, p.Data)
	}
	return wire.AppendBytes(out, r.Body)
}

// Decode decodes a record. The result's slices point into value, but for Key and ID, which are copies.
func Decode(key, value []byte) (*Record, error) {
	if len(key) == 0 || !bytes.Contains(kindBytes, key[:1]) {
		return nil, fmt.Errorf("keyrecord: %x is not the key of a key record", key)
	}
	r := &Record{Kind: Kind(key[0]), Stored: len(value)}
	var rest []byte
	var ok bool
	if r.Key, rest, ok = decodeOrdered(key[1:]); !ok {
		return nil, fmt.Errorf("keyrecord: %x is not the key of a key record", key)
	}
	r.ID = bytes.Clone(rest)
	d := wire.NewReader(value, errShort)
	readFormat(&d, "key record", format)
	r.Due = hlc.Timestamp(d.Uint64())
	r.Revision = d.Uvarint()
	for n := d.Count(3); n > 0 && d.Err() == nil; n-- {
		p := Piece{Span: keys.Span{Start: d.Bytes(), End: d.Bytes()}, Data: d.Bytes()}
		if len(p.Span.End) == 0 {
			p.Span.End = nil // the end of all keys
		}
		r.Pieces = append(r.Pieces, p)
	}
	r.Body = d.Bytes()
	return r, end(&d, "key record")
}

var errShort = errors.New("keyrecord: a record ends early")

// readFormat reads the format number that a value begins with, and fails if it is not version.
func readFormat(d *wire.Reader, what string, version byte) {
	if f := d.Byte(); !d.Failed() && f != version {
		d.FailWith(fmt.Errorf("keyrecord: %s has format %d, this version reads %d", what, f, version))
	}
}

// end returns the reader's first error, or an error if bytes are left.
func end(d *wire.Reader, what string) error {
	if d.Len() != 0 {
		d.FailWith(fmt.Errorf("keyrecord: %d bytes after a %s", d.Len(), what))
	}
	return d.Err()
}

var kindBytes = func() (out []byte) {
	for _, k := range Kinds {
		out = append(out, byte(k))
	}
	return out
}()

// KindSpan returns the span of the engine keys of one kind that belong to keys in span, without the prefix that all key
// records have.
func KindSpan(kind Kind, span keys.Span) keys.Span {
	out := keys.Span{Start: appendOrdered([]byte{byte(kind)}, span.Start), End: []byte{byte(kind) + 1}}
	if span.End != nil {
		out.End = appendOrdered([]byte{byte(kind)}, span.End)
	}
	return out
}

// Spans returns KindSpan for every kind, in order.
func Spans(span keys.Span) []keys.Span {
	out := make([]keys.Span, len(Kinds))
	for i, k := range Kinds {
		out[i] = KindSpan(k, span)
	}
	return out
}
