package redisdoor

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// blockedAfter is how long a write must block before the connection reads ahead, and how often it then polls.
	blockedAfter = 10 * time.Millisecond
	// aheadBytes is the most that is read ahead at a time.
	aheadBytes = 16 << 10
	// chunkOverhead is the memory of a chunk besides its bytes.
	chunkOverhead = 64
)

// wait says what a read of the socket waits for, which decides how long it may take.
type wait int

const (
	withinCommand   wait = iota // the client must go on within Options.Stall
	betweenCommands             // no limit, unless the node stops
	untilQuiet                  // the end of a pipeline
	atAGlance                   // only bytes that have arrived
)

// source reads from the socket.
type source struct {
	c        *conn
	wait     wait
	received int64 // bytes that Read has returned

	mu      sync.Mutex // held while reading the socket; guards the fields below
	ahead   [][]byte   // chunks that were read ahead
	limited bool       // the socket has a deadline
}

var errEnded = errors.New("redis: the node is stopping")

func (s *source) Read(b []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.ahead) > 0 {
		n = s.take(b)
	} else {
		n, err = s.readSocket(b)
	}
	s.received += int64(n)
	return n, err
}

// readSocket reads with the deadline of the wait. REQUIRES: s.mu is locked.
func (s *source) readSocket(b []byte) (int, error) {
	for c := s.c; ; s.limited = true {
		stopping, deadline := c.stopping.Load(), time.Time{}
		switch {
		case s.wait == withinCommand:
			deadline = time.Now().Add(c.d.o.Stall)
		case s.wait == atAGlance:
			deadline = time.Now().Add(glanceTime)
		case s.wait == untilQuiet || stopping:
			deadline = c.pipeline.idle.Add(quietTime)
		}
		if s.limited || !deadline.IsZero() {
			_ = c.c.SetReadDeadline(deadline) // an error comes again from Read
		}
		s.limited = !deadline.IsZero()
		switch {
		case c.ended.Load() || stopping && !c.pipeline.unfinished():
			return 0, errEnded
		case c.stopping.Load() != stopping: // the deadline that stop has set may be overwritten
			continue
		}
		n, err := c.c.Read(b)
		woken := n == 0 && errors.Is(err, os.ErrDeadlineExceeded) && (deadline.IsZero() || time.Now().Before(deadline))
		if !woken {
			return n, err
		}
	}
}

// take moves bytes from the first chunk to b.
func (s *source) take(b []byte) int {
	n := copy(b, s.ahead[0])
	s.c.memory.release(int64(n))
	if s.ahead[0] = s.ahead[0][n:]; len(s.ahead[0]) == 0 {
		s.ahead[0], s.ahead = nil, s.ahead[1:]
		s.c.memory.release(chunkOverhead)
	}
	return n
}

// readAhead queues one chunk, and says whether it did. It leaves half of the door's memory for running commands.
func (s *source) readAhead(buffer []byte) bool {
	d := s.c.d
	if s.c.stranger.Load() || d.memory.Total() > d.o.MaxBytes/2 || !s.mu.TryLock() {
		return false
	}
	defer s.mu.Unlock()
	s.limited = true
	_ = s.c.c.SetReadDeadline(time.Now().Add(blockedAfter))
	n, _ := s.c.c.Read(buffer) // if the connection has ended, Read fails too
	if n > 0 {
		s.c.memory.add(int64(n + chunkOverhead))
		s.ahead = append(s.ahead, bytes.Clone(buffer[:n]))
	}
	return n > 0
}

// discard releases the chunks. REQUIRES: nothing reads or writes any more.
func (s *source) discard() {
	for _, chunk := range s.ahead {
		s.c.memory.release(int64(len(chunk) + chunkOverhead))
	}
	s.ahead = nil
}

// linger gives the client time to read its last answers. Closing a socket with unread commands resets it, and a client that
// loses the answers sends their commands again. REQUIRES: nothing else reads or writes any more.
func (c *conn) linger() {
	if tcp, ok := c.raw.(interface{ CloseWrite() error }); ok && tcp.CloseWrite() == nil {
		_ = c.raw.SetReadDeadline(c.answered.Add(quietTime))
		_, _ = io.Copy(io.Discard, c.raw) // until the client closes, or the deadline
	}
}

// replyWriter writes to the socket, and reads ahead while a write is blocked. Many clients send a whole pipeline before
// they read a reply, so both sides would otherwise wait for each other. Commands are queued rather than replies, because
// a short command can have a very long reply.
type replyWriter struct {
	c       *conn
	writing atomic.Bool
	blocked *time.Timer   // runs readAhead
	done    chan struct{} // readAhead has ended
}

func newReplyWriter(c *conn) *replyWriter { return &replyWriter{c: c, done: make(chan struct{})} }

func (w *replyWriter) Write(b []byte) (int, error) {
	w.writing.Store(true)
	if w.blocked == nil {
		w.blocked = time.AfterFunc(blockedAfter, w.readAhead)
	} else {
		w.blocked.Reset(blockedAfter)
	}
	n, err := w.c.c.Write(b)
	w.c.answered = time.Now()
	w.writing.Store(false)
	if !w.blocked.Stop() {
		<-w.done
	}
	if err != nil {
		w.c.flow.account.Close() // further commands that only read are dropped
	}
	if err == nil || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) {
		return n, err // if the client has closed, the writes that have arrived still run
	}
	if tcp, ok := w.c.raw.(interface{ SetLinger(int) error }); ok && errors.Is(err, os.ErrDeadlineExceeded) {
		_ = tcp.SetLinger(0) // a regular close would wait behind the unread replies
	}
	w.c.end()
	return n, err
}

func (w *replyWriter) readAhead() {
	buffer := make([]byte, aheadBytes)
	for w.writing.Load() {
		if !w.c.src.readAhead(buffer) && w.writing.Load() {
			time.Sleep(blockedAfter)
		}
	}
	w.done <- struct{}{}
}
