//go:build linux

package transport

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/turn"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/frames"
)

// patience is far above any time that these tests need, and below the deadline of their operations.
const patience = 10 * time.Second

// largeValue is the value of the key "large". Any other key is its own value.
var largeValue = bytes.Repeat([]byte("0123456789"), 20_000)

// tcpNode is a node on a real socket that answers gets, with a driver that has a route to it.
type tcpNode struct {
	address string
	t       *testing.T
	driver  *Driver
	door    frames.Door
	server  *grpc.Server
	// midway, if set, is called once, when half of a response for the key "small" or "large" is written.
	midway atomic.Pointer[func()]
}

func startTCPNode(t *testing.T) *tcpNode {
	n := &tcpNode{t: t}
	n.address = n.serve("127.0.0.1:0")

	var tasks sync.WaitGroup
	conns := NewConns(ConnOptions{
		Credentials: insecure.NewCredentials(),
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		},
		Spawn: func(task func(context.Context)) bool {
			tasks.Go(func() { task(t.Context()) })
			return true
		},
	})
	n.driver = NewDriver(DriverOptions{
		Core: clientcore.Options{Rand: rand.New(rand.NewPCG(1, 2))}, Conns: conns,
		FetchRoutes: func(context.Context, *locuspb.RoutesRequest) error {
			routeTo(n.driver, n.address)
			return nil
		},
	})
	t.Cleanup(func() {
		n.driver.Close(0)
		conns.Close()
		tasks.Wait()
	})
	routeTo(n.driver, n.address)
	n.rest()
	return n
}

