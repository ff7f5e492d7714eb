package doors

import (
	"cmp"
	"context"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/locuskv/locus/internal/base/boottime"
	"github.com/locuskv/locus/internal/base/retry"
)

// A write that waited for a frozen node may be older than its client's next write, which another node has answered. So
// doors refuse writes whose client has gone (Gone), and those that may have waited through a pause of the process
// (Client.Resumed): behind a proxy, the connection stays open when the client goes.
//
// Redis clients also close right after a write that they do want, so that door asks Gone only if the write may have
// waited (Backlog, WatchDelays).
//
// A node can also freeze after these checks.

// Gone says whether the client has closed its connection. The bytes stay in the socket, and the call doesn't wait: Go's
// sockets don't block.
func Gone(c net.Conn) bool {
	if own, ok := c.(*conn); ok {
		c = own.tcpConn
	}
	s, ok := c.(syscall.Conn)
	if !ok {
		simulated, ok := c.(interface{ PeerClosed() bool })
		return ok && simulated.PeerClosed()
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return true
	}
	closed := false
	err = raw.Control(func(fd uintptr) {
		n, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK)
		closed = err == nil && n == 0 || err == unix.ECONNRESET || err == unix.EPIPE
	})
	return closed || err != nil
}

// Backlog says whether a connection is waiting to be accepted.
func Backlog(l net.Listener) (waiting bool) {
	if own, ok := l.(*listener); ok {
		l = own.Listener
	}
	s, ok := l.(syscall.Conn)
	if !ok {
		return false
	}
	if raw, err := s.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails only if the listener is closed
			n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			waiting = n > 0
		})
	}
	return waiting
}

// WatchDelays watches for pauses of the process that are too short for Client.Resumed, but long enough for a client to
// time out. Until stop is called, recent says whether one has just ended.
func WatchDelays() (recent func() bool, stop func()) {
	p := &pauses{now: boottime.Now, length: delayLength, last: boottime.Now()}
	life, end := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() { p.watch(life, delayLength/5) })
	return p.recent, func() { end(); watcher.Wait() }
}

const (
	// delayLength is the shortest pause that WatchDelays reports.
	delayLength = 500 * time.Millisecond
	// pauseLength is how long a process must stand still to count as suspended. The client library takes the same time.
	pauseLength = 5 * time.Second
	// pauseTick is how often the door looks at the clock. It is far below pauseLength, as a busy machine delays ticks.
	pauseTick = time.Second
	// pauseSettle is how long after a pause requests may come that have waited in their sockets.
	pauseSettle = time.Second
)

// pauses notices that the process was suspended: then its clock makes a step between two looks at it.
type pauses struct {
	now    func() time.Duration // boottime.Now
	length time.Duration        // of the shortest pause; default pauseLength
	mu     sync.Mutex
	// The last look at the clock, and the first one after the last pause; 0 if there was none.
	last, resumed time.Duration
}

// recent looks at the clock, and says whether a pause has just ended.
func (p *pauses) recent() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now()
	if p.last != 0 && now-p.last >= cmp.Or(p.length, pauseLength) {
		p.resumed = now
	}
	p.last = now
	return p.resumed != 0 && now-p.resumed < pauseSettle
}

// restart makes the time since the last look at the clock count as no pause.
func (p *pauses) restart() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = p.now()
}

// watch looks at the clock until ctx ends. Otherwise a time without requests would look like a pause.
func (p *pauses) watch(ctx context.Context, every time.Duration) {
	for range retry.Ticks(ctx, every) {
		p.recent()
	}
}
