//go:build integration

package redisdoor_test

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/doors"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// nobody is an authority that refuses all credentials, and its caller.
type nobody struct{ doors.Caller }

func (n nobody) Authenticate(doors.Credentials) (doors.Caller, error) { return n, n.Check() }

func (nobody) AcceptsTokens() bool { return true }
func (nobody) Check() error        { return &client.AuthenticationError{Reason: "no token"} }

// TestAuthDeadline: a connection that does not authenticate is closed.
func TestAuthDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := simnet.Listen(t)
		d := redisdoor.New(redisdoor.Options{Client: doors.NewClient(client.Options{}, nobody{})})
		go func() { _ = d.Serve(l) }()
		defer d.Close(t.Context())
		_, err := dial(t, "tcp", l.Addr().String()).in.ReadByte()
		require.ErrorIs(t, err, io.EOF)
	})
}
