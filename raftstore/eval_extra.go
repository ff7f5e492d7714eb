package raftstore

import (
	"bytes"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/locks"
)

// Rule B7: A command's result lists the extra mutations that it applied.
// A bulk writer attaches other records of the same range to a write, as extra mutations. If the write succeeds, the
// range applies them too, but skips any that is outside its bounds, is locked, would have to be postponed (rule A5), or
// fails its condition. The list of applied mutations is part of the stored result. The client retries the unchanged
// command until it has that result, and only then sends each skipped mutation as a new command, which waits, fails or
// is redirected as usual.
//
// A node of an earlier release ignores extra mutations and returns no list, which means that it skipped them all. When
// it answers a retry from a result that a newer node stored, it passes the list on as an unknown protobuf field.
//
// Without it: a command writes keys A and Z, its response is lost, and the range splits between them. The client sends
// Z to the new range as a new command, and overwrites what another client has written in the meantime.
//
// Tests: TestB7…; TestBulkCommandsTakeEffectOnce in client; TestReleasedNodesAndBulkCommands in bench/kill; the
// simulation (extra.go).

// extraSize checks the extra mutations of a write, and estimates the size of their writes.
func extraSize(w *locuspb.WriteRequest) (int, error) {
	switch n := len(w.Extra); {
	case n == 0:
		return 0, nil
	case n > message.MaxExtra:
		return 0, &api.LimitError{What: "extra mutations of one write", Limit: message.MaxExtra, Got: int64(n)}
	case len(w.Mutations) != 1:
		return 0, &api.InvalidArgumentError{Reason: "a write with extra mutations must have exactly one mutation of its own"}
	}
	previous := w.Mutations[0]
	for _, m := range w.Extra {
		if bytes.Compare(previous.Key, m.Key) >= 0 { // two writes of one key would share a timestamp (rule A5)
			return 0, &api.InvalidArgumentError{Reason: "the keys of a write and its extra mutations must be in ascending order"}
		}
		previous = m
	}
	return writeSize(w.Extra)
}

// appendExtra appends the extra mutations that can go into this entry to writes, and reports them in resp, which already
// has the result of the write's own mutation.
func (b *batch) appendExtra(writes []entry.DataWrite, w *locuspb.WriteRequest, resp *locuspb.WriteResponse) ([]entry.DataWrite, error) {
	if len(w.Extra) == 0 {
		return writes, nil
	}
	resp.ExtraWritten = make([]bool, len(w.Extra))
	tell := resp.Replaced != nil
	if tell {
		resp.ExtraReplaced = make([]uint64, len(w.Extra))
	}
	for i, m := range w.Extra {
		if !b.desc.Span.Contains(m.Key) || b.taken(m.Key) || b.lockedForWrite(m.Key) {
			continue
		}
		if tell || w.ExtraIfAbsent {
			was, err := b.reader.writtenAt(m.Key)
			if err != nil {
				return nil, b.fail(err)
			}
			if w.ExtraIfAbsent && was != 0 {
				continue
			}
			if tell {
				resp.ExtraReplaced[i] = uint64(was)
			}
		}
		writes, resp.ExtraWritten[i] = append(writes, b.writeOf(m)), true
	}
	return writes, nil
}

// lockedForWrite reports whether a write of the key would have to wait for a transaction.
func (b *batch) lockedForWrite(key []byte) bool {
	return b.mayOverwrite(key) != nil || b.q.locks.Len() > 0 && len(b.holders(&locks.Claim{Writes: [][]byte{key}})) > 0
}
