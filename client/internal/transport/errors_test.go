package transport

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/internal/base/tlsfiles"
)

// TestWrongKindOfAddress: if something else listens at the address than the options say, the error names the mistake.
func TestWrongKindOfAddress(t *testing.T) {
	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	node := grpc.NewServer()
	go func() { _ = node.Serve(l) }()
	defer node.Stop()
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	}
	for _, c := range []struct {
		addr  string
		creds credentials.TransportCredentials
		want  string
	}{
		{l.Addr().String(), tlsfiles.Credentials(func() *tls.Config { return &tls.Config{} }), "the node does not use TLS: does it run with --insecure?"},
		{web.Listener.Addr().String(), insecure.NewCredentials(), "it is an HTTP server's address, not that of a node's --listen"},
	} {
		conns := NewConns(ConnOptions{Credentials: c.creds, Dial: dial})
		defer conns.Close()
		require.Eventually(t, func() bool {
			_, err := conns.Connect(t.Context(), c.addr)
			return err != nil && strings.Contains(err.Error(), c.want)
		}, time.Minute, 10*time.Millisecond, c.want)
	}
}
