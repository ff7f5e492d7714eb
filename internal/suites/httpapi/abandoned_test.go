//go:build integration

package httpapi

import (
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	httpdoor "github.com/locuskv/locus/server/doors/http"
)

// TestAbandonedWrites: a node is frozen, and a client gives up on a write to it and makes a newer one elsewhere. When the
// node goes on, it must not put the old value over the new one. The door peeks into its sockets, so the test uses real ones.
func TestAbandonedWrites(t *testing.T) {
	node := start(t)
	ks := node.keyspace(t, client.KeyspaceOptions{})
	counter := client.NewFunc[int, int]("counter")
	for name, request := range map[string]string{
		"PUT":         "PUT /v1/kv/" + ks.Name() + "?key=a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n1",
		"DELETE":      "DELETE /v1/kv/" + ks.Name() + "?key=a HTTP/1.1\r\nHost: localhost\r\n\r\n",
		"call":        "POST /v1/call/counter?key=a&keyspace=" + ks.Name() + " HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n1",
		"in chunks":   "PUT /v1/kv/" + ks.Name() + "?key=a HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n1\r\n0\r\n\r\n",
		"second call": "POST /v1/call/square HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n1POST /v1/call/counter?key=a&keyspace=" + ks.Name() + " HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n1",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := ks.Put(t.Context(), []byte("a"), []byte("5"))
			require.NoError(t, err)
			l, err := net.Listen("tcp", "127.0.0.1:0")
			require.NoError(t, err)
			frozen := &frozenListener{Listener: l}
			_, stop := node.serveOn(t, frozen, httpdoor.Options{}, time.Minute)
			get := func() int { return node.ask(t, l.Addr().String(), "GET /v1/kv/"+ks.Name()+"?key=a", "").code }
			require.Equal(t, http.StatusOK, get())

			frozen.Lock()
			for range 50 {
				c, err := net.Dial("tcp", l.Addr().String())
				require.NoError(t, err)
				_, err = io.WriteString(c, request)
				require.NoError(t, err)
				require.NoError(t, c.Close())
			}
			frozen.Unlock()
			node.transport.CloseIdleConnections()
			require.Equal(t, http.StatusOK, get(), "the last connection was accepted")
			stop()
			n, err := counter.Call(t.Context(), ks.Key([]byte("a")), 0)
			require.NoError(t, err)
			require.Equal(t, 5, n)
		})
	}
}

// frozenListener accepts no connection while it is locked.
type frozenListener struct {
	net.Listener
	sync.Mutex
}

func (l *frozenListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	l.Lock()
	defer l.Unlock()
	return c, err
}
