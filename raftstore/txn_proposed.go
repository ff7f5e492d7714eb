package raftstore

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
)

// readProposed returns the record that the last proposed write of a key leaves; nil if there is no such write. It must
// be called between evaluations.
//
// Rule T30: A read of a proposed write is validated by its content.
// A holder that asks for it reads its predecessor's write as soon as that is proposed. The entry may be lost, and a new
// leader may give its timestamp to another write. So the response has a digest of the record's timestamp, expiry and
// value, and the commit compares that instead of the timestamp. An equal digest means that the run has read exactly the
// current record, whichever leader, range or entry wrote it. The commit's Read has a timestamp that no record has, so a
// node that does not know digests reports a conflict.
//
// Without it: a run reads 15 at 1000 from a leader that is cut off. The next leader writes 7 at 1000, and the run
// commits 15 + 1.
//
// Also enforced in internal/protocol/message (ReadOf).
//
// Tests: TestT30…; the simulation.
func (q *sequencer) readProposed(key []byte) *locuspb.GetResponse {
	w, ok := q.overlay.Get(string(key))
	if !ok {
		return nil
	}
	var r record
	if !w.Delete {
		r = record{Value: bytes.Clone(w.Value), TS: w.At, Expires: w.Expires}
	}
	get := getResponse(!w.Delete, r.Value, r.TS, r.Expires)
	get.Digest = r.digest()
	return get
}

// digest identifies a record among all that its key may have. The zero record stands for none.
func (r *record) digest() []byte {
	h := sha256.New()
	h.Write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(r.TS)), uint64(r.Expires)))
	h.Write(r.Value)
	return h.Sum(nil)
}

// is reports whether a record is the one that a get has found.
func (r *record) is(read *locuspb.Read) bool {
	if len(read.Digest) > 0 {
		return bytes.Equal(r.digest(), read.Digest)
	}
	return r.TS == hlc.Timestamp(read.Timestamp)
}
