// Package callframe encodes the messages of the WebSocket at /v1/socket, which carries many HTTP requests at once.
//
// All messages are binary, and all numbers are big-endian:
//
//	message of a client:  frame...
//	message of a node:    store u64, wall clock f64, socket clock f64, frame...
//	frame:                id u32, status u16, length of head u32, length of body u32, head, body
//
// A client's frame is a request, with an id that no unanswered request has, and with status 0. Its head has the line
// "METHOD /path?query", followed by a line "Name: value" for each header. A frame without a head cancels the request
// with its id, which still gets a reply.
//
// A client's message may begin with its clock, which spares its reads a quorum (package witness). That is a frame with the
// id ClockID and no head. Its body is the client's monotonic time in nanoseconds, as a u64, and its kernel's boot ID. The time
// must be taken after all requests of the message were made, and one socket must carry the clock of one program only.
//
// A reply is a series of frames with the id of its request, whose bodies form the body of the response. The last frame
// has the HTTP status, and its head has a line "name: value" for each header. The other frames have status 0.
// A response that fails halfway ends with status 520 and no headers, and its body is incomplete.
//
// A node's first message has no frames. Both clocks are in milliseconds, and the socket clock begins with the socket.
// The node refuses a write that has not begun by the time in the request's header Locus-Deadline, on the socket clock.
package callframe

import (
	"encoding/binary"
	"errors"
	"math"
)

const (
	// Path is where a node accepts sockets.
	Path = "/v1/socket"
	// MaxMessage is the limit on the bytes of a message, in both directions.
	MaxMessage = 256 << 10
	// PrefixLen is the number of bytes before the first frame in a node's message.
	PrefixLen = 24
	// ClockID is the id of the frame with a client's clock. No request may have it.
	ClockID = math.MaxUint32

	headerLen = 14
)

// ErrMalformed is the error for a message that ends within a frame.
var ErrMalformed = errors.New("callframe: the message ends within a frame")

var order = binary.BigEndian

// Frame is a request, a cancellation, or a part of a reply.
type Frame struct {
	ID         uint32
	Status     uint16
	Head, Body []byte
}

// Append appends the frame to a message.
func (f Frame) Append(message []byte) []byte {
	message = order.AppendUint32(message, f.ID)
	message = order.AppendUint16(message, f.Status)
	message = order.AppendUint32(message, uint32(len(f.Head)))
	message = order.AppendUint32(message, uint32(len(f.Body)))
	message = append(message, f.Head...)
	return append(message, f.Body...)
}

// Cut returns the first frame of a series, which points into it, and the frames that follow.
func Cut(frames []byte) (first Frame, rest []byte, _ error) {
	if len(frames) < headerLen {
		return Frame{}, nil, ErrMalformed
	}
	headEnd := headerLen + uint64(order.Uint32(frames[6:]))
	end := headEnd + uint64(order.Uint32(frames[10:]))
	if end > uint64(len(frames)) {
		return Frame{}, nil, ErrMalformed
	}
	first = Frame{order.Uint32(frames), order.Uint16(frames[4:]), frames[headerLen:headEnd], frames[headEnd:end]}
	return first, frames[end:], nil
}

// Clock returns the time and the boot ID in a frame with ClockID. The ID is empty if the frame has none.
func (f Frame) Clock() (monotonic int64, bootID string) {
	if len(f.Body) < 8 {
		return 0, ""
	}
	return int64(order.Uint64(f.Body)), string(f.Body[8:])
}

// Stamp fills in the prefix of a node's message.
func Stamp(message []byte, store uint64, wallClock, socketClock float64) {
	order.PutUint64(message, store)
	order.PutUint64(message[8:], math.Float64bits(wallClock))
	order.PutUint64(message[16:], math.Float64bits(socketClock))
}
