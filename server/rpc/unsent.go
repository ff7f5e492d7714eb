package rpc

import (
	"context"
	"runtime"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/evictions"
	"github.com/locuskv/locus/internal/protocol/inbound"
	"github.com/locuskv/locus/internal/protocol/unsent"
)

// countUnsent makes a server count its messages to clients against a budget, for as long as gRPC keeps them.
func countUnsent(budget *unsent.Budget) []grpc.ServerOption {
	unary := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		resp, err := handle(ctx, req)
		if !fromClient(ctx) {
			return resp, err
		}
		return counted{ctx: ctx, budget: budget, message: resp}, err
	}
	stream := func(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		if ctx := ss.Context(); fromClient(ctx) {
			pooled := info.FullMethod == locuspb.Locus_QueryRows_FullMethodName
			ss = countedStream{ss, counted{ctx: ctx, budget: budget, pooled: pooled}}
		}
		return handle(srv, ss)
	}
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(unary), grpc.ChainStreamInterceptor(stream)}
}

func fromClient(ctx context.Context) bool { return inbound.CallOf(ctx) != nil }

type countedStream struct {
	grpc.ServerStream
	call counted // without a message
}

func (s countedStream) SendMsg(m any) error {
	c := s.call
	c.message = m
	return s.ServerStream.SendMsg(c)
}

// counted is a message with what the codec needs to count it, because gRPC tells a codec nothing about the call.
type counted struct {
	ctx     context.Context
	budget  *unsent.Budget
	message any
	// pooled says that the limit on running pipelines bounds such messages, so they count only after their call.
	pooled bool
}

// count counts size bytes until release is called, or the connection ends: gRPC frees nothing then.
func (m counted) count(size int64) (release func()) {
	conn := connOf(m.ctx)
	account := m.budget.Open(func() { conn.evict(evictions.Unsent) })
	forgetCall := func() bool { return false }
	if m.pooled {
		forgetCall = context.AfterFunc(m.ctx, func() { account.Add(size) })
	} else {
		account.Add(size)
	}

	forgetConn := context.AfterFunc(conn.life, account.Close)
	return func() {
		forgetCall()
		forgetConn()
		account.Close()
	}
}

// countingCodec counts a message until gRPC frees its buffer. Short ones have no such buffer, and are not counted.
type countingCodec struct{ encoding.CodecV2 }

func (c countingCodec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(counted)
	if !ok {
		return c.CodecV2.Marshal(v)
	}
	data, err := c.CodecV2.Marshal(m.message)
	if err != nil || mem.IsBelowBufferPoolingThreshold(data.Len()) {
		return data, err
	}
	defer data.Free()
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool()) // it does not copy a single buffer

	// gRPC drops a buffer without freeing it if the reset of its stream overtakes it.
	bytes, release := new(buffer.ReadOnlyData()), m.count(int64(buffer.Len()))
	dropped := runtime.AddCleanup(bytes, func(release func()) { release() }, release)
	return mem.BufferSlice{mem.NewBuffer(bytes, onFree{free: func() {
		dropped.Stop()
		release()
		buffer.Free()
	}})}, nil
}

// onFree is the pool of a single buffer, which learns when that is freed. Nobody calls its Get.
type onFree struct {
	mem.BufferPool
	free func()
}

func (o onFree) Put(*[]byte) { o.free() }
