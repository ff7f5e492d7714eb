package api

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
)

// If a message is larger than its receiver accepts, gRPC ends the whole stream, with all requests that wait for an
// answer there, and no handler sees the message. Therefore the sender checks the size first.
const (
	// MaxMessage is the size of the largest message that every node accepts.
	MaxMessage = 16 << 20
	// MaxRequest is the size of the largest request to a range. The rest of MaxMessage is for the frame around it.
	MaxRequest = MaxMessage - 64<<10
	// MaxArgument is the size of the largest argument of a function. The rest of MaxRequest is for the other fields.
	MaxArgument = MaxRequest - 64<<10
	// MaxModule is the size of the largest WebAssembly module that nodes accept by default.
	MaxModule = 8 << 20
)

// CheckMessage returns a *LimitError for a message that is larger than its receiver accepts.
func CheckMessage(m any) error {
	size := 0
	switch m := m.(type) {
	case frame:
		size = m.SizeVT()
	case proto.Message:
		size = proto.Size(m)
	}
	if size <= MaxMessage {
		return nil
	}
	return &LimitError{What: "size of " + nameOf(m), Limit: MaxMessage, Got: int64(size)}
}

// nameOf describes a message in the terms that users know.
func nameOf(m any) string {
	switch m := m.(type) {
	case *locuspb.RunRequest:
		return fmt.Sprintf("a run of function %q, with its argument and its continuation,", m.Function)
	case *locuspb.RunResponse:
		return "a part of a function's result"
	case *locuspb.RunRangeRequest:
		return fmt.Sprintf("a run of function %q on a range, with its argument,", m.Function)
	case *locuspb.RunRangeResponse:
		return "the accumulator of a function, or of its outputs,"
	case *locuspb.RegisterFunctionRequest:
		return fmt.Sprintf("the module of function %q", m.Name)
	case proto.Message:
		return "a " + string(m.ProtoReflect().Descriptor().Name())
	}
	return "a message"
}

// Limits of a transaction. What it writes is bounded as a batch is.
const (
	// MaxTransactionReads bounds the records that it reads, together with its scans, and MaxTransactionReadBytes their keys.
	MaxTransactionReads     = 20_000
	MaxTransactionReadBytes = 2 << 20
	// MaxTransactionRanges bounds the ranges of all its keys, and MaxCallKeys the keys of a function.
	MaxTransactionRanges = 64
	MaxCallKeys          = 64
)
