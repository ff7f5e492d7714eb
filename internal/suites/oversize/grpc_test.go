//go:build integration

package oversize

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/locuskv/locus/server/rpc"
)

// methods yields the methods of all services, each with its path.
func methods(yield func(string, protoreflect.MethodDescriptor) bool) {
	var all []protoreflect.MethodDescriptor
	for file := range protoregistry.GlobalFiles.RangeFiles {
		for i := range file.Services().Len() {
			of := file.Services().Get(i).Methods()
			for j := range of.Len() {
				all = append(all, of.Get(j))
			}
		}
	}

	for _, m := range all {
		if strings.HasPrefix(string(m.FullName()), "locus.") && !yield(fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name()), m) {
			return
		}
	}
}

// path leads from a request to one of its fields.
type path []protoreflect.FieldDescriptor

// pathsOf returns the fields of a message and of the messages in it, the outer ones first.
func pathsOf(m protoreflect.MessageDescriptor) (all []path) {
	add := func(parent path, m protoreflect.MessageDescriptor) {
		for i := range m.Fields().Len() {
			all = append(all, append(slices.Clip(parent), m.Fields().Get(i)))
		}
	}
	add(nil, m)
	for i := 0; i < len(all); i++ {
		if p := all[i]; p.last().Message() != nil && len(p) < 3 {
			add(p, p.last().Message())
		}
	}
	return all
}

func (p path) last() protoreflect.FieldDescriptor { return p[len(p)-1] }

// wrap returns a request in which the message with the last field has an encoding.
func (p path) wrap(encoded []byte) []byte {
	for _, f := range slices.Backward(p[:len(p)-1]) {
		encoded = delimited(f.Number(), encoded)
	}
	return encoded
}

func delimited(number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), value)
}

func fill(element []byte, size int) []byte { return bytes.Repeat(element, size/len(element)) }

// unknownField is in no message. It gets the shapes for which a request has no field.
const unknownField = 999

var protoShapes = []struct {
	name   string
	suits  func(protoreflect.FieldDescriptor) bool
	encode func(number protowire.Number, size int) []byte
}{
	{
		"array",
		func(f protoreflect.FieldDescriptor) bool { return (f.IsList() || f.IsMap()) && !f.IsPacked() },
		func(n protowire.Number, size int) []byte { return fill(delimited(n, nil), size) },
	},
	{
		"packed array",
		protoreflect.FieldDescriptor.IsPacked,
		func(n protowire.Number, size int) []byte { return delimited(n, make([]byte, size)) },
	},
	{
		// The decoder copies the array for each of its parts, so a small request is enough.
		"packed array in parts",
		protoreflect.FieldDescriptor.IsPacked,
		func(n protowire.Number, _ int) []byte { return fill(delimited(n, make([]byte, 8)), 32<<10) },
	},
	{
		"string",
		func(f protoreflect.FieldDescriptor) bool {
			return f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BytesKind
		},
		func(n protowire.Number, size int) []byte { return delimited(n, fill([]byte("a"), size)) },
	},
	{
		"nesting",
		func(f protoreflect.FieldDescriptor) bool { return f.Message() == f.ContainingMessage() },
		nested,
	},
}

// nested returns a field that contains itself again and again.
func nested(number protowire.Number, size int) []byte {
	b := make([]byte, size)
	start := size
	for start > 16 {
		head := protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.BytesType), uint64(size-start))
		start -= len(head)
		copy(b[start:], head)
	}
	return b[start:]
}

// messagesOf yields oversized encodings of a request.
func (p plan) messagesOf(m protoreflect.MessageDescriptor) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for _, shape := range protoShapes {
			paths := slices.DeleteFunc(pathsOf(m), func(at path) bool { return !shape.suits(at.last()) })
			if !p.everyField {
				paths = paths[:min(len(paths), 1)]
			}
			for _, at := range paths {
				if !yield(fmt.Sprintf("%s in %s", shape.name, at.last().FullName()), at.wrap(shape.encode(at.last().Number(), p.size))) {
					return
				}
			}

			// One unknown field stands for all shapes, because the decoder does not look into it.
			if len(paths) == 0 && shape.name == "string" && !yield("unknown field", shape.encode(unknownField, p.size)) {
				return
			}
		}
	}
}

// rawCodec sends bytes as they are, and drops the answers.
type rawCodec struct{}

func (rawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(v.([]byte))}, nil
}

func (rawCodec) Unmarshal(mem.BufferSlice, any) error { return nil }
func (rawCodec) Name() string                         { return "proto" }

// dial connects as a node of the cluster, which may call all methods.
func (p plan) dial(t *testing.T) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+p.Addrs()[0], append(rpc.Identify(p.Nodes[0].ClusterID()),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(p.Dial),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rawCodec{})))...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// open begins a call. A route that waits for something gets a short time.
func open(t *testing.T, conn *grpc.ClientConn, method string, pairs ...string) (grpc.ClientStream, func()) {
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), pairs...), 100*time.Millisecond)
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
	require.NoError(t, err)
	return stream, cancel
}

// end returns the status of a call.
func end(stream grpc.ClientStream) string {
	for {
		if err := stream.RecvMsg(nil); err != nil {
			return err.Error()
		}
	}
}

func grpcRequests(t *testing.T, p plan) iter.Seq[request] {
	conn := p.dial(t)
	return func(yield func(request) bool) {
		for method, m := range methods {
			for name, encoded := range p.messagesOf(m.Input()) {
				send := func() string {
					stream, cancel := open(t, conn, method)
					defer cancel()
					_ = stream.SendMsg(encoded) // the status has the reason
					_ = stream.CloseSend()
					answer := end(stream)
					require.NotContains(t, answer, "Unimplemented", method)
					return answer
				}
				if !yield(request{method + ": " + name, len(encoded), send}) {
					return
				}
			}
		}
	}
}

// frameRequests sends its requests on a side connection, for each method that offers one.
func frameRequests(t *testing.T, p plan) iter.Seq[request] {
	conn := p.dial(t)
	ask := func(method string) (stream grpc.ClientStream, tickets []string, cancel func()) {
		stream, cancel = open(t, conn, method, "locus-frames", "1")
		header, _ := stream.Header()
		return stream, header.Get("locus-frames"), cancel
	}

	send := func(method string, frame []byte) string {
		stream, tickets, cancel := ask(method)
		defer cancel()
		side, err := p.Dial(t.Context(), p.Addrs()[0])
		require.NoError(t, err)
		defer side.Close()

		_, err = side.Write([]byte("\xf1" + tickets[0]))
		require.NoError(t, err)
		_, err = io.ReadFull(side, make([]byte, 1))
		require.NoError(t, err)
		require.NoError(t, stream.SendMsg([]byte{})) // confirms the move
		_, err = side.Write(frame)
		require.NoError(t, err)
		return end(stream)
	}

	return func(yield func(request) bool) {
		for method, m := range methods {
			if !m.IsStreamingClient() {
				continue
			}
			_, tickets, cancel := ask(method)
			cancel()
			if len(tickets) == 0 {
				continue
			}

			for name, encoded := range p.messagesOf(m.Input()) {
				frame := append(binary.BigEndian.AppendUint32(nil, uint32(len(encoded))), encoded...)
				if !yield(request{method + ": " + name, len(frame), func() string { return send(method, frame) }}) {
					return
				}
			}
		}
	}
}
