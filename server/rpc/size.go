package rpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// limitRequests makes a unary call to another node fail with *api.LimitError, without sending anything, if its
// request is larger than the node accepts. On streams that many senders share, the messages are checked one by one:
// Raft messages by transport, and requests by the receiver of a Batch stream (server/internal/dispatch).
func limitRequests() grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if err := api.CheckMessage(req); err != nil {
			return err
		}
		return invoke(ctx, method, req, reply, cc, opts...)
	})
}

// limitAnswers makes a call fail with *api.LimitError if its answer is larger than its caller accepts.
func limitAnswers() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			reply, err := handle(ctx, req)
			if err == nil {
				err = api.ToStatus(api.CheckMessage(reply))
			}
			if err != nil {
				return nil, err
			}
			return reply, nil
		}),
		grpc.ChainStreamInterceptor(func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			if info.FullMethod == locuspb.Locus_Run_FullMethodName {
				stream = limitedStream{stream}
			}
			return handle(srv, stream)
		}),
	}
}

// limitedStream refuses to send a message that is too large, and leaves the stream open, so that its handler can
// still send the error.
type limitedStream struct{ grpc.ServerStream }

func (s limitedStream) SendMsg(m any) error {
	if err := api.CheckMessage(m); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}
