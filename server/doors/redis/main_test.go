package redisdoor_test

import (
	"bufio"
	"context"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/server/doors"
	"github.com/locuskv/locus/server/doors/doorstest"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// node is the node that all tests share, and db a client of it.
var (
	node *server.Node
	db   *client.DB
)

func TestMain(m *testing.M) {
	os.Exit(doorstest.Main(m, func(n *server.Node, c *client.DB) { node, db = n, c }))
}

// tags is the rule by which {tag} at the start of a key means what it does in Redis.
var tags = client.KeyspaceOptions{Group: client.GroupRule{Delimiter: '}', Depth: 1}}

// serve opens a door of its own to a new keyspace, and returns its address.
func serve(t testing.TB, ks client.KeyspaceOptions, o redisdoor.Options) (*redisdoor.Door, string) {
	t.Helper()
	o.Keyspace = strings.NewReplacer("/", ".", "#", "-").Replace(t.Name())
	require.NoError(t, db.CreateKeyspace(t.Context(), o.Keyspace, ks))
	t.Cleanup(func() { _ = db.DropKeyspace(context.Background(), o.Keyspace) })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	o.Client = doorstest.NewClient(client.Options{Addrs: []string{node.Addr()}})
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
	c, err := net.Dial(network, address)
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
