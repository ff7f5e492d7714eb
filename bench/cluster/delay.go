package cluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/base/retry"
)

// MaxRTT bounds the delay of a round trip. Elections time out after about a second, and need several round trips.
const MaxRTT = 200 * time.Millisecond

// ValidateRTT checks the value of a flag --rtt.
func ValidateRTT(rtt time.Duration) error {
	if rtt < 0 || rtt > MaxRTT {
		return fmt.Errorf("--rtt %s is not between 0 and %s", rtt, MaxRTT)
	}
	return nil
}

// Front returns an address that leads to the TCP server at addr, with the links' delay for every caller. These connections
// cannot be cut, and work on any system. Without a delay, Front returns addr itself.
func (l *Links) Front(addr string) (string, error) {
	if l.rtt == 0 {
		return addr, nil
	}
	at, err := l.listen()
	if err != nil {
		return "", err
	}
	l.wg.Go(func() { l.accept(&proxy{index: external}, at, addr) })
	return at.Addr().String(), nil
}

// listen returns a listener that is closed with the links.
func (l *Links) listen() (net.Listener, error) {
	at, err := net.Listen("tcp", loopback+":0")
	if err == nil {
		context.AfterFunc(l.ctx, func() { _ = at.Close() })
	}
	return at, err
}

// pings is the number of round trips that MeasureRTT makes.
const pings = 15

// MeasureRTT returns the median time in which a byte returns from an echo server behind a proxy, or 0 without a delay.
// It exceeds the delay by the proxy's work and by the lateness of timers.
func (l *Links) MeasureRTT() (time.Duration, error) {
	if l.rtt == 0 {
		return 0, nil
	}
	echo, err := l.listen()
	if err != nil {
		return 0, err
	}
	l.wg.Go(func() {
		if c, err := echo.Accept(); err == nil {
			defer c.Close()
			_, _ = io.Copy(c, c) // the caller notices a failure
		}
	})
	addr, err := l.Front(echo.Addr().String())
	if err != nil {
		return 0, err
	}
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	var took []time.Duration
	for b := []byte{0}; len(took) < pings; {
		begun := time.Now()
		if _, err = c.Write(b); err == nil {
			_, err = c.Read(b)
		}
		if err != nil {
			return 0, fmt.Errorf("cluster: measuring the round trip: %w", err)
		}
		took = append(took, time.Since(begun))
	}
	slices.Sort(took)
	return took[pings/2], nil
}

// delay returns the time that data needs in a direction. A node reaches its own address at once, as on a real network.
func (l *Links) delay(p pair) time.Duration {
	if p.from == p.to && p.from != external {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rtt/2 + l.mu.links[p].Delay
}

// One direction of a connection has at most inFlight reads of up to readBytes under way. Then its sender has to wait.
const (
	readBytes = 32 << 10
	inFlight  = 1024
)

// segment is the result of one read from a connection, and the time at which it arrives at the other end.
type segment struct {
	data []byte
	due  time.Time
}

// pump copies data in one direction, and then closes the other side. It goes on reading while earlier data is under way,
// so the delays of successive reads overlap.
func (l *Links) pump(from, to net.Conn, d direction) {
	line := make(chan segment, inFlight)
	l.wg.Go(func() {
		defer close(line)
		buf := make([]byte, readBytes)
		for err := error(nil); err == nil; { // the end of the connection is a segment too
			var n int
			n, err = from.Read(buf)
			line <- segment{bytes.Clone(buf[:n]), time.Now().Add(l.delay(d.pair))}
		}
	})
	if !l.deliver(line, to, d) {
		l.pass(direction{pair{d.to, d.from}, d.gossip}) // the receiver's close passes only if the way back is good
		_ = from.Close()
	}
	_ = to.Close()
	for range line { // the reader may be waiting for room
	}
}

// deliver writes each segment when it is due and the link is not cut. It reports whether it has reached the last one.
func (l *Links) deliver(line <-chan segment, to net.Conn, d direction) bool {
	for s := range line {
		if wait := time.Until(s.due); wait > 0 && retry.Sleep(l.ctx, wait) != nil || !l.pass(d) {
			return false
		}
		if len(s.data) > 0 {
			if _, err := to.Write(s.data); err != nil {
				return false
			}
		}
	}
	return true
}
