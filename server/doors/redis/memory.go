package redisdoor

import (
	"errors"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/evictions"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/doors"
)

// memory is what the commands of one connection have of the door's memory.
type memory struct{ account *share.Account }

// reserve takes n bytes, unless the connection's user has no room for them.
func (m *memory) reserve(n int64) bool { return m.account.Take(n) == nil }

// add takes n bytes that are in use already. While a user has more than its share, none of its commands is taken.
func (m *memory) add(n int64) { m.account.Add(n) }

func (m *memory) release(n int64) { m.account.Add(-n) }

// become makes a caller that of the connection, unless its user has too many connections already.
func (c *conn) become(caller doors.Caller) error {
	by := doors.ClaimantOf(caller)
	stranger := errors.Is(caller.Check(), client.ErrPermission)
	if !stranger && c.place.Admit(by) != nil {
		return errTooMany
	}
	c.memory.account.Move(by)
	c.caller = caller
	c.pipeline.noAuth = nil
	c.pipeline.overLimit = nil
	return nil
}

// evict closes the connection for lack of memory.
func (c *conn) evict(why evictions.Reason) {
	c.d.o.Evictions.Report(c.raw.RemoteAddr(), why)
	c.end()
	_ = c.raw.Close()
}

// Usage returns the use of the limits that the door's users share.
func (d *Door) Usage() []share.Usage { return append(d.unsent.Usage(), d.memory.Usage()) }
