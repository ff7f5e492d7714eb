package feed

import (
	"fmt"

	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// An expiry event is the delete of a sweep (rule C10), shown to a request that asks for it.

// expiriesAwaitedFor is how long after such a request the range deletes expired records without delay. It outlasts a parked
// request, so a reader that stays renews it in time.
const expiriesAwaitedFor = 2 * message.MaxWait

// awaitExpiries tells the range's sweeps that a reader is waiting for them.
func (q *request) awaitExpiries() {
	if q.op.Expiries {
		q.r.AwaitExpiries(q.feeds.o.Clock.Wall().Add(expiriesAwaitedFor))
	}
}

// hides reports whether a stored record does not exist for the request at a timestamp.
//
// Rule W12: For a reader of expiries, a record exists until it is removed.
// An expired record that no sweep has deleted yet is among the existing records, and is the previous value of a write that
// replaces it. Each record that the reader has seen therefore ends in exactly one change, and no other record does.
//
// Without it: a key is written between its expiry and the sweep, so a trigger that counts records counts it twice. Or a
// trigger begins in that time, and subtracts a record that it has never counted.
//
// Also enforced for restored jobs, in backup/internal/jobstate/backlog.go.
//
// Tests: TestDerived in internal/suites/tablemodel; the simulation (watchers.go).
func (p *page) hides(v engine.Value, at hlc.Timestamp) bool {
	return v.Expired(at) && !p.q.op.Expiries
}

// addExpiry adds a delete that the sweep with the given sequence has made, if the request asks for it and the filter selects
// the expired value. A delete that is left out still counts for the page's size, which bounds the work.
func (p *page) addExpiry(key []byte, at hlc.Timestamp, seq ids.Seq) error {
	p.bytes += ChangeOverhead
	if !p.q.op.Expiries {
		return nil
	}
	stored, _, found, err := p.o.Engine.Get(storefmt.DataKey(key), seq-1)
	if err != nil {
		return p.damaged(err)
	}
	if !found {
		return fmt.Errorf("raftstore: range %s lacks the expired record that the entry of sequence %d has deleted", p.q.r.ID(), seq)
	}
	expired, err := engine.ParseValue(stored)
	if err != nil {
		return p.damaged(err)
	}
	p.bytes += len(key) + len(expired.Data)
	if p.q.Match != nil {
		if matches, err := p.q.Match(key, expired.Data); err != nil || !matches {
			return err
		}
	}
	c := p.next()
	c.Key = key
	c.Deleted = true
	c.Timestamp = uint64(at)
	c.Expires = uint64(expired.Expires)
	if p.q.op.Previous {
		c.Previous = expired.Data
	}
	return nil
}
