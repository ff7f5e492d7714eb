package server

import (
	"context"
	"crypto/tls"
	"log"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/locuskv/locus/server/internal/auth/certs"
)

// Other machines can reach the HTTP port if --http-listen is not on loopback. Then it takes TLS, and whoever shows no
// certificate and no valid token gets the health checks alone. A certificate makes a client, never a node: what is served
// here goes through the doors' clients.

// exposesHTTP reports whether other machines can reach the HTTP port.
func (o Options) exposesHTTP() bool { return o.exposedHTTP || !onLoopback(o.HTTPListen) }

const (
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
	return tls.NewListener(l, &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		conf := c.ServerConfig()
		conf.ClientAuth = tls.VerifyClientCertIfGiven
		conf.NextProtos = []string{"http/1.1"} // with HTTP/2, one connection could hold any number of requests
		return conf, nil
	}})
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