func (n *tcpNode) serve(address string) string {
	listener, err := net.Listen("tcp", address)
	require.NoError(n.t, err)
	server := grpc.NewServer(grpc.Creds(n.door.Credentials(insecure.NewCredentials())),
		grpc.ForceServerCodecV2(api.Codec()), grpc.UnknownServiceHandler(n.batch))
	n.server = server
	go func() { _ = server.Serve(haltingListener{listener, n}) }()
	n.t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func (n *tcpNode) batch(_ any, call grpc.ServerStream) error {
	stream, responses := n.door.Accept(call), make(chan *locuspb.Response, 1024)
	sender := frames.NewSender(func() frames.Message {
		if len(responses) == 0 {
			return nil
		}
		return &locuspb.BatchResponse{Responses: []*locuspb.Response{<-responses}}
	}, nil)
	go func() { _ = sender.Serve(call.Context(), stream) }()
	for {
		frame := new(locuspb.BatchRequest)
		if err := stream.Recv(frame); err != nil {
			return err
		}
		for _, req := range frame.Requests {
			get := &locuspb.GetResponse{Value: valueOf(string(req.GetGet().GetKey()))}
			responses <- &locuspb.Response{Id: req.Id, Result: &locuspb.Response_Get{Get: get}}
			sender.Wake()
		}
	}
}

func valueOf(key string) []byte {
	if key == "large" {
		return largeValue
	}
	return []byte(key)
}

type haltingListener struct {
	net.Listener
	node *tcpNode
}

func (l haltingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return haltingConn{conn, l.node}, err
}

type haltingConn struct {
	net.Conn
	node *tcpNode
}

func (c haltingConn) Write(b []byte) (int, error) {
	// The node also writes frames of gRPC, such as pings, on another connection.
	if !bytes.Contains(b, valueOf("small")) && !bytes.Contains(b, largeValue[:10]) {
		return c.Conn.Write(b)
	}
	midway := c.node.midway.Swap(nil)
	if midway == nil {
		return c.Conn.Write(b)
	}
	first, _ := c.Conn.Write(b[:len(b)/2]) // the second write fails too
	(*midway)()
	second, err := c.Conn.Write(b[first:])
	return first + second, err
}

// get checks that a get is answered.
func (n *tcpNode) get(key string) bool {
	ctx, cancel := context.WithTimeout(n.t.Context(), patience)
	defer cancel()
	done := n.driver.Do(ctx, getOf(key))
	value := done.Response.GetGet().GetValue()
	return assert.NoError(n.t, done.Err) && assert.True(n.t, bytes.Equal(valueOf(key), value))
}

func (n *tcpNode) reader() *reader {
	n.driver.mu.Lock()
	defer n.driver.mu.Unlock()
	return &n.driver.peers[1].links[0].reader
}

// rest returns when the stream has moved and nobody reads it.
func (n *tcpNode) rest() {
	for began := time.Now(); n.get("key") && !n.reader().rests(); {
		require.Less(n.t, time.Since(began), patience, "the link rests")
	}
	require.False(n.t, n.t.Failed())
}

// whileReading starts a get, and calls f when half of its response is sent. The node sends the rest once the get has
// returned. It reports whether the caller was reading, which it does only until the alarm rings.
func (n *tcpNode) whileReading(ctx context.Context, op clientcore.Op, f func()) (reading bool, err error) {
	r := n.reader()
	seen, returned := make(chan bool, 1), make(chan struct{})
	defer close(returned)
	midway := func() {
		seen <- r.lent.Load() != nil
		f()
		select {
		case <-returned:
		case <-time.After(patience):
			n.t.Error("the caller has not returned")
		}
	}
	n.midway.Store(&midway)
	err = n.driver.Do(ctx, op).Err
	return <-seen, err
}

// Each case is repeated until it has met the caller in the act.
func TestACallerThatReadsCanLeave(t *testing.T) {
	for _, key := range []string{"small", "large"} {
		for _, want := range []error{context.Canceled, context.DeadlineExceeded, ErrClosed} {
			t.Run(key+"/"+want.Error(), func(t *testing.T) {
				for range 100 {
					n, op := startTCPNode(t), getOf(key)
					ctx, leave := context.WithCancel(t.Context())
					defer leave()
					switch want {
					case context.DeadlineExceeded:
						op.Deadline, leave = 50*time.Millisecond, func() {}
					case ErrClosed:
						leave = func() { n.driver.Close(0) }
					}
					reading, err := n.whileReading(ctx, op, leave)
					require.ErrorIs(t, err, want)
					if want != ErrClosed {
						r := n.reader()
						require.True(t, n.get("next") && n.get("large"))
						require.Same(t, r, n.reader(), "the stream goes on after the rest of the frame")
					}
					if reading || t.Failed() {
						return
					}
				}
				t.Fatal("the caller never reads by itself")
			})
		}
	}
}

// stopTimer prevents pings and retries, which would make a stalled link read again.
func (n *tcpNode) stopTimer() {
	n.driver.mu.Lock()
	defer n.driver.mu.Unlock()
	n.driver.timer.Stop()
	n.driver.wakeAt = 1 // no later instant sets it again
}

func TestAResponseIsReadWithoutAwait(t *testing.T) {
	n := startTCPNode(t)
	n.stopTimer()
	for range 3 {
		n.rest()
		time.Sleep(2 * turn.Limit) // so that no earlier alarm helps
		p, err := n.driver.Start(t.Context(), getOf("key"))
		require.NoError(t, err)
		require.Eventually(t, func() bool { return len(p.w.ready) > 0 }, patience, time.Millisecond)
		require.NoError(t, n.driver.Await(t.Context(), p).Err)
	}
}

// The connection changes hands all the time. A response that nobody reads would stall the round's last caller.
func TestCallersComeAndGo(t *testing.T) {
	n := startTCPNode(t)
	n.stopTimer()
	for round := 0; round < 1500 && !t.Failed(); round++ {
		var callers sync.WaitGroup
		for i := range []int{1, 2, 1, 3, 20}[round%5] {
			callers.Go(func() {
				switch (round + i) % 7 {
				case 0:
					ctx, cancel := context.WithTimeout(t.Context(), rand.N(200*time.Microsecond))
					defer cancel()
					n.driver.Do(ctx, getOf("large"))
				case 1:
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					defer cancel()
					_, err := n.driver.DoAll(ctx, []clientcore.Op{getOf("a"), getOf("b")}, patience)
					assert.NoError(t, err)
				default:
					n.get(string(rune('a' + i)))
				}
			})
		}
		callers.Wait()
	}
	require.Eventually(t, n.reader().rests, patience, time.Millisecond)
	require.Zero(t, n.reader().due.Load())
}

func TestANodeDiesWhileItsLinkRests(t *testing.T) {
	n := startTCPNode(t)
	for _, noticed := range []bool{true, false} {
		l := n.driver.peers[1].links[0]
		n.server.Stop()
		if noticed {
			require.Eventually(t, func() bool {
				l.mu.Lock()
				defer l.mu.Unlock()
				return l.mu.dead
			}, patience, time.Millisecond, "the link ends without a request")
		}

		n.serve(n.address)
		n.rest()
		require.NotSame(t, &l.reader, n.reader())
	}
}

// stackCompleter reports the stack of the goroutine that completes its operation.
type stackCompleter chan string

func (c stackCompleter) Complete(clientcore.Done) { c <- string(debug.Stack()) }

// A Completer may call a user's function (client.BulkEvents), which may need a lock that the reading caller holds.
func TestACallerRunsNoCompleterOfOthers(t *testing.T) {
	n := startTCPNode(t)
	for range 50 { // in some rounds, the alarm rings first
		stack, op := make(stackCompleter, 1), getOf("key")
		op.Tag = stack
		_, err := n.driver.submit(op)
		require.NoError(t, err)
		n.reader().readUntil(nil)
		require.NotContains(t, <-stack, "readUntil")
		n.rest()
	}
}
