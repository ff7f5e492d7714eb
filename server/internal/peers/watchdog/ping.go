package watchdog

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/locuskv/locus/server/rpc"
)

// PingOver returns a ping for New. It calls a method that does not exist, which gRPC refuses at once on a node of any
// release, however busy its store is. It uses the connection of heartbeats, on which nothing large or slow is ahead. If
// that fails, it tries that of requests: a peer may refuse new connections, for example from a node whose certificate has
// expired, and still serve the old ones.
func PingOver(pool *rpc.Pool) func(ctx context.Context, address string) error {
	return func(ctx context.Context, address string) error {
		if ping(ctx, pool, address, rpc.Heartbeats) == nil {
			return nil
		}
		return ping(ctx, pool, address, rpc.Control)
	}
}

func ping(ctx context.Context, pool *rpc.Pool, address string, class rpc.Class) error {
	conn, err := pool.Get(address, class)
	if err != nil {
		return err
	}
	err = conn.Invoke(ctx, "/locus.v1.Locus/Nothing", &emptypb.Empty{}, &emptypb.Empty{})
	if status.Code(err) == codes.Unimplemented {
		return nil
	}
	return err
}
