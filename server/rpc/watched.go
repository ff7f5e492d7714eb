package rpc

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/server/internal/peers/watchdog"
)

// watchedConn reports a write after which nothing is read for watchdog.PingAfter. A slow call looks the same.
type watchedConn struct {
	net.Conn
	unanswered atomic.Bool
	silence    *time.Timer
	release    func() bool
}

// watch returns a connection that calls doubt when it may be silent, and is closed when inUse ends.
func watch(inUse context.Context, conn net.Conn, doubt func()) net.Conn {
	limitUnacknowledged(conn)
	c := &watchedConn{Conn: conn, release: context.AfterFunc(inUse, func() { _ = conn.Close() })}
	c.silence = time.AfterFunc(watchdog.PingAfter, func() {
		if c.unanswered.Swap(false) {
			doubt()
		}
	})
	return c
}

func (c *watchedConn) Write(b []byte) (int, error) {
	if !c.unanswered.Swap(true) {
		c.silence.Reset(watchdog.PingAfter)
	}
	return c.Conn.Write(b)
}

func (c *watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.unanswered.Store(false)
	return n, err
}

func (c *watchedConn) Close() error {
	c.release()
	c.silence.Stop()
	return c.Conn.Close()
}
