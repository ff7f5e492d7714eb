//go:build integration

package lock

import (
	"context"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/lockqueue"
)

// The tests are in another package, because they start nodes, whose HTTP API imports this one. This file makes Go
// compile the server again, so only the integration tests use it.

var ErrTaken = errTaken

func (e *Election) Mutex() *Mutex                  { return e.m }
func (l *Lease) Mutex() *Mutex                     { return l.m }
func (l *Lease) Ticket() lockqueue.Ticket          { return l.ticket }
func (l *Lease) Age() time.Duration                { return l.age() }
func (m *Mutex) KS() *client.Keyspace              { return m.ks }
func (m *Mutex) Name() string                      { return m.name }
func (m *Mutex) SetClock(now func() time.Duration) { m.now = now }
func (m *Mutex) Validity() time.Duration           { return m.validity() }
func (m *Mutex) RenewalInterval() time.Duration    { return m.renewalInterval() }

func (m *Mutex) Call(ctx context.Context, r lockqueue.Request) (client.Result[lockqueue.Reply], error) {
	return m.call(ctx, r)
}
