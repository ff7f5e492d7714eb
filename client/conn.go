package client

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/tlsfiles"
)

// Sizes of connections. The largest response frame has one page of a scan (8 MiB) and some smaller responses.
const (
	maxMessage   = 32 << 20
	bufferSize   = 128 << 10
	streamWindow = 4 << 20
	connWindow   = 16 << 20
	dialTimeout  = 2 * time.Second
)

// traffic counts the bytes of all connections as they are on the network.
type traffic struct {
	sent, received atomic.Uint64
}

// countingConn counts bytes below TLS and HTTP/2. A gRPC stats handler would count them above, and cost more.
type countingConn struct {
	net.Conn
	traffic  *traffic
	answered bool // something was read
}

// errRedis is the error of a connection whose other end speaks Redis's protocol.
var errRedis = errors.New("it is the address of a Redis port, not that of a node's --listen")

func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.traffic.received.Add(uint64(n))
	if !c.answered && n > 0 {
		c.answered = true
		// A node's first bytes are the length of a short frame, or those of TLS. Redis takes the client's for an unknown command.
		if bytes.HasPrefix(b[:n], []byte("-ERR ")) || bytes.HasPrefix(b[:n], []byte("-NOAUTH ")) {
			return 0, errRedis
		}
	}
	return n, err
}

func (c *countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.traffic.sent.Add(uint64(n))
	return n, err
}

// firstBufferSize is the size with which the read buffer of a connection begins.
const firstBufferSize = 2 << 10

// bufferedConn has a read buffer that grows with the traffic, up to bufferSize. gRPC's own has its full size from the
// start, which would be two thirds of all that a short-lived client allocates.
type bufferedConn struct {
	net.Conn
	buf    []byte
	unread []byte // a part of buf
	filled bool   // the last read has filled buf, so a larger one would have got more
	err    error  // came with the unread bytes
}

func (c *bufferedConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 && c.err == nil && len(b) > 0 {
		if c.buf == nil || c.filled && len(c.buf) < bufferSize {
			c.buf = make([]byte, max(firstBufferSize, 4*len(c.buf)))
		}
		var n int
		n, c.err = c.Conn.Read(c.buf)
		c.unread, c.filled = c.buf[:n], n == len(c.buf)
	}
	if len(c.unread) == 0 {
		err := c.err
		c.err = nil
		return 0, err
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// conns are the gRPC connections of a DB, one per address, and its tunnels.
type conns struct {
	opts    []grpc.DialOption
	dialer  func(ctx context.Context, addr string) (net.Conn, error)
	traffic traffic
	token   func(context.Context) (string, error) // Options.Token

	// cluster is the id of the cluster that the DB belongs to, a string; unset until it is known.
	cluster atomic.Value

	entries  []string                         // the configured addresses, through which tunnels lead
	spawn    func(func(context.Context)) bool // DB.spawn
	tunneled atomic.Bool                      // the last path that was chosen is a tunnel

	mu struct {
		sync.Mutex
		byAddr  map[string]*grpc.ClientConn
		members map[string]*member // by advertised address; empty with Options.DirectOnly
		closed  bool
	}
}

// clusterID is empty until the cluster is known.
func (c *conns) clusterID() string {
	id, _ := c.cluster.Load().(string)
	return id
}

// withCluster adds the id of the DB's cluster to a call. A node of another cluster, which may have taken over the
// address of a former node, refuses the call.
func (c *conns) withCluster(ctx context.Context) context.Context {
	if id := c.clusterID(); id != "" {
		return metadata.AppendToOutgoingContext(ctx, api.ClientClusterKey, id)
	}
	return ctx
}

func newConns(creds credentials.TransportCredentials, dialer func(context.Context, string) (net.Conn, error)) *conns {
	c := &conns{dialer: dialer}
	c.mu.byAddr = make(map[string]*grpc.ClientConn)
	c.mu.members = make(map[string]*member)
	c.opts = []grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(c.dial),
		grpc.WithReadBufferSize(0), // see bufferedConn
		grpc.WithWriteBufferSize(bufferSize),
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage), grpc.ForceCodecV2(api.Codec())),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(), // clientcore decides about retries
		grpc.WithIdleTimeout(0), // streams stay open
		grpc.WithNoProxy(),
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if err := api.CheckMessage(req); err != nil {
				return err
			}
			ctx, err := c.withToken(ctx)
			if err != nil {
				return err
			}
			return unwritable(invoke(c.withCluster(ctx), method, req, reply, cc, opts...), req)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, stream grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			ctx, err := c.withToken(ctx)
			if err != nil {
				return nil, err
			}
			s, err := stream(c.withCluster(ctx), desc, cc, method, opts...)
			if err != nil || desc.ClientStreams {
				return s, err
			}
			return oneRequest{s}, nil
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: dialTimeout,
		}),
	}
	return c
}

// unwritable converts the error of a request that could not be marshaled, because a string in it is not UTF-8. gRPC
// reports this with the code Internal, like a failure of the node, but nothing was sent.
func unwritable(err error, req any) error {
	if status.Code(err) != codes.Internal {
		return err
	}
	m, ok := req.(proto.Message)
	if !ok {
		return err
	}
	if _, bad := proto.Marshal(m); bad != nil {
		return &api.InvalidArgumentError{Reason: "the request can't be sent: " + bad.Error()}
	}
	return err
}

// oneRequest is a stream with one request and many responses.
type oneRequest struct{ grpc.ClientStream }

func (s oneRequest) SendMsg(req any) error { return unwritable(s.ClientStream.SendMsg(req), req) }

func (c *conns) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := c.dialer(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &bufferedConn{Conn: &countingConn{Conn: conn, traffic: &c.traffic}}, nil
}

