package frames

import (
	"google.golang.org/grpc"

	"github.com/locuskv/locus/internal/base/turn"
)

// Source is where the messages of a stream come from.
type Source interface {
	// Recv waits for the next message, and decodes it into m, which must be empty.
	Recv(m Message) error
	// Idle reports whether no further message is known to have arrived. It is false on gRPC, which does not tell.
	Idle() bool
}

// grpcSource is the gRPC stream of a Call.
type grpcSource struct{ grpc.ClientStream }

func (s grpcSource) Recv(m Message) error { return s.RecvMsg(m) }
func (s grpcSource) Idle() bool           { return false }

// loneItems is the most requests, responses or Raft messages that a message may have to count as lone.
const loneItems = 2

// Receive passes each message of a source to handle, until either fails. items counts what a message carries. A lone
// message is handled in a turn. The calls of handle do not overlap, but may be on different goroutines. Receive
// may return while a step of its turn is still running, so whoever owns the step must wait for it when closing.
func Receive[T any, M interface {
	*T
	Message
}](from Source, turns *turn.Turns, items func(M) int, handle func(M) error) error {
	ended := make(chan error, 1)
	var receive func()
	receive = func() {
		for {
			m := M(new(T))
			if err := from.Recv(m); err != nil {
				ended <- err
				return
			}

			var t turn.Turn
			if from.Idle() && items(m) <= loneItems {
				t = turns.Begin()
			}
			if err := handle(m); err != nil {
				ended <- err
				t.Finish(func() {})
				return
			}
			if !t.Finish(receive) {
				return
			}
		}
	}
	go receive() // a step may keep that goroutine for long, and the stream must be able to end meanwhile
	return <-ended
}
