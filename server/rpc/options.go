package rpc

import (
	"context"
	"net"
	"runtime"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/protocol/frames"
)

const (
	// MaxMessage is the largest message that is sent. Scans answer with 1 MiB, Raft frames and snapshot chunks
	// stay at 4 MiB; gRPC's own default of 4 MiB would leave them no room.
	MaxMessage = api.MaxMessage
	// maxReceived is the largest message that a node accepts.
	// Above api.MaxRequest, a single request in it is refused with an error of its own. If gRPC refused the message,
	// it would end the stream with all other requests on it.
	maxReceived = frames.MaxMessage

	// The flow-control windows are static: a stream may have 4 MiB in flight and a connection 16 MiB, so that a
	// stalled stream can't use up its connection's window. gRPC's bandwidth estimation would cost pings and start
	// low.
	streamWindow = 4 << 20
	connWindow   = 16 << 20
	ioBuffer     = 128 << 10

	// maxStreams bounds what one connection can have open; clients use one Batch stream and few calls. It exceeds a
	// node's limit of subscriptions, each of which is a stream, because further calls would wait without an error.
	maxStreams = 8192
	// maxHeaders bounds the header of a call, which gRPC decodes before the caller is authenticated.
	maxHeaders = 32 << 10

	// A peer that answers no ping within pingTimeout counts as gone. Without pings, TCP would take minutes to notice.
	pingAfter   = 10 * time.Second // gRPC's own minimum for clients
	pingTimeout = 5 * time.Second

	// connectTimeout bounds one attempt to connect, at both ends. With TLS that takes three round trips, and a link can
	// work with round trips of up to 2 s (rule L32). No caller relies on this limit to leave a peer that hangs, because
	// an established connection can hang for even longer. Callers have timeouts of their own, or use the watchdog.
	connectTimeout = 10 * time.Second
	// dialTimeout bounds the first of those round trips. TCP repeats an unanswered SYN after ever longer pauses, so a
	// new attempt finds sooner that a cut link is back.
	dialTimeout = 2500 * time.Millisecond
)

// ServerOptions are those of a node's gRPC server.
func ServerOptions(creds credentials.TransportCredentials) []grpc.ServerOption {
	return append(limitAnswers(),
		grpc.Creds(disconnectable{creds}),
		grpc.ForceServerCodecV2(countingCodec{api.ServerCodec()}),
		grpc.MaxRecvMsgSize(maxReceived),
		grpc.MaxSendMsgSize(MaxMessage),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxHeaderListSize(maxHeaders),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.ReadBufferSize(ioBuffer),
		grpc.WriteBufferSize(ioBuffer),
		grpc.NumStreamWorkers(uint32(runtime.GOMAXPROCS(0))),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingAfter / 2, PermitWithoutStream: true}),
		grpc.ConnectionTimeout(connectTimeout),
	)
}

// DialOptions are those of a connection from one node to another.
func DialOptions(creds credentials.TransportCredentials) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		limitRequests(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessage), grpc.MaxCallSendMsgSize(MaxMessage), grpc.ForceCodecV2(api.Codec())),
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithReadBufferSize(ioBuffer),
		grpc.WithWriteBufferSize(ioBuffer),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingAfter, Timeout: pingTimeout, PermitWithoutStream: true}),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: connectTimeout}),
		// Addresses come from the cluster map alone: no proxy and no service config from DNS may change them.
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
	}
}

// DialFunc makes a direct connection.
type DialFunc = func(ctx context.Context, address string) (net.Conn, error)

// LimitDial returns a dialer that gives up on a silent address before the attempt to connect does.
func LimitDial(dial DialFunc) DialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return dial(ctx, address)
	}
}

// From makes connections use one of the machine's addresses as their source.
func From(ip net.IP) grpc.DialOption {
	d := &net.Dialer{LocalAddr: &net.TCPAddr{IP: ip}}
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return d.DialContext(ctx, "tcp", address)
	})
}
