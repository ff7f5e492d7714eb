package transport

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/frames"
)

// Sizes of connections. The largest response frame has one page of a scan (8 MiB) and some smaller responses.
const (
	maxMessage   = 32 << 20
	bufferSize   = 128 << 10
	streamWindow = 4 << 20
	connWindow   = 16 << 20
	// nodeWindow replaces streamWindow in a node, which holds a window for each paused stream of its HTTP clients.
	nodeWindow = 256 << 10
)

// DialTimeout bounds one attempt to connect to a node.
const DialTimeout = 2 * time.Second

// ConnOptions configure Conns.
type ConnOptions struct {
	// Entries are the configured addresses, through which tunnels lead.
	Entries     []string
	Credentials credentials.TransportCredentials
	Dial        func(ctx context.Context, addr string) (net.Conn, error)
	// Token returns the user's token for a call. It may be nil.
	Token func(context.Context) (string, error)
	// Spawn runs a task on a goroutine, or returns false if the client is closed. The owner cancels the task's context
	// before it calls Close, and waits for the task afterwards. Only members and a Driver need it.
	Spawn func(task func(context.Context)) bool
	// InNode says that the client runs in the process of a node.
	InNode bool
}

// Conns are the gRPC connections of a client, one per address, and its tunnels. They are safe for concurrent use.
type Conns struct {
	o       ConnOptions
	opts    []grpc.DialOption
	traffic traffic

	// cluster is the id of the cluster that the client belongs to, a string; unset until it is known.
	cluster  atomic.Value
	tunneled atomic.Bool // the last path that was chosen is a tunnel

	mu struct {
		sync.Mutex
		byAddr  map[string]*grpc.ClientConn
		members map[string]*member // by advertised address; see SetMembers
		closed  bool
	}
}

// NewConns makes no connection yet. The caller must call Close.
func NewConns(o ConnOptions) *Conns {
	c := &Conns{o: o}
	c.mu.byAddr = make(map[string]*grpc.ClientConn)
	c.mu.members = make(map[string]*member)
	window := int32(streamWindow)
	if o.InNode {
		window = nodeWindow
	}
	c.opts = []grpc.DialOption{
		grpc.WithTransportCredentials(c.o.Credentials),
		grpc.WithContextDialer(c.dial),
		grpc.WithReadBufferSize(0), // see bufferedConn
		grpc.WithWriteBufferSize(bufferSize),
		grpc.WithStaticStreamWindowSize(window),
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
			MinConnectTimeout: DialTimeout,
		}),
	}
	return c
}

// ClusterID is empty until the cluster is known.
func (c *Conns) ClusterID() string {
	id, _ := c.cluster.Load().(string)
	return id
}

// withCluster adds the id of the client's cluster to a call. A node of another cluster, which may have taken over the
// address of a former node, refuses the call.
func (c *Conns) withCluster(ctx context.Context) context.Context {
	if id := c.ClusterID(); id != "" {
		return metadata.AppendToOutgoingContext(ctx, api.ClientClusterKey, id)
	}
	return ctx
}

// SetClusterID makes every later call name a cluster, so that nodes of other clusters refuse it.
func (c *Conns) SetClusterID(id string) { c.cluster.Store(id) }

// Traffic returns the bytes of all connections so far, including the overhead of TLS and HTTP/2.
func (c *Conns) Traffic() (sent, received uint64) {
	return c.traffic.sent.Load(), c.traffic.received.Load()
}

// oneRequest is a stream with one request and many responses.
type oneRequest struct{ grpc.ClientStream }

func (s oneRequest) SendMsg(req any) error { return unwritable(s.ClientStream.SendMsg(req), req) }

func (c *Conns) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := c.o.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &bufferedConn{Conn: &countingConn{Conn: conn, traffic: &c.traffic}}, nil
}

// sideDialer returns the dialer of side connections to an address.
func (c *Conns) sideDialer(addr string) *frames.Dialer {
	return &frames.Dialer{
		Address: addr, Credentials: c.o.Credentials, Dial: c.o.Dial,
		Wrap: func(conn net.Conn) net.Conn { return &countingConn{Conn: conn, traffic: &c.traffic} },
	}
}

// get returns the connection to an address. It may not be established yet.
func (c *Conns) get(addr string) (*grpc.ClientConn, error) {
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
		return nil, &api.InvalidArgumentError{Reason: "address " + addr + ": " + err.Error()}
	}
	c.mu.byAddr[addr] = cc
	return cc, nil
}

// Established returns the addresses whose connections are ready for calls.
func (c *Conns) Established() (addrs []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr, cc := range c.mu.byAddr {
		if cc.GetState() == connectivity.Ready {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// Retain closes the connections to all addresses that are not in the set.
func (c *Conns) Retain(addrs map[string]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr, cc := range c.mu.byAddr {
		if !addrs[addr] {
			delete(c.mu.byAddr, addr)
			_ = cc.Close()
		}
	}
}

// Close closes all connections and tunnels.
func (c *Conns) Close() {
	c.mu.Lock()
	c.mu.closed = true
	c.mu.Unlock()
	c.SetMembers(nil)
	c.Retain(nil)
}

// waitReady waits until the connection is established. If it returns an error, nothing was sent. If the caller has given
// up, the error says only that: it says nothing about the node.
func waitReady(caller context.Context, cc *grpc.ClientConn) error {
	if caller.Err() != nil {
		return endedBefore(caller)
	}
	ctx, cancel := context.WithTimeout(caller, DialTimeout)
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
			err := &api.UnavailableError{Reason: "no connection to " + address(cc) + ": " + text}
			if security {
				return &SecurityError{err}
			}
			return err
		case connectivity.Shutdown:
			return &api.UnavailableError{Reason: "no connection to " + address(cc) + ": it was closed"}
		}
		if !cc.WaitForStateChange(ctx, s) {
			return notConnected(caller, address(cc))
		}
	}
}

// connectWait is how long the client waits for the connection to a node while it can ask others. A machine that is
// off or a process that hangs does not refuse a connection, so a program that opens a client for each command would
// wait for it every time.
const connectWait = 250 * time.Millisecond

// ConnectHangs says whether the connection to an address is neither established nor refused within connectWait. The
// attempt to connect continues.
func (c *Conns) ConnectHangs(caller context.Context, addr string) bool {
	if caller.Err() != nil {
		return false // the call says why
	}
	ctx, cancel := context.WithTimeout(caller, connectWait)
	defer cancel()
	_, err := c.Connect(ctx, addr)
	return err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
}

// scheme makes gRPC pass host names to the dialer, so that each attempt to connect resolves them again.
const scheme = "passthrough:///"

// address is the address that a connection was made for.
func address(cc *grpc.ClientConn) string { return strings.TrimPrefix(cc.Target(), scheme) }

// withToken adds the user's token to a call, if the options have one.
func (c *Conns) withToken(ctx context.Context) (context.Context, error) {
	if c.o.Token == nil {
		return ctx, nil
	}
	token, err := c.o.Token(ctx)
	switch token = strings.TrimSpace(token); {
	case err != nil && ctx.Err() != nil:
		return nil, endedBefore(ctx)
	case err != nil:
		return nil, &api.AuthenticationError{Reason: "the client could not get its token: " + err.Error()}
	case token == "":
		return nil, &api.AuthenticationError{Reason: "the client's token is empty"}
	case strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' }):
		return nil, &api.AuthenticationError{Reason: "the client's token has a line break or another character that no token has"}
	}
	return metadata.AppendToOutgoingContext(ctx, api.AuthorizationKey, api.BearerPrefix+token), nil
}
