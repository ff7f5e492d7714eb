package httpclient

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/callframe"
)

// echoOnSocket answers each request with its body, in two frames. It never answers the first copy of a write, so the
// client has to cut the socket or give up.
func echoOnSocket(t *testing.T, keys *sync.Map, w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	defer func() { _ = conn.CloseNow() }()
	for {
		_, message, err := conn.Read(t.Context())
		if err != nil {
			return
		}
		f, _, err := callframe.Cut(message)
		if !assert.NoError(t, err) || len(f.Head) == 0 {
			continue
		}
		if _, rest, keyed := strings.Cut(string(f.Head), "\nIdempotency-Key: "); keyed {
			key, _, _ := strings.Cut(rest, "\n")
			if _, repeated := keys.LoadOrStore(key, true); !repeated {
				continue
			}
		}
		reply := callframe.Frame{ID: f.ID, Body: f.Body[:1]}.Append(make([]byte, callframe.PrefixLen))
		reply = callframe.Frame{ID: f.ID, Status: http.StatusOK, Body: f.Body[1:]}.Append(reply)
		_ = conn.Write(t.Context(), websocket.MessageBinary, reply) // the next read fails too
	}
}

func TestCallersGetTheirOwnAnswers(t *testing.T) {
	for _, upgrades := range []bool{true, false} {
		t.Run(fmt.Sprint("upgrades=", upgrades), func(t *testing.T) {
			var keys sync.Map
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.URL.Path != callframe.Path:
					var n int
					_, _ = fmt.Fscan(r.Body, &n)
					fmt.Fprint(w, n)
				case upgrades:
					echoOnSocket(t, &keys, w, r)
				default:
					http.NotFound(w, r)
				}
			}))
			defer s.Close()
			c, err := New(client.Options{}, []string{s.URL})
			require.NoError(t, err)
			defer c.Close()
			c.UseSockets()

			var wg sync.WaitGroup
			for n := range 64 {
				wg.Go(func() {
					for i := 10 * n; i < 10*n+10; i++ {
						var echo int
						_, err := c.Write(t.Context(), "/", i, &echo, IfNeeded)
						assert.NoError(t, err)
						assert.Equal(t, i, echo)
					}
				})
			}
			wg.Wait()

			answered, cut := c.SocketCounts()
			require.Equal(t, upgrades, answered > 0)
			require.Equal(t, upgrades, cut > 0)
		})
	}
}
