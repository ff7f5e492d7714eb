package auth

import (
	"crypto/sha256"
	"strings"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/server/internal/auth/policy"
)

const (
	// sessionIDLen is the length of a session's id, and clientIDLen that of its first part, which is the same for all
	// sessions of a client.
	sessionIDLen, clientIDLen = 16, 14
	// spreadMargin is the time that nodes get to learn that permissions were enabled.
	spreadMargin = 5 * time.Minute
	// commandLife exceeds the time from Session.first_attempt to the last evaluation of a command.
	commandLife = time.Hour + time.Minute
)

// BindSessions replaces the session ids and the idempotency key in a request with ones that only the caller's user can
// produce. An id is no secret: functions see it as a part of the call's id, and may store it.
//
// Rule U13: A session belongs to one user.
// A node replaces a command's session ID with a hash of it and the user's name. All attempts of a command need the same
// ID, so this applies only to commands whose deadline is more than 65 minutes after permissions were first enabled.
// Commands that may have begun before then keep their IDs.
//
// Without it: a function stores its call ID in a record. A reader takes the session from it, and sends a command with
// the next number. The owner's next write then counts as a duplicate, and is lost.
//
// Tests: TestU13SessionsBelongToUsers.
func (c *Caller) BindSessions(req *locuspb.Request) {
	release := req.GetReleaseSessions()
	if req.Session == nil && release == nil {
		return
	}
	s := c.standing()
	if s.user == nil || s.policy == nil || s.policy.FirstEnabled() == 0 {
		return
	}
	from := hlc.Timestamp(s.policy.FirstEnabled()).Add(spreadMargin)
	transition := c.a.Now().Before(from.Time().Add(commandLife))
	if session := req.Session; session != nil && (!transition || hlc.Timestamp(session.FirstAttempt) > from) {
		session.Id = bind(s.user.Name, session.Id)
	}
	if k := req.Idempotency; k != nil {
		bound := &locuspb.Idempotency{Id: bind(s.user.Name, k.Id), Request: k.Request, OnlyWrites: k.OnlyWrites, Result: k.Result, UntilMs: k.UntilMs}
		req.Idempotency = bound
		if transition {
			bound.UnboundId = k.Id
		}
	}
	for _, r := range release.GetSessions() {
		if transition {
			release.Sessions = append(release.Sessions, &locuspb.ReleasedSession{Id: r.Id, Floor: r.Floor, Ended: r.Ended})
		}
		r.Id = bind(s.user.Name, r.Id)
	}
}

func bind(user string, id []byte) []byte {
	if len(id) != sessionIDLen {
		return id // the range refuses it
	}
	if strings.HasPrefix(user, policy.NodePrefix) {
		user = policy.NodePrefix // all nodes are one user
	}
	sum := sha256.Sum256(append(append(make([]byte, 0, 96), id[:clientIDLen]...), user...))
	return append(append(make([]byte, 0, sessionIDLen), sum[:clientIDLen]...), id[clientIDLen:]...)
}
