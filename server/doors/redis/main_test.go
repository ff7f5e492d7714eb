//go:build integration

package redisdoor_test

import (
	"bufio"
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/doors"
	"github.com/locuskv/locus/server/doors/doorstest"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// tags is the rule by which {tag} at the start of a key means what it does in Redis.
var tags = client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '}', Depth: 1}}

// serve opens a door of its own to a keyspace of a new node, and returns its address.
func serve(t testing.TB, ks client.KeyspaceOptions, o redisdoor.Options) (*redisdoor.Door, string) {
	t.Helper()
	return serveFrom(t, doorstest.Start(t), ks, o)
}

// serveFrom is serve for a cluster that the test has started.
func serveFrom(t testing.TB, c *locustest.Cluster, ks client.KeyspaceOptions, o redisdoor.Options) (*redisdoor.Door, string) {
	t.Helper()
	o.Keyspace = "redis"
	if o.Client == nil {
		o.Client = doorstest.Connect(t, client.Options{Addrs: c.Addrs()})
	}
	require.NoError(t, c.DB.CreateKeyspace(t.Context(), o.Keyspace, ks))
	l := simnet.Listen(t)
	d := redisdoor.New(o)
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = d.Serve(doors.Listener(l, max(o.Stall, time.Second)))
	}()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		d.Close(ctx)
		o.Client.Close()
		<-done
	})
	return d, l.Addr().String()
}

// conn is a connection that returns answers as their bytes.
type conn struct {
	net.Conn
	t  testing.TB
	in *bufio.Reader
}

func dial(t testing.TB, network, address string) *conn {
	t.Helper()
	var c net.Conn
	var err error
	if network == "tcp" {
		c, err = simnet.Dial(t)(t.Context(), address)
	} else {
		c, err = net.Dial(network, address)
	}
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	require.NoError(t, c.SetDeadline(time.Now().Add(2*time.Minute)))
	return &conn{c, t, bufio.NewReader(c)}
}

// do sends a command as a line of text, and returns the answer.
func (c *conn) do(line string) string {
	c.t.Helper()
	c.send(line + "\r\n")
	return c.answer()
}

func (c *conn) send(text string) {
	c.t.Helper()
	_, err := c.Write([]byte(text))
	require.NoError(c.t, err)
}

func (c *conn) answer() string {
	c.t.Helper()
	a, err := readAnswer(c.in)
	require.NoError(c.t, err)
	return a
}
