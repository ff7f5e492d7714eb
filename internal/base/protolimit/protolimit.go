// Package protolimit refuses encoded protobuf messages that would take far more memory once they are decoded.
//
// An empty element of a repeated field has two bytes on the wire, and up to 300 in memory. A node decodes a unary request
// before it authenticates the caller, so it checks every message that it receives first. The check does not allocate.
package protolimit

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	// A message can have freeElements, and one more for each bytesPerElement of its size. The densest messages of clients
	// are the largest transaction, with 50,000 elements, and a full frame of small writes, with 100,000.
	freeElements    = 1 << 17
	bytesPerElement = 16
	// packedBytes of a packed array count as one element, because a number takes less memory than a message.
	packedBytes = 4
	// maxDepth protects the stack. The decoders of vtprotobuf have no limit, and a stack overflow ends the process.
	maxDepth = 32
	// shortFrame is the size up to which a frame can take only a few megabytes, whatever it contains.
	shortFrame = 32 << 10
)

// ErrRefused is the error for a message that a node does not decode.
var ErrRefused = errors.New("the message is malformed, is nested too deeply, or has too many elements for its size")

// Check returns ErrRefused unless it is safe to decode an encoding into m. frame says that code of vtprotobuf will decode
// it. The check then costs nothing for the short frames that carry most requests.
func Check(m any, encoded []byte, frame bool) error {
	message, ok := m.(proto.Message)
	harmless := frame && len(encoded) <= shortFrame
	if harmless || !ok {
		return nil
	}

	left := freeElements + len(encoded)/bytesPerElement
	if !fits(message.ProtoReflect().Descriptor(), encoded, maxDepth, &left) {
		return ErrRefused
	}
	return nil
}

// fits subtracts the elements and the nested messages of a message from left, and reports whether that was enough.
func fits(m protoreflect.MessageDescriptor, b []byte, depth int, left *int) bool {
	var seen uint64 // a bit for each field
	for len(b) > 0 {
		number, kind, n := protowire.ConsumeField(b)
		if n < 0 {
			return false
		}
		encoded, field := b[:n], m.Fields().ByNumber(number)
		b = b[n:]
		if field == nil {
			continue
		}

		repeated := field.Cardinality() == protoreflect.Repeated
		if repeated || field.Message() != nil {
			*left--
		}
		if field.IsPacked() {
			*left -= n / packedBytes
		}

		// The official decoder copies a packed array for each further part of it, which takes quadratic time. No encoder
		// splits such an array, or a message that could contain one.
		bit := uint64(1) << field.Index()
		split := seen&bit != 0 && kind == protowire.BytesType && (!repeated || field.IsPacked())
		seen |= bit
		if split || *left < 0 || depth == 0 {
			return false
		}

		if field.Message() != nil {
			_, _, tag := protowire.ConsumeTag(encoded)
			inner, _ := protowire.ConsumeBytes(encoded[tag:])
			if !fits(field.Message(), inner, depth-1, left) {
				return false
			}
		}
	}
	return true
}
