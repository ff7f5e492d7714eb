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
)

const (
	// MaxMessage is the largest message that is sent. Scans answer with 1 MiB, Raft frames and snapshot chunks
	// stay at 4 MiB; gRPC's own default of 4 MiB would leave them no room.
	MaxMessage = api.MaxMessage
	// maxReceived is the largest message that a node accepts: the largest that clients of the first release send.
	// Above api.MaxRequest, a single request in it is refused with an error of its own. If gRPC refused the message,
	// it would end the stream with all other requests on it.
	maxReceived = 33 << 20

	// The flow-control windows are static: a stream may have 4 MiB in flight and a connection 16 MiB, so that a
	// stalled stream can't use up its connection's window. gRPC's bandwidth estimation would cost pings and start
	// low.
	streamWindow = 4 << 20
	connWindow   = 16 << 20
	ioBuffer     = 128 << 10

	// maxStreams bounds what one connection can have open; clients use one Batch stream and few calls. It exceeds a
	// node's limit of subscriptions, each of which is a stream, because further calls would wait without an error.
	maxStreams = 8192

	// A peer that answers no ping within pingTimeout counts as gone. Without pings, TCP would take minutes to notice.
	pingAfter   = 10 * time.Second // gRPC's own minimum for clients
	pingTimeout = 5 * time.Second

	// connectTimeout bounds one attempt to connect, with its handshakes.
	connectTimeout = 2 * time.Second
)

// ServerOptions are those of a node's gRPC server.
func ServerOptions(creds credentials.TransportCredentials) []grpc.ServerOption {
	return append(limitAnswers(),
		grpc.Creds(disconnectable{creds}),
		grpc.ForceServerCodecV2(api.Codec()),
		grpc.MaxRecvMsgSize(maxReceived),
		grpc.MaxSendMsgSize(MaxMessage),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connWindow),
		grpc.ReadBufferSize(ioBuffer),
		grpc.WriteBufferSize(ioBuffer),
		grpc.NumStreamWorkers(uint32(runtime.GOMAXPROCS(0))),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingAfter / 2, PermitWithoutStream: true}),
		grpc.ConnectionTimeout(10*time.Second),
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

// From makes connections use one of the machine's addresses as their source.
func From(ip net.IP) grpc.DialOption {
	d := &net.Dialer{LocalAddr: &net.TCPAddr{IP: ip}}
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return d.DialContext(ctx, "tcp", address)
	})
}
