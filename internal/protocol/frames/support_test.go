package frames

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/tlsfiles"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

// message is what both ends send in these tests.
type message = locuspb.RaftFrame

// numbered returns a message with about size bytes. REQUIRES: n > 0.
func numbered(n, size int) *message {
	return &message{Clock: uint64(n), ClusterId: string(bytes.Repeat([]byte{'a' + byte(n%26)}, size))}
}

// security has the credentials of both ends.
type security struct {
	server, client credentials.TransportCredentials
}

var plain = security{insecure.NewCredentials(), insecure.NewCredentials()}

// secure has a certificate that is not valid for the node's address, so callers need their ServerName.
func secure(t *testing.T) security {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{DNSNames: []string{"node.test"}, NotAfter: time.Now().Add(24 * time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	require.NoError(t, err)
	leaf, err := x509.ParseCertificate(der)
	require.NoError(t, err)

	server := &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}
	client := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "node.test"}
	client.RootCAs.AddCert(leaf)
	return security{
		tlsfiles.Credentials(func() *tls.Config { return server }),
		tlsfiles.Credentials(func() *tls.Config { return client }),
	}
}

// onTCP runs a test on sockets of the operating system, with and without TLS.
func onTCP(t *testing.T, test func(*testing.T, security)) {
	t.Run("tcp", func(t *testing.T) { test(t, plain) })
	t.Run("tls", func(t *testing.T) { test(t, secure(t)) })
}

// inFakeTime runs a test on simnet. It fails if the test leaves a goroutine behind.
func inFakeTime(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(simnet.Settle)
		test(t)
	})
}

func everywhere(t *testing.T, test func(*testing.T, security)) {
	onTCP(t, test)
	t.Run("simnet", func(t *testing.T) { inFakeTime(t, func(t *testing.T) { test(t, secure(t)) }) })
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); !holds(); time.Sleep(time.Millisecond) {
		require.True(t, time.Now().Before(end), what)
	}
}

// queue is a Sender with its messages.
type queue struct {
	*Sender
	messages chan *message
	stopped  chan struct{} // closed when a node's sender has ended
}

func newQueue() queue {
	q := queue{messages: make(chan *message, 1<<15), stopped: make(chan struct{})}
	q.Sender = NewSender(func() Message {
		if len(q.messages) == 0 {
			return nil
		}
		return <-q.messages
	}, nil)
	return q
}

// send sends on the calling goroutine if it can.
func (q queue) send(m *message) {
	q.messages <- m
	q.Run()
}

// node is a gRPC server that serves streams as the dispatcher does. By default it echoes their messages.
type node struct {
	security
	Door
	address string
	server  *grpc.Server
	handle  atomic.Pointer[func(queue, *message) error]
	open    atomic.Int32 // streams
	latest  atomic.Pointer[Stream]
}

// startNode starts a node. A released one knows nothing of frames.
func startNode(t *testing.T, s security, released bool) *node {
	host := simnet.Machine(t)
	if network := simnet.Of(t); network != nil {
		host = network.Host("node")
	}
	listener, err := host.Listen("127.0.0.1:0")
	require.NoError(t, err)
	n := &node{security: s, address: listener.Addr().String()}
	n.on(func(q queue, m *message) error {
		q.send(m)
		return nil
	})
	door, creds := &n.Door, n.Credentials(s.server)
	if released {
		door, creds = nil, s.server
	}
	n.server = grpc.NewServer(grpc.Creds(creds), grpc.ForceServerCodecV2(api.Codec()), grpc.WaitForHandlers(true),
		grpc.UnknownServiceHandler(func(_ any, call grpc.ServerStream) error { return n.serve(door, call) }))
	go func() { _ = n.server.Serve(listener) }()
	t.Cleanup(n.server.Stop)
	return n
}

func (n *node) on(handle func(queue, *message) error) { n.handle.Store(&handle) }

