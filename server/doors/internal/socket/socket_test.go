package socket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/turn"
	"github.com/locuskv/locus/internal/protocol/callframe"
	"github.com/locuskv/locus/internal/protocol/calltrace"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/unsent"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

const (
	heartbeat = 15 * time.Second
	maxUnsent = 64 << 20
)

// rig is a server with one socket, and the client's end of it.
type rig struct {
	*Server
	t       *testing.T
	ws      *websocket.Conn
	ended   chan struct{} // Serve has returned
	revoked atomic.Bool
	log     bytes.Buffer
	frames  []byte // received, and not yet taken
	bodies  map[uint32][]byte
}

// inRig runs a test in fake time. Paths that the test does not add to the mux echo their request.
func inRig(t *testing.T, test func(*testing.T, *http.ServeMux, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		mux := http.NewServeMux()
		mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			fmt.Fprint(w, r.Method, " ", r.URL, " ", r.Header.Values("Authorization"), " ", string(body))
		})
		g := &rig{t: t, ended: make(chan struct{}), bodies: map[uint32][]byte{}}
		waiting := share.NewPool(share.Limit{Name: "unsent", Max: share.Each(maxUnsent)})
		writing := unsent.New("writing", 64<<20, time.Hour)
		g.Server = NewServer(Options{Handler: mux, Store: 3, Heartbeat: heartbeat, Unsent: waiting, Writing: writing})
		server := &http.Server{ErrorLog: log.New(&g.log, "", 0), ReadHeaderTimeout: time.Minute}
		server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			defer close(g.ended)
			g.Serve(w, r, share.Claimant{Owner: "ann"}, func() error {
				if g.revoked.Load() {
					return errors.New("revoked")
				}
				return nil
			})
		})
		l := simnet.Listen(t)
		go func() { _ = server.Serve(l) }()
		defer server.Close()

		o := &websocket.DialOptions{HTTPClient: simnet.HTTPClient(t), HTTPHeader: http.Header{"Authorization": {"own"}}}
		ws, _, err := websocket.Dial(t.Context(), "http://"+l.Addr().String(), o)
		require.NoError(t, err)
		g.ws = ws
		ws.SetReadLimit(callframe.MaxMessage)
		_, first, err := ws.Read(t.Context())
		require.NoError(t, err)
		require.Len(t, first, callframe.PrefixLen)
		require.EqualValues(t, 3, first[7])

		test(t, mux, g)
		_ = ws.CloseNow()
		<-g.ended
	})
}

func request(id uint32, head string) callframe.Frame {
	return callframe.Frame{ID: id, Head: []byte(head)}
}

func (g *rig) send(frames ...callframe.Frame) {
	var message []byte
	for _, f := range frames {
		message = f.Append(message)
	}
	require.NoError(g.t, g.ws.Write(g.t.Context(), websocket.MessageBinary, message))
}

// next returns the next reply that ends, with its whole body.
func (g *rig) next() (callframe.Frame, error) {
	for {
		if len(g.frames) == 0 {
			_, message, err := g.ws.Read(g.t.Context())
			if err != nil {
				return callframe.Frame{}, err
			}
			g.frames = message[callframe.PrefixLen:]
		}
		f, rest, err := callframe.Cut(g.frames)
		require.NoError(g.t, err)
		g.frames = rest
		f.Body = append(g.bodies[f.ID], f.Body...)
		g.bodies[f.ID] = f.Body
		if f.Status != 0 {
			delete(g.bodies, f.ID)
			return f, nil
		}
	}
}

func (g *rig) reply() callframe.Frame {
	f, err := g.next()
	require.NoError(g.t, err)
	return f
}

func hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func TestRequestAndReply(t *testing.T) {
	inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
		g.send(callframe.Frame{ID: 1, Head: []byte("PUT /a%2Fb?c=d"), Body: []byte("value")})
		require.Equal(t, "PUT /a%2Fb?c=d [own] value", string(g.reply().Body))
		g.send(request(1, "GET /\nauthorization: other\n"))
		require.Equal(t, "GET / [other] ", string(g.reply().Body))

		mux.HandleFunc("/warn", func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusConflict)
			w.Header().Add(http.TrailerPrefix+"Locus-Warning", "one\netag: 1")
			w.Header().Add(http.TrailerPrefix+"Locus-Warning", "two")
		})
		g.send(request(2, "GET /warn"))
		require.Equal(t, callframe.Frame{ID: 2, Status: 409, Head: []byte("locus-warning: one etag: 1, two\n")}, g.reply())
	})
}

