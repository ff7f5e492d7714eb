package session

import (
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
)

// longCommand separates commands that may be retried for long from the others. If a command may still arrive after this
// time, it is long. Long commands may use half of the table, so that their results never crowd out the
// others (rule B3).
const longCommand = 2 * time.Minute

// isLong says whether a command with the given first_attempt is long.
func isLong(first, now hlc.Timestamp) bool { return first.Add(Window).Sub(now) > longCommand }

const (
	// leastRetryAfter is the shortest pause that a full table asks a client for.
	leastRetryAfter = 100 * time.Millisecond
	// mostRetryAfter is the longest pause for a command whose first_attempt is recent. Clients of the first release
	// send such commands and wait for the whole pause, although there may be room earlier.
	mostRetryAfter = time.Second
)

// unsharedPart is the part of the table, or of the half for long commands, below which shares don't count: a sixth.
const unsharedPart = 6

// keptFree is the part of the table, a sixteenth, that long commands leave to others even if those take more than half.
const keptFree = 16

// alwaysAdmitted is the number of commands above a session's floor that are not refused because of their client's
// share. Without them a client could wait for ever: its results are deleted when the floor rises, and the floor rises
// when the command with the lowest number is answered.
const alwaysAdmitted = 8

// Pending is what the commands of a batch will add to the table.
type Pending struct {
	bytes int
	// pools has the parts of the single clients; nil if the table is so empty that they don't matter.
	pools map[poolID]int
}

// Pending returns the beginning of a batch.
func (t *Table) Pending() Pending {
	if t.Used() <= t.limits.Bytes/unsharedPart/2 {
		return Pending{}
	}
	return Pending{pools: make(map[poolID]int)}
}

// Add adds the size of a session or of a result.
func (p *Pending) Add(id ID, bytes int) {
	p.bytes += bytes
	if p.pools != nil {
		p.pools[id.pool()] += bytes
	}
}

// admit returns an *api.OverloadedError if there is no room for the result of a new command. The parameters are those
// of Check.
//
// Rule B3: A full session table rejects new commands.
// The table never evicts a live session. When it is full, it rejects new commands and reports when the next session
// expires. Quotas keep one kind of client from filling it:
//
//   - Long-lived commands, which have more than two minutes left, get half of the table, and must leave a sixteenth of
//     it free.
//   - Other commands get the space that long-lived commands do not use.
//   - One client gets about a fifth of the space for its kind of commands when that is empty, falling to nothing when
//     it is three quarters full. The eight commands nearest the client's floor are exempt, so that its floor can
//     advance.
//   - The store's own writes (span deletions and the system range) may exceed the table's size by an eighth.
//   - One result may have 4 KiB. A larger result is recorded as "applied, but not kept".
//
// Expired sessions are dropped in order of expiry. Each entry deletes up to 64 of their records, plus two for each
// command that it contains. Once the table is half full, this cleanup runs before commands are admitted, and produces
// an entry even if they are all rejected.
//
// Without it: one command that is valid for an hour blocks the cleanup of about 23,000 expired sessions. Or a full
// table rejects every command, so no entry is written and no session is ever dropped. Or eight imports are killed with
// thousands of writes in flight, and nobody can write until their results expire.
//
// Tests: TestB3…; TestKilledBulkClientsLeaveRoom in raftstore/internal/session.
func (t *Table) admit(id ID, p *locuspb.Session, pending *Pending, own bool) error {
	limit, used := t.limits.Bytes, t.Used()+pending.bytes
	first := hlc.Timestamp(p.FirstAttempt)
	what := "session table"
	switch {
	case own && used <= limit+limit/8:
		return nil
	case used > limit:
		return t.refusal(what, t.first(), first)
	}
	if isLong(first, t.now) {
		if used > limit-limit/keptFree {
			return t.refusal(what, t.first(), first)
		}
		limit, used = limit/2, t.long.size()+pending.bytes
		what = longHalf
		if used > limit {
			return t.refusal("the "+what, t.long.top(), first)
		}
	} else {
		limit, used = limit-t.long.size(), used-t.long.size() // what long commands leave
	}
	if used <= limit/unsharedPart || p.Number < p.Floor+alwaysAdmitted {
		return nil
	}
	held := pending.pools[id.pool()]
	if p := t.pools[id.pool()]; p != nil {
		held += p.bytes
	}
	if held > share(used, limit) {
		return &api.OverloadedError{What: "the client's share of the " + what, RetryAfter: leastRetryAfter}
	}
	return nil
}

// longHalf names the part of the table for long commands in errors.
var longHalf = fmt.Sprintf("half of the session table for commands with over %s left", longCommand)

// share returns how many bytes one client may use of limit bytes, of which used are taken. It is a fifth if none are, and
// nothing once three quarters are taken. So clients that are killed with thousands of writes in flight, one after another,
// leave room for the others.
func share(used, limit int) int {
	shared := int64(max(limit-limit/4, 1))
	free := max(shared-int64(used), 0)
	return int(free * free / (4 * shared))
}

// refusal returns the error for a command with the given first_attempt, for which there is no room. next is the session
// that will make room when it ends; nil if there is none. There may be room earlier, when other clients close or raise
// their floors.
func (t *Table) refusal(what string, next *session, first hlc.Timestamp) error {
	after := leastRetryAfter
	if next != nil {
		after = max(next.lastFirstAttempt.Add(Window+t.limits.MaxOffset).Sub(t.now), leastRetryAfter)
	}
	if after > mostRetryAfter && first.Add(longCommand) > t.now {
		what += fmt.Sprintf(", whose first result expires in %s,", after.Round(time.Second))
		after = mostRetryAfter
	}
	return &api.OverloadedError{What: what, RetryAfter: after}
}
