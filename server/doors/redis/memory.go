package redisdoor

import (
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/doors"
)

// memory is what the commands and answers of one connection have of the door's memory.
type memory struct{ account *share.Account }

// reserve takes n bytes, unless the connection's user has no room for them.
func (m *memory) reserve(n int64) bool { return m.account.Take(n) == nil }

// add takes n bytes that are in use already. While a user has more than its share, none of its commands is taken.
func (m *memory) add(n int64) { m.account.Add(n) }

func (m *memory) release(n int64) { m.account.Add(-n) }

// become makes a caller that of the connection, unless its user has too many connections already.
func (c *conn) become(caller doors.Caller) error {
	by := doors.ClaimantOf(caller)
	if c.caller == nil || by.Owner != c.owner {
		if err := c.d.connections.Take(by, 1); err != nil {
			return errTooMany
		}
		c.leave()
		c.owner = by.Owner
		c.memory.account.Move(by)
	}
	c.caller = caller
	c.pipeline.noAuth = nil
	c.pipeline.overLimit = nil
	return nil
}

// leave takes the connection from the count of its user.
func (c *conn) leave() {
	if c.caller != nil {
		c.d.connections.Give(c.owner, 1)
	}
}

// Usage returns the use of the limits that the door's users share.
func (d *Door) Usage() []share.Usage { return []share.Usage{d.connections.Usage(), d.memory.Usage()} }