// get returns the connection to an address. It may not be established yet.
func (c *conns) get(addr string) (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return nil, ErrClosed
	}
	if cc := c.mu.byAddr[addr]; cc != nil {
		return cc, nil
	}
	cc, err := grpc.NewClient(scheme+addr, c.opts...)
	if err != nil {
		return nil, &InvalidArgumentError{Reason: "address " + addr + ": " + err.Error()}
	}
	c.mu.byAddr[addr] = cc
	return cc, nil
}

// established returns the addresses whose connections are ready for calls.
func (c *conns) established() (addrs []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr, cc := range c.mu.byAddr {
		if cc.GetState() == connectivity.Ready {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// retain closes the connections to all addresses that are not in the set.
func (c *conns) retain(addrs map[string]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr, cc := range c.mu.byAddr {
		if !addrs[addr] {
			delete(c.mu.byAddr, addr)
			_ = cc.Close()
		}
	}
}

func (c *conns) close() {
	c.mu.Lock()
	c.mu.closed = true
	c.mu.Unlock()
	c.setMembers(nil)
	c.retain(nil)
}

// waitReady waits until the connection is established. If it returns an error, nothing was sent. If the caller has given
// up, the error says only that: it says nothing about the node.
func waitReady(caller context.Context, cc *grpc.ClientConn) error {
	if caller.Err() != nil {
		return endedBefore(caller)
	}
	ctx, cancel := context.WithTimeout(caller, dialTimeout)
	defer cancel()
	for {
		s := cc.GetState()
		switch s {
		case connectivity.Ready:
			return nil
		case connectivity.Idle:
			cc.Connect()
		case connectivity.TransientFailure:
			text, security := cause(ctx, cc)
			err := &UnavailableError{Reason: "no connection to " + address(cc) + ": " + text}
			if security {
				return &securityError{err}
			}
			return err
		case connectivity.Shutdown:
			return &UnavailableError{Reason: "no connection to " + address(cc) + ": it was closed"}
		}
		if !cc.WaitForStateChange(ctx, s) {
			return notConnected(caller, address(cc))
		}
	}
}

// notConnected is the error of a wait for a connection that was canceled or has timed out.
func notConnected(caller context.Context, addr string) error {
	if errors.Is(caller.Err(), context.Canceled) {
		return endedBefore(caller)
	}
	return &UnavailableError{Reason: "no connection to " + addr + " in time"}
}

// endedBefore is the error of a context that ended before anything was sent. It is never ambiguous, and endError leaves
// it out.
func endedBefore(ctx context.Context) error {
	err := ctx.Err()
	return &DeadlineError{Reason: err.Error(), Canceled: errors.Is(err, context.Canceled)}
}

// connectWait is how long the client waits for the connection to a node while it can ask others. A machine that is
// off or a process that hangs does not refuse a connection, so a program that opens a client for each command would
// wait for it every time.
const connectWait = 250 * time.Millisecond

// connectHangs says whether the connection to an address is neither established nor refused within connectWait. The
// attempt to connect continues.
func (c *conns) connectHangs(caller context.Context, addr string) bool {
	if caller.Err() != nil {
		return false // the call says why
	}
	ctx, cancel := context.WithTimeout(caller, connectWait)
	defer cancel()
	_, err := c.connect(ctx, addr)
	return err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
}

// scheme makes gRPC pass host names to the dialer, so that each attempt to connect resolves them again.
const scheme = "passthrough:///"

// address is the address that a connection was made for.
func address(cc *grpc.ClientConn) string { return strings.TrimPrefix(cc.Target(), scheme) }

// noMethod is a method that no server has. Calling it on a failed connection sends nothing and returns the reason for
// the failure, which gRPC does not reveal in any other way.
const noMethod = "/locus.v1.Locus/-"

// causeTime bounds the call in cause, in case that the connection is being established again.
const causeTime = 100 * time.Millisecond

// securityError reports that a node and this client don't agree on TLS or on a certificate. Trying again rarely helps.
type securityError struct{ *UnavailableError }

func (e *securityError) Unwrap() error { return e.UnavailableError }

// cause explains why a connection can't be established, in words for users: "connect: connection refused", or the
// reason that TLS gave. security says that the cause is one for a securityError.
func cause(ctx context.Context, cc *grpc.ClientConn) (text string, security bool) {
	// The call returns at once, so it is also made for a caller whose context has ended.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), causeTime)
	defer cancel()
	s := status.Convert(cc.Invoke(ctx, noMethod, &emptypb.Empty{}, &emptypb.Empty{}))
	if s.Code() != codes.Unavailable {
		return "it failed a moment ago", false // it has been established again since
	}
	text = s.Message()
	if _, quoted, ok := strings.Cut(text, "desc = "); ok {
		if plain, err := strconv.Unquote(quoted); err == nil {
			text = plain
		}
	}
	text = strings.TrimPrefix(strings.TrimPrefix(text, "transport: "), "Error while dialing: ")
	switch _, refused, found := strings.Cut(text, tlsfiles.Refused); {
	case found:
		return tlsfiles.Refused + refused, true
	case strings.Contains(text, "does not look like a TLS handshake"):
		return text + " (the node does not use TLS: does it run with --insecure?)", true
	case strings.Contains(text, "looked like an HTTP/1.1 header"):
		return "it is an HTTP server's address, not that of a node's --listen", false
	case strings.Contains(text, errRedis.Error()):
		return errRedis.Error(), true
	case strings.Contains(text, "use of closed network connection"): // this client closed it after dialTimeout
		return "it accepts connections but does not answer: the node is starting or unresponsive", false
	case strings.HasPrefix(text, "dial "):
		return text, false
	case strings.HasPrefix(text, "authentication handshake failed"):
		return text, true
	}
	return text + " (the node closed the connection: does it require TLS, or a different certificate?)", true
}
