package rpc

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/tap"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/inbound"
)

// The framing of HTTP/2 (RFC 9113, sections 3.4 and 4.1), and that of gRPC's messages.
const (
	prefaceLen       = 24
	frameHeaderLen   = 9
	dataFrame        = 0
	maxFrame         = 16 << 10 // gRPC ends the connection at a longer one
	messageHeaderLen = 5
)

const (
	// callOverhead is about what gRPC and a goroutine take for a call, and fieldOverhead for a field of its header.
	callOverhead  = 4 << 10
	fieldOverhead = 64
)

// meter reads a connection for gRPC, and counts the data of each call before gRPC buffers it. gRPC itself has no bound
// for a connection, only one for each of its calls, and tells nobody of a message before it is complete.
//
// Invariant: a Read never passes the end of a frame. gRPC handles a frame, and calls the tap handler, before it reads
// the next one. So the handler knows the stream of its call, which gRPC does not reveal.
type meter struct {
	in      *bufio.Reader
	account *inbound.Account
	left    int      // the unread bytes of the present frame
	stream  uint32   // of the present frame
	calls   sync.Map // a stream of a client, to its *inbound.Call
}

func newMeter(conn io.Reader, account *inbound.Account) *meter {
	return &meter{in: bufio.NewReaderSize(conn, 2*maxFrame), account: account, left: prefaceLen}
}

func (m *meter) Read(b []byte) (int, error) {
	if m.left == 0 {
		if err := m.beginFrame(); err != nil {
			return 0, err
		}
	}
	n, err := m.in.Read(b[:min(len(b), m.left)])
	m.left -= n
	return n, err
}

func (m *meter) beginFrame() error {
	header, err := m.in.Peek(frameHeaderLen)
	if err != nil {
		return err
	}
	if !m.account.Await() {
		return net.ErrClosed
	}

	length, kind := int(binary.BigEndian.Uint32(header)>>8), header[3]
	m.left = frameHeaderLen + length
	m.stream = binary.BigEndian.Uint32(header[5:]) &^ (1 << 31)
	if call, ok := m.calls.Load(m.stream); ok && kind == dataFrame {
		call.(*inbound.Call).Add(min(length, maxFrame))
	}
	return nil
}

// Meter counts a client's call and its requests until it ends, and returns the context for the call.
// REQUIRES: the caller is the tap handler of a server with Limits, and accepts the call.
func Meter(ctx context.Context, info *tap.Info) context.Context {
	m := connOf(ctx).meter
	ctx, call := m.account.Begin(ctx)
	size := callOverhead
	for name, values := range info.Header {
		for _, value := range values {
			size += len(name) + len(value) + fieldOverhead
		}
	}
	call.Add(size)

	stream := m.stream
	m.calls.Store(stream, call)
	context.AfterFunc(ctx, func() {
		m.calls.Delete(stream)
		call.End()
	})
	return ctx
}

// meterStream frees the requests of a stream once other limits count them.
func meterStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	switch call := inbound.CallOf(ss.Context()); {
	case call == nil:
	case info.IsClientStream:
		ss = &meteredStream{ServerStream: ss, call: call}
	case info.FullMethod == locuspb.Locus_Subscribe_FullMethodName:
		ss = meteredSubscription{ss, call}
	}
	return handle(srv, ss)
}

// meteredStream counts a message until its handler asks for the next one.
type meteredStream struct {
	grpc.ServerStream
	call *inbound.Call
	last measured
}

func (s *meteredStream) RecvMsg(m any) error {
	s.call.Add(-s.last.size)
	s.last = measured{message: m}
	return s.ServerStream.RecvMsg(&s.last)
}

// meteredSubscription counts a subscription only until it begins, because the limit on subscriptions knows its size.
type meteredSubscription struct {
	grpc.ServerStream
	call *inbound.Call
}

func (s meteredSubscription) RecvMsg(m any) error {
	defer s.call.End()
	return s.ServerStream.RecvMsg(m)
}

// measured is a message to be decoded, whose size the codec notes.
type measured struct {
	message any
	size    int
}

func (c countingCodec) Unmarshal(data mem.BufferSlice, v any) error {
	if m, ok := v.(*measured); ok {
		v, m.message = m.message, nil
		m.size = messageHeaderLen + data.Len()
	}
	return c.CodecV2.Unmarshal(data, v)
}
