package server

import (
	"container/list"
	"context"
	"crypto/tls"
	"log"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	httpdoor "github.com/locuskv/locus/server/doors/http"
	"github.com/locuskv/locus/server/internal/auth/certs"
)

// Other machines can reach the HTTP port if --http-listen is not on loopback. Then it takes TLS, and whoever shows no
// certificate and no valid token gets the health checks alone. A certificate makes a client, never a node: what is served
// here goes through the doors' clients.

// exposesHTTP reports whether other machines can reach the HTTP port.
func (o Options) exposesHTTP() bool { return o.exposedHTTP || !onLoopback(o.HTTPListen) }

const (
	// maxStrangers bounds the connections to the HTTP port that have shown no credentials. Each has 10 s for the
	// handshake and 10 s for a request, and ends with the answer.
	maxStrangers = 1024
	// maxHeader has room for the longest key, in the longest of its encodings.
	maxHeader = 128 << 10
	// maxIdle is how long a connection may wait for its next request.
	maxIdle = 2 * time.Minute
)

// secure makes an HTTP server fit for a network, and returns the listener that it has to serve.
func secure(c *certs.Certificate, s *http.Server, l net.Listener, log *slog.Logger) net.Listener {
	s.MaxHeaderBytes = maxHeader
	s.IdleTimeout = maxIdle
	s.ErrorLog = httpLog(log)
	s.DisableGeneralOptionsHandler = true // it would answer strangers, and keep their connections
	unknown := &strangers{max: maxStrangers}
	s.ConnState = unknown.observe
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return httpdoor.OnIdentified(httpdoor.ConnContext(ctx, c), func() { unknown.identified(c) })
	}
	return tls.NewListener(l, &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		conf := c.ServerConfig()
		conf.ClientAuth = tls.VerifyClientCertIfGiven
		conf.NextProtos = []string{"http/1.1"} // with HTTP/2, one connection could hold any number of requests
		return conf, nil
	}})
}

// strangers are the connections that have shown no certificate and no valid token. If there are too many, the oldest is
// closed: an honest client needs some milliseconds to show one, and who holds many connections open loses them first.
type strangers struct {
	max int

	mu     sync.Mutex
	byAge  list.List // of net.Conn
	places map[net.Conn]*list.Element
}

// observe is for http.Server.ConnState.
func (s *strangers) observe(c net.Conn, state http.ConnState) {
	var oldest net.Conn
	s.mu.Lock()
	switch {
	case state == http.StateNew:
		if s.places == nil {
			s.places = make(map[net.Conn]*list.Element)
		}
		s.places[c] = s.byAge.PushBack(c)
		if len(s.places) > s.max {
			oldest = s.byAge.Front().Value.(net.Conn)
			s.remove(oldest)
		}
	case state == http.StateClosed, len(c.(*tls.Conn).ConnectionState().VerifiedChains) > 0:
		s.remove(c)
	}
	s.mu.Unlock()
	if oldest != nil {
		_ = oldest.(*tls.Conn).NetConn().Close() // without waiting for the other end
	}
}

// identified notes that a connection has presented a valid token.
func (s *strangers) identified(c net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(c)
}

func (s *strangers) remove(c net.Conn) {
	if at := s.places[c]; at != nil {
		s.byAge.Remove(at)
		delete(s.places, c)
	}
}

// httpLog returns the log of an HTTP server. Failed handshakes are not worth a warning: anybody can cause them.
func httpLog(to *slog.Logger) *log.Logger { return log.New(httpWriter{to}, "", 0) }

type httpWriter struct{ log *slog.Logger }

func (w httpWriter) Write(line []byte) (int, error) {
	text, level := strings.TrimSpace(string(line)), slog.LevelWarn
	if strings.Contains(text, "TLS handshake error") {
		level = slog.LevelDebug
	}
	w.log.Log(context.Background(), level, text)
	return len(line), nil
}
