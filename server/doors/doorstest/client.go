package doorstest

import (
	"context"
	"net"
	"testing"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/doors"
)

// NewClient returns a pool for a door outside of a node. It admits everybody, so its cluster must run without TLS.
func NewClient(o client.Options) *doors.Client {
	o.Dial = func(ctx context.Context, addr string) (net.Conn, error) { // otherwise a client sends tokens only over TLS
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	return doors.NewClient(o, anybody{})
}

// Connect is NewClient for a test in fake time, whose cluster is on a network in memory.
func Connect(t testing.TB, o client.Options) *doors.Client {
	o.Dial = simnet.Dial(t)
	return doors.NewClient(o, anybody{})
}

// anybody is the authority and the only caller of a cluster without permissions.
type anybody struct{}

func (a anybody) Authenticate(doors.Credentials) (doors.Caller, error) { return a, nil }

func (anybody) AcceptsTokens() bool   { return false }
func (anybody) Name() string          { return "" }
func (anybody) Delegation() string    { return "anybody" }
func (anybody) Check() error          { return nil }
func (anybody) Admit() error          { return nil }
func (anybody) RequireAdmin() error   { return nil }
func (anybody) Refused(string, error) {}

func (anybody) Watch(ctx context.Context) (context.Context, func()) { return ctx, func() {} }
