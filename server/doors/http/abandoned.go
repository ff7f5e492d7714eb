package httpdoor

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"

	"github.com/locuskv/locus/server/doors"
	"github.com/locuskv/locus/server/doors/internal/socket"
)

// connKey is the key of a request's connection in its context.
type connKey struct{}

// ConnContext is for the field of this name of the http.Server that serves a Door. Without it, the door notices only
// later that a client has gone.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, socketOf(c))
}

// socketOf returns a connection without its TLS layer.
func socketOf(c net.Conn) net.Conn {
	if secure, ok := c.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return c
}

var (
	errGone   = &problem{http.StatusServiceUnavailable, "unavailable", "the client closed its connection before the write began; nothing was done"}
	errLate   = &problem{http.StatusServiceUnavailable, "too_late", "the write could not begin by its Locus-Deadline; nothing was done"}
	errPaused = &problem{http.StatusServiceUnavailable, "unavailable", "the node was suspended, and the write may have waited for it; nothing was done"}
)

// checkWanted refuses a write that its client may have given up. REQUIRES: the body was read.
func (d *Door) checkWanted(r *http.Request) error {
	switch {
	case r.Context().Err() != nil || gone(r.Context()):
		return errGone
	case socket.Late(r):
		return errLate
	case d.o.Client.Resumed():
		return errPaused
	}
	return nil
}

// gone says whether the client has closed the connection of a request. net/http finds this out too, but in a goroutine
// that may run after the write.
func gone(ctx context.Context) bool {
	c, _ := ctx.Value(connKey{}).(net.Conn)
	return c != nil && doors.Gone(c)
}