func (n *node) serve(door *Door, call grpc.ServerStream) error {
	n.open.Add(1)
	defer n.open.Add(-1)
	stream, q := door.Accept(call), newQueue()
	n.latest.Store(stream)
	ctx, cancel := context.WithCancel(call.Context())
	go func() {
		defer close(q.stopped)
		_ = q.Serve(ctx, stream) // the reader fails too
	}()

	err := Receive(stream, nil, func(*message) int { return 1 }, func(m *message) error {
		return (*n.handle.Load())(q, m)
	})
	cancel()
	<-q.stopped
	return err
}

// caller is a running Call.
type caller struct {
	queue
	t        *testing.T
	received chan *message
	side     atomic.Pointer[Conn]
	stop     func()
	ended    chan struct{}
	err      error // of Run
}

// call opens a stream. change may alter the dialer of its side connection.
func (n *node) call(t *testing.T, change func(*Dialer)) *caller {
	cc, err := grpc.NewClient("passthrough:///"+n.address, grpc.WithTransportCredentials(n.client),
		grpc.WithContextDialer(simnet.Dial(t)), grpc.WithDefaultCallOptions(grpc.ForceCodecV2(api.Codec())))
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	c := &caller{queue: newQueue(), t: t, received: make(chan *message, 1<<15), stop: stop, ended: make(chan struct{})}
	call := Call{
		Open: func(ctx context.Context) (grpc.ClientStream, error) {
			return cc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test/Echo")
		},
		Dialer:  &Dialer{Address: n.address, Credentials: n.client, Dial: simnet.Dial(t)},
		Sender:  c.Sender,
		Receive: c.receive,
	}
	if change != nil {
		change(call.Dialer)
	}
	go func() {
		defer close(c.ended)
		c.err = call.Run(ctx)
	}()
	t.Cleanup(func() {
		<-c.ended
		require.NoError(t, cc.Close())
	})
	return c
}

func (c *caller) receive(_ context.Context, from Source) error {
	if side, ok := from.(*Conn); ok {
		c.side.Store(side)
	}
	for {
		m := new(message)
		if err := from.Recv(m); err != nil {
			return err
		}
		c.received <- m
	}
}

// expect checks the next message from the node.
func (c *caller) expect(want *message) {
	c.t.Helper()
	select {
	case got := <-c.received:
		require.Equal(c.t, want.Clock, got.Clock)
		require.True(c.t, want.ClusterId == got.ClusterId, "message %d is damaged", want.Clock)
	case <-time.After(20 * time.Second):
		c.t.Fatalf("message %d has not arrived", want.Clock)
	}
}

// echo makes some round trips.
func (c *caller) echo(times int) {
	c.t.Helper()
	for i := range times {
		c.send(numbered(i+1, 10))
		c.expect(numbered(i+1, 10))
	}
}

// moved returns the node's only stream, once both ends send frames.
func (n *node) moved(t *testing.T, change func(*Dialer)) *caller {
	t.Helper()
	c := n.call(t, change)
	eventually(t, "the stream moves", func() bool {
		c.echo(1)
		return n.Moved() == 1
	})
	c.echo(2)
	return c
}

// end waits for the result of Run.
func (c *caller) end(limit time.Duration) error {
	c.t.Helper()
	select {
	case <-c.ended:
	case <-time.After(limit):
		c.t.Fatalf("the stream has not ended within %s", limit)
	}
	return c.err
}

// pair returns the two ends of a side connection without a stream.
func pair(t *testing.T, s security) (near, far *Conn) {
	listener := simnet.Listen(t)
	dialed, err := simnet.Dial(t)(t.Context(), listener.Addr().String())
	require.NoError(t, err)
	accepted, err := listener.Accept()
	require.NoError(t, err)

	a, b := newSocket(dialed), newSocket(accepted)
	served := make(chan net.Conn)
	go func() {
		conn, _, _ := s.server.ServerHandshake(b)
		served <- conn
	}()
	conn, _, err := s.client.ClientHandshake(t.Context(), "node.test", a)
	require.NoError(t, err)
	near, far = newConn(conn, a), newConn(<-served, b)
	t.Cleanup(near.close)
	t.Cleanup(far.close)
	return near, far
}
