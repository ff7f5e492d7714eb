package httpclient

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"

	"github.com/locuskv/locus/internal/protocol/callframe"
)

// cutEvery is the average number of requests on a socket before the client cuts it.
const cutEvery = 16

var (
	errCut       = errors.New("the check has cut the socket")
	errBadPrefix = errors.New("a message on the socket is shorter than its prefix")
)

// UseSockets makes the client send two thirds of its attempts over a WebSocket for each node, which all callers share,
// and cut these sockets at random. So the copies of a write also meet across the two transports. REQUIRES: the client
// has sent no request.
func (c *Client) UseSockets() { c.sockets = make([]atomic.Pointer[socket], len(c.urls)) }

// SocketCounts returns the number of requests that were answered on a socket, and of those that a cut left unanswered.
func (c *Client) SocketCounts() (answered, cut int64) { return c.answered.Load(), c.cut.Load() }

// socket is a WebSocket to one node, with the messages of package callframe.
type socket struct {
	conn    *websocket.Conn
	ctx     context.Context // its end closes the connection, without a closing handshake
	end     context.CancelCauseFunc
	lastID  atomic.Uint32
	waiting sync.Map // a chan answer for the id of each request whose caller is waiting
}

// chooseSocket returns the socket for an attempt, and opens it with the header's credentials if necessary. It returns
// nil if the attempt is to use plain HTTP, as it must with an older node or a proxy that refuses the upgrade.
func (c *Client) chooseSocket(ctx context.Context, node int, header http.Header) *socket {
	if c.sockets == nil || rand.IntN(3) == 0 {
		return nil
	}
	old := c.sockets[node].Load()
	if old != nil && old.ctx.Err() == nil {
		return old
	}

	options := &websocket.DialOptions{HTTPClient: c.http, HTTPHeader: header}
	conn, _, err := websocket.Dial(ctx, c.urls[node]+callframe.Path, options)
	if err != nil {
		return nil
	}
	conn.SetReadLimit(callframe.MaxMessage)
	s := &socket{conn: conn}
	s.ctx, s.end = context.WithCancelCause(context.Background())
	go func() {
		s.end(s.read())
		_ = conn.CloseNow() // the callers have the reason
	}()

	if !c.sockets[node].CompareAndSwap(old, s) {
		s.end(nil) // another caller has opened one in the meantime
	}
	return c.sockets[node].Load()
}

// sendOn makes one attempt on a socket. It may cut the socket before, while or after the node serves the request.
func (c *Client) sendOn(ctx context.Context, s *socket, r request, header http.Header) answer {
	id := s.lastID.Add(1)
	reply := make(chan answer, 1)
	s.waiting.Store(id, reply)
	defer s.waiting.Delete(id)

	var lines bytes.Buffer
	fmt.Fprint(&lines, "POST ", r.path)
	for name := range header {
		fmt.Fprintf(&lines, "\n%s: %s", name, header.Get(name))
	}
	if rand.IntN(cutEvery) == 0 {
		time.AfterFunc(rand.N(abandonWithin), func() { s.end(errCut) })
	}
	s.write(callframe.Frame{ID: id, Head: lines.Bytes(), Body: r.body})

	select {
	case a := <-reply:
		c.answered.Add(1)
		return a
	case <-ctx.Done():
		s.write(callframe.Frame{ID: id}) // cancels the request
		return answer{err: ctx.Err()}
	case <-s.ctx.Done():
		err := context.Cause(s.ctx)
		if errors.Is(err, errCut) {
			c.cut.Add(1)
		}
		return answer{err: err}
	}
}

// write sends a frame. It does not block on a paused node, because the socket is cut long before its buffer is full.
func (s *socket) write(f callframe.Frame) {
	if err := s.conn.Write(s.ctx, websocket.MessageBinary, f.Append(nil)); err != nil {
		s.end(err)
	}
}

// read passes replies to their callers until the socket fails or is cut.
func (s *socket) read() error {
	bodies := map[uint32][]byte{} // of the incomplete replies
	for {
		_, message, err := s.conn.Read(s.ctx)
		if err != nil {
			return err
		}
		if len(message) < callframe.PrefixLen {
			return errBadPrefix
		}

		for rest := message[callframe.PrefixLen:]; len(rest) > 0; {
			var f callframe.Frame
			if f, rest, err = callframe.Cut(rest); err != nil {
				return err
			}
			bodies[f.ID] = append(bodies[f.ID], f.Body...)
			if f.Status == 0 {
				continue
			}
			if reply, ok := s.waiting.LoadAndDelete(f.ID); ok {
				reply.(chan answer) <- answerOf(int(f.Status), bodies[f.ID])
			}
			delete(bodies, f.ID)
		}
	}
}
