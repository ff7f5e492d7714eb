package queuefmt

import (
	"encoding/binary"
	"strings"

	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/txn"
)

// From cluster version 21, a small payload can be inline: it follows the job's record, and moves with it from one state
// to the next. That saves the write and the delete of the key job/ID.
//
// Only nodes create such jobs, because only they know the cluster's version. Clients and guests of earlier releases
// must still work with them, which decides where a payload can be:
//
//   - They ignore what follows an Incoming or a Timer, so they count jobs and acknowledge deliveries as before.
//   - They read job/ID for a dead letter, and for a Take that has returned no payload. So a job that dies gets that
//     key, and an empty payload is never inline.
//   - They take any long record at a position for a delivery. So a Ready with a payload has a format that they refuse.

// maxInlineLen bounds an inline payload, which is written again each time that its job moves. It is far below the size
// from which a Take omits a payload.
const maxInlineLen = 256

// inlineFormat is the first byte of a Ready that is followed by the time since which it is ready, and by its payload.
const inlineFormat = 2

// Inliner is a transaction that runs on a node.
type Inliner interface {
	// InlinesPayloads reports whether all nodes of the cluster know inline payloads.
	InlinesPayloads() bool
}

// InlinesPayloads reports whether a transaction is an Inliner that allows inline payloads, or wraps one.
func InlinesPayloads(tx txn.Tx) bool {
	node, ok := fulltx.Find[Inliner](tx)
	return ok && node.InlinesPayloads()
}

// FitsInline reports whether a payload has a size with which it may be inline.
func FitsInline(payload []byte) bool { return 0 < len(payload) && len(payload) <= maxInlineLen }

// Job is a Ready with its inline payload, which is empty if the payload has a key of its own.
type Job struct {
	Ready
	Inline []byte
}

// EncodeReady returns the record at the position of a job that has been ready since a time.
func EncodeReady(job Job, since, now int64) []byte {
	record := Encode(job.Ready, nil)
	if since >= now && len(job.Inline) == 0 {
		return record
	}
	record = binary.BigEndian.AppendUint64(record, uint64(min(since, now)))
	if len(job.Inline) > 0 {
		record[0] = inlineFormat
	}
	return append(record, job.Inline...)
}

// DecodeReady is the inverse of EncodeReady. since is 0 if the job has been ready since the record was written. The
// inline payload is a part of the record.
func DecodeReady(record []byte) (job Job, since int64, err error) {
	expected := byte(format)
	if len(record) > 0 && record[0] == inlineFormat {
		expected = inlineFormat
	}
	ready, rest, err := decode[Ready](expected, record)
	if len(rest) < 8 {
		return Job{Ready: ready}, 0, err
	}
	return Job{ready, rest[8:]}, int64(binary.BigEndian.Uint64(rest)), nil
}

// HasInlinePayload reports whether a record of any keyspace is a job with an inline payload. A node before cluster
// version 21 would discard that job, as one whose payload was deleted.
func HasInlinePayload(key, value []byte) bool { return len(InlinePayload(key, value)) > 0 }

// InlinePayload returns the part of a record that is a job's inline payload. It is empty for all other records.
func InlinePayload(key, value []byte) []byte {
	if len(value) == 0 || value[0] != format && value[0] != inlineFormat { // a backup asks for every record
		return nil
	}

	queue, name, _ := strings.Cut(string(key), string(Delimiter))
	keys := Keys(queue + string(Delimiter))
	switch state, _, _ := strings.Cut(name, string(Delimiter)); state {
	case "in":
		if job, inline, _ := Decode[Incoming](value); string(key) == string(keys.Incoming(job.ID)) {
			return inline
		}
	case "timer":
		if t, inline, _ := Decode[Timer](value); string(key) == string(keys.Timer(t.Due, t.ID)) {
			return inline
		}
	case "list":
		if value[0] == inlineFormat && len(key) == len(keys.Position(0)) {
			job, _, _ := DecodeReady(value)
			return job.Inline
		}
	}
	return nil
}
