package clientcore

import (
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// ReleaseTime is the longest time that a closing client waits for the answers to its releases.
const ReleaseTime = 100 * time.Millisecond

// Release tells the ranges that this Core wrote to that no caller waits for a result of its sessions any more, so
// that they can delete the results before the last command has expired. It sends one request to the leaseholder of
// each range. If a release is lost, the range keeps the results for longer; nothing else depends on it. Releases are
// operations: all have ended when Live is 0.
//
// REQUIRES: Close was called before, and nothing is submitted after.
//
// A session is reported as ended if no copy of its commands can still arrive: each command was answered at its last
// attempt, and all its earlier attempts were certainly refused. Otherwise the range keeps the session's floor, by
// which it refuses late copies.
func (c *Core) Release(now Instant) {
	c.now = now
	c.idle = nil // nothing but the releases is sent any more
	c.silent = nil
	for _, r := range c.routes.routes {
		var all []*session
		for _, u := range r.sessions {
			all = append(all, u.session)
		}
		c.release(r, all, true)
	}
}

// release sends a range the floors of sessions. closing: their numbers are not used again, so they may be ended.
func (c *Core) release(r *route, sessions []*session, closing bool) {
	if len(sessions) == 0 || r.leaseholder == 0 {
		return
	}
	m := &locuspb.ReleaseSessionsRequest{}
	for _, s := range sessions {
		m.Sessions = append(m.Sessions, &locuspb.ReleasedSession{Id: s.id[:], Floor: s.next, Ended: closing && !s.lateCopies})
	}
	o := &op{
		slot: -1, kind: kindRelease, deadline: c.now + ReleaseTime, rangeID: r.desc.ID, bounds: r.desc.Epoch.Bounds, route: r,
		tmpl: &locuspb.Request{Op: &locuspb.Request_ReleaseSessions{ReleaseSessions: m}},
	}
	c.add(o)
	c.send(o, c.store(r.leaseholder))
}

// fewResults is how many results a range may keep of a session that is not used there any more. Releases for fewer would
// cost more than they save.
const fewResults = 64

// releaseIdle tells the ranges the floors of sessions whose windows were full, so that their commands take numbers from
// others, and whose commands are all answered by now. Otherwise the ranges would keep their last results, up to a window
// for each session, until the session is used there again or ends.
func (c *Core) releaseIdle() {
	if len(c.idle) == 0 {
		return
	}
	for _, r := range c.routes.routes {
		var idle []*session
		for i := range r.sessions {
			if u := &r.sessions[i]; u.commands > fewResults && u.session.idle() && slices.Contains(c.idle, u.session) {
				idle, u.commands = append(idle, u.session), 0
			}
		}
		c.release(r, idle, false)
	}
	c.idle = c.idle[:0]
}