// The slow request is alone on its socket at first, so it runs on the goroutine that would read the next one.
func TestNoRequestWaitsForASlowOne(t *testing.T) {
	for name, extra := range map[string]time.Duration{"waits": 0, "computes": turn.Limit} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
				mux.HandleFunc("/slow", func(w http.ResponseWriter, r *http.Request) {
					if name == "waits" {
						calltrace.From(r.Context()).Waits()
					}
					hang(w, r)
				})
				took := func(frames ...callframe.Frame) time.Duration {
					began := time.Now()
					g.send(frames...)
					require.EqualValues(t, 1, g.reply().ID)
					return time.Since(began)
				}
				roundTrip := took(request(1, "GET /"))
				time.Sleep(time.Second)
				g.send(request(2, "GET /slow"))
				require.Equal(t, roundTrip+extra, took(request(1, "GET /")))
				require.Equal(t, roundTrip, took(request(3, "GET /slow"), request(1, "GET /"), request(4, "GET /slow")))

				g.send(request(3, ""), request(9, ""))
				require.EqualValues(t, 3, g.reply().ID, "a canceled request ends, and an unknown one is ignored")
			})
		})
	}
}

func TestManyRequestsGetTheirOwnReplies(t *testing.T) {
	inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
		mux.HandleFunc("/{n}", func(w http.ResponseWriter, r *http.Request) {
			var n int
			_, _ = fmt.Sscan(r.PathValue("n"), &n)
			time.Sleep(time.Duration(n%3) * time.Millisecond)
			_, _ = w.Write(bytes.Repeat([]byte{byte(n)}, n*n%200_000))
		})
		const count = 600
		go func() {
			for n := 0; n < count; {
				var batch []callframe.Frame
				for range min(1+n%7, count-n) {
					batch = append(batch, request(uint32(n), fmt.Sprint("GET /", n)))
					n++
				}
				g.send(batch...)
				time.Sleep(time.Duration(n%4) * time.Millisecond)
			}
		}()
		answered := map[uint32]bool{}
		for range count {
			f := g.reply()
			answered[f.ID] = true
			require.True(t, bytes.Equal(bytes.Repeat([]byte{byte(f.ID)}, int(f.ID*f.ID%200_000)), f.Body), f.ID)
		}
		require.Len(t, answered, count)
	})
}

func TestAClientThatDoesNotReadHoldsUpItsHandlers(t *testing.T) {
	const size, count = 1 << 10, 20_000
	inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
		var begun, written atomic.Int64
		mux.HandleFunc("/small", func(w http.ResponseWriter, _ *http.Request) {
			begun.Add(1)
			_, _ = w.Write(make([]byte, size))
		})
		mux.HandleFunc("/long", func(w http.ResponseWriter, _ *http.Request) {
			for range count {
				_, _ = w.Write(make([]byte, size))
				written.Add(1)
			}
		})
		g.send(request(count, "GET /long"))
		go func() {
			for id := range uint32(count) {
				g.send(request(id, "GET /small"))
			}
		}()
		time.Sleep(10 * time.Second)
		require.Less(t, begun.Load()+written.Load(), int64(count/4), "the network's buffers hold less than that")
		for range count + 1 {
			g.reply()
		}
		require.EqualValues(t, count, written.Load())
	})
}

func TestU36ASocketThatIsNotReadMakesRoom(t *testing.T) {
	inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
		mux.HandleFunc("/long", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 20<<20)) })
		g.send(request(1, "GET /long"))
		time.Sleep(time.Second)
		held := g.o.Writing.Usage()[0]
		require.EqualValues(t, 2*callframe.MaxMessage, held.Used)

		other := g.o.Writing.Open(nil)
		other.Add(held.Max)
		other.Close()
		time.Sleep(time.Second)
		require.Zero(t, g.o.Unsent.Total(), "the socket has ended, and its handler too")
	})
}

// A refusal holds a slot of the door without counting against its user, so it must not wait for its client.
func TestShortRepliesDoNotWaitForRoom(t *testing.T) {
	const count = 1000
	inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
		var returned atomic.Int64
		mux.HandleFunc("/long", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 20<<20)) })
		mux.HandleFunc("/{n}", func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(time.Second)
			fmt.Fprintf(w, "%500s", r.PathValue("n"))
			fmt.Fprint(w, ".")
			returned.Add(1)
		})
		var batch []callframe.Frame
		for id := range uint32(count) {
			batch = append(batch, request(id, fmt.Sprint("GET /", id)))
		}
		g.send(append(batch, request(count, "GET /long"))...)
		time.Sleep(2 * time.Second)
		assert.EqualValues(t, count, returned.Load())

		for range count + 1 {
			if f := g.reply(); f.ID != count {
				require.Equal(t, fmt.Sprintf("%500d.", f.ID), string(f.Body))
			}
		}
	})
}

