package rpc

import (
	"net"

	"golang.org/x/sys/unix"
)

// limitUnacknowledged makes the kernel end a connection whose data is not acknowledged within pingTimeout. gRPC does
// this itself, but only for a connection that is not wrapped. If it fails, gRPC's pings end the connection later.
func limitUnacknowledged(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(pingTimeout.Milliseconds()))
		})
	}
}
