// Package outcomes lets the outcomes of idempotency keys with a deadline share key records, so that a busy key costs
// one write and one later delete for each log entry, and not for each command.
//
// Deadlines are divided into windows of about four seconds. A bundle is a key record with outcomes that one entry has
// written for one key and one window. The bundles of a key and a window are numbered from 0, and are due at its end:
//
//	k | i | key | window | 0   ->   ID, outcome, ID, outcome, ...
//	k | i | key | window | 1   ->   ID, outcome, ...
//	k | i | key | ID           ->   outcome (a record of its own)
//
// The records are authoritative. An Index is a cache of them, which tells the sequencer which bundle to read for an ID.
// Any outcome may have a record of its own instead, and gets one whenever a limit is reached.
//
// Commands with different keys share no bundle. A split would have to divide such bundles, and a busy range has far
// more of them than one entry can copy.
//
// The package never writes to the engine, and never reads a clock. Start reading at Index, which states rule B10.
package outcomes

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/locuskv/locus/internal/base/wire"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// windowWidth is a part of the stored format. In a wider window, a new leaseholder has more to read for its first
// command. With a narrower one, fewer outcomes of an entry can share a bundle, because their deadlines differ by about
// a second.
const windowWidth = 4096 * time.Millisecond

// bundleIDLen is the length of a bundle's ID. That of an outcome's own record is idempotency.SumLen.
const bundleIDLen = 8 + 4

// window names the bundles of one key whose outcomes have nearly the same deadline.
type window struct {
	key    string
	number int64
}

// windowOf returns the window of a deadline in Unix milliseconds.
func windowOf(key []byte, untilMs int64) window {
	return window{string(key), untilMs / windowWidth.Milliseconds()}
}

// end returns a timestamp above all deadlines in the window.
func (w window) end() hlc.Timestamp {
	return hlc.Timestamp(0).AddMillis((w.number + 1) * windowWidth.Milliseconds())
}

// bundleID returns the ID of the window's bundle with the number n.
func (w window) bundleID(n uint32) []byte {
	id := binary.BigEndian.AppendUint64(make([]byte, 0, bundleIDLen), uint64(w.number))
	return binary.BigEndian.AppendUint32(id, n)
}

// IsBundle reports whether a key record is a bundle. Its revision is then the timestamp of the entry that wrote it.
func IsBundle(r *keyrecord.Record) bool {
	return r.Kind == keyrecord.Outcome && len(r.ID) == bundleIDLen
}

// appendOutcome appends the ID and the body of an outcome's own record to the body of a bundle.
func appendOutcome(bundle []byte, own *keyrecord.Record) []byte {
	return wire.AppendBytes(wire.AppendBytes(bundle, own.ID), own.Body)
}

var errDamaged = errors.New("outcomes: a bundle ends early")

// eachOutcome calls f with the ID and the body of each outcome in a bundle.
func eachOutcome(bundle *keyrecord.Record, f func(id, body []byte)) error {
	r := wire.NewReader(bundle.Body, errDamaged)
	for r.Len() > 0 {
		id, body := r.Bytes(), r.Bytes()
		f(id, body)
	}
	return r.Err()
}
