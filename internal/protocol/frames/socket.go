package frames

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// socket is the connection below TLS. Once it carries frames, Write never waits and never fails: the socket keeps what
// the kernel does not take, until drain sends it or reports the error. TLS could not continue after a partial write.
type socket struct {
	net.Conn
	raw    syscall.RawConn // nil unless quick system calls are possible; without them, only drain writes
	framed bool
	// patience is how long drain waits while the kernel takes no byte. With 0, it waits for ever.
	patience time.Duration
	heard    atomic.Bool // bytes have arrived since it was last cleared

	in     transfer
	poller poller
	mu     struct { // TLS also writes from its reader, for alerts
		sync.Mutex
		out    transfer
		unsent []byte
	}
}

// transfer is one system call. Its functions are allocated once.
type transfer struct {
	bytes []byte
	n     int
	err   error
	call  func(fd uintptr) (done bool)
}

func newSocket(conn net.Conn) *socket {
	s := &socket{Conn: conn}
	// A type that embeds a TCP connection may have its own Read and Write, which must not be bypassed.
	if tcp, ok := conn.(*net.TCPConn); ok && hasQuickCalls {
		s.raw, _ = tcp.SyscallConn() // it fails only for a nil connection
	}
	in, out := &s.in, &s.mu.out
	in.call = func(fd uintptr) bool {
		read := func() bool {
			in.n, in.err = quickRead(fd, in.bytes)
			return in.err != syscall.EAGAIN
		}
		return read() || s.poller.poll(read)
	}
	out.call = func(fd uintptr) bool {
		out.n = quickWrite(fd, out.bytes)
		return true
	}
	return s
}

func (s *socket) Read(b []byte) (int, error) {
	n, err := s.read(b)
	if n > 0 {
		s.heard.Store(true)
	}
	return n, err
}

func (s *socket) read(b []byte) (int, error) {
	if !s.framed || s.raw == nil || len(b) == 0 {
		return s.Conn.Read(b)
	}
	s.in.bytes = b
	err := s.raw.Read(s.in.call)
	s.in.bytes = nil
	switch {
	case err != nil:
		return 0, err
	case s.in.err != nil:
		return 0, s.in.err
	case s.in.n == 0:
		return 0, io.EOF
	}
	return s.in.n, nil
}

func (s *socket) Write(b []byte) (int, error) {
	if !s.framed {
		return s.Conn.Write(b)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	out := &s.mu.out
	out.bytes, out.n = b, 0
	if s.raw != nil && len(s.mu.unsent) == 0 && len(b) > 0 {
		_ = s.raw.Write(out.call) // drain meets the same error
	}
	out.bytes = nil
	s.mu.unsent = append(s.mu.unsent, b[out.n:]...)
	return len(b), nil
}

// unsent returns the bytes that the socket keeps.
func (s *socket) unsent() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.unsent
}

// drain waits until the kernel has taken all that was written. REQUIRES: no other call of drain is under way.
func (s *socket) drain() error {
	for b := s.unsent(); len(b) > 0; b = s.unsent() {
		if s.patience > 0 {
			_ = s.SetWriteDeadline(time.Now().Add(s.patience)) // if it fails, so does the write
		}
		n, err := s.Conn.Write(b)
		if n == 0 {
			_ = s.Close() // so that the reader fails too
			return err
		}
		_ = s.SetWriteDeadline(time.Time{})

		s.mu.Lock()
		s.mu.unsent = append([]byte(nil), s.mu.unsent[n:]...)
		s.mu.Unlock()
	}
	return nil
}