// Without the limit, each request that is under way when its client stops reading keeps its response in memory.
func TestUnsentResponsesAreBounded(t *testing.T) {
	const count = 100
	value := make([]byte, 1<<20)
	inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
		var holding atomic.Int64
		mux.HandleFunc("/value", func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(time.Second)
			defer holding.Add(-int64(len(value)))
			holding.Add(int64(len(value)))
			_, _ = w.Write(value)
		})
		for id := range uint32(count) {
			g.send(request(id, "GET /value"))
		}
		time.Sleep(5 * time.Second)
		require.LessOrEqual(t, holding.Load(), int64(maxUnsent))
		for range count {
			f := g.reply()
			require.Equal(t, len(f.Body) < len(value), f.Status == statusIncomplete)
		}
		require.Zero(t, g.o.Unsent.Total())
	})
}

func TestPingsFindADeadClient(t *testing.T) {
	inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
		mux.HandleFunc("/hang", hang)
		mux.HandleFunc("/long", func(http.ResponseWriter, *http.Request) { time.Sleep(10 * heartbeat) })
		g.send(request(1, "GET /hang"), request(2, "GET /long"))
		require.EqualValues(t, 2, g.reply().ID, "a client answers pings while it reads")

		silent := time.Now()
		<-g.ended
		require.LessOrEqual(t, time.Since(silent), 3*heartbeat)
	})
}

func TestASocketEndsWithItsCredentials(t *testing.T) {
	inRig(t, func(t *testing.T, _ *http.ServeMux, g *rig) {
		g.revoked.Store(true)
		_, err := g.next()
		require.Equal(t, websocket.StatusGoingAway, websocket.CloseStatus(err))
	})
}

func TestCloseAnswersFirst(t *testing.T) {
	inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
		mux.HandleFunc("/long", func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(3 * time.Second)
			fmt.Fprint(w, r.Context().Err())
		})
		g.send(request(1, "GET /long"))
		time.Sleep(time.Second)
		go g.Close(context.Background())
		synctest.Wait()
		g.send(request(2, "GET /"))
		require.Equal(t, "<nil>", string(g.reply().Body))
		_, err := g.next()
		require.Equal(t, websocket.StatusGoingAway, websocket.CloseStatus(err))
		require.False(t, g.Serve(nil, nil, share.Claimant{}, nil))
	})
}

func TestCloseCutsWhatIsLeft(t *testing.T) {
	inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
		mux.HandleFunc("/hang", hang)
		mux.HandleFunc("/unread", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 20<<20)) })
		g.send(request(1, "GET /hang"), request(2, "GET /unread"))
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		g.Close(ctx)
		<-g.ended
		require.Equal(t, time.Second, time.Since(began))
	})
}

func TestAnAbortedReplyFailsAlone(t *testing.T) {
	inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
		mux.HandleFunc("/long", func(http.ResponseWriter, *http.Request) { time.Sleep(10 * time.Second) })
		mux.HandleFunc("/abort", func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write(make([]byte, 1<<20))
			panic(http.ErrAbortHandler)
		})
		g.send(request(1, "GET /long"), request(2, "GET /abort"))
		require.EqualValues(t, statusIncomplete, g.reply().Status)
		require.Equal(t, callframe.Frame{ID: 1, Status: http.StatusOK, Head: []byte{}}, g.reply())
	})
}

func TestFailuresBreakTheSocket(t *testing.T) {
	whole := request(1, "GET /hang").Append(nil)
	for name, message := range map[string][]byte{
		"half a frame":       whole[:len(whole)-1],
		"an id twice":        append(bytes.Clone(whole), whole...),
		"too long":           request(1, "GET /"+strings.Repeat("x", callframe.MaxMessage)).Append(nil),
		"a handler's defect": request(1, "GET /defect").Append(nil),
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
				mux.HandleFunc("/hang", hang)
				mux.HandleFunc("/defect", func(http.ResponseWriter, *http.Request) { panic("a defect") })
				_ = g.ws.Write(t.Context(), websocket.MessageBinary, message) // the socket may break first
				_, err := g.next()
				require.Error(t, err)
				<-g.ended
				synctest.Wait()
				require.Equal(t, name == "a handler's defect", strings.Contains(g.log.String(), "a defect"))
			})
		})
	}
}

func TestLate(t *testing.T) {
	inRig(t, func(t *testing.T, mux *http.ServeMux, g *rig) {
		mux.HandleFunc("/late", func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, Late(r)) })
		time.Sleep(2 * time.Second)
		for header, want := range map[string]string{"": "false", "2500": "false", "1500.5": "true", "soon": "true"} {
			g.send(request(1, "GET /late\nLocus-Deadline: "+header))
			require.Equal(t, want, string(g.reply().Body), header)
		}
	})
}
