//go:build integration

package redisdoor_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/server/doors"
	"github.com/locuskv/locus/server/doors/doorstest"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// gate is an authority and its only caller. The test decides which commands it refuses.
type gate struct {
	doors.Caller
	mu       sync.Mutex
	once     error         // refuses the next counted command
	invalid  error         // refuses the credentials
	interval time.Duration // between two counted commands, as under a rate limit
	next     time.Time
}

func (g *gate) Authenticate(doors.Credentials) (doors.Caller, error) { return g, nil }

func (*gate) AcceptsTokens() bool   { return true }
func (*gate) Delegation() string    { return "anybody" }
func (*gate) Refused(string, error) {}

func (g *gate) Check() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.invalid
}

func (g *gate) Admit() (err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if wait := time.Until(g.next); wait > 0 {
		return &client.RateLimitError{RetryAfter: wait}
	}
	err = g.once
	g.once = nil
	g.next = time.Now().Add(g.interval)
	return err
}

func (g *gate) set(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
}

// serveBehind is serve for a door whose caller is a gate.
func serveBehind(t *testing.T, g *gate) string {
	c := doorstest.Start(t)
	pool := doors.NewClient(client.Options{Addrs: c.Addrs(), Dial: simnet.Dial(t)}, g)
	_, address := serveFrom(t, c, client.KeyspaceOptions{}, redisdoor.Options{Client: pool})
	return address
}

// answers returns the next n answers.
func (c *conn) answers(n int) (all string) {
	c.t.Helper()
	for range n {
		all += c.answer()
	}
	return all
}

// TestRefusedWatch: Redis has no passing reason to refuse WATCH, so programs may not look at its reply. EXEC must not run
// unguarded then.
func TestRefusedWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gate{}
		c := dial(t, "tcp", serveBehind(t, g))
		const ran, null = "*1\r\n+OK\r\n", "*-1\r\n"
		exec := func() string {
			c.send("MULTI\r\nSET a 1\r\nEXEC\r\n")
			require.Equal(t, "+OK\r\n+QUEUED\r\n", c.answers(2))
			return c.answer()
		}
		for next, want := range map[string]string{"PING": null, "WATCH b": null, "WATCH a": ran, "UNWATCH": ran, "RESET": ran} {
			g.set(func() { g.once = &client.OverloadedError{} })
			require.Contains(t, c.do("WATCH a"), "-TRYAGAIN")
			c.do(next)
			require.Equal(t, want, exec(), next)
			require.Equal(t, ran, exec(), "EXEC ends the WATCH")
		}
		require.Contains(t, c.do("WATCH"+strings.Repeat(" a", 1001)), "-ERR a connection can watch at most")
		require.Equal(t, null, exec())
	})
}

// TestTransactionWithoutMemory: a command that is refused for lack of memory still has its meaning for the transaction.
// Otherwise the commands behind a MULTI would run one by one, and those behind an EXEC would be queued.
func TestTransactionWithoutMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 100_000
		d, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{MaxBytes: limit})
		c := dial(t, "tcp", address)
		withoutMemory := func(command ...string) string {
			synctest.Wait()
			holder := dial(t, "tcp", address)
			defer synctest.Wait()
			defer holder.Close()
			holder.send(bulk("ECHO", strings.Repeat("v", int(d.Free())-80))[:100])
			synctest.Wait()
			c.send(bulk(command...))
			return c.answer()
		}
		require.Equal(t, "+OK\r\n", withoutMemory("MULTI"))
		require.Equal(t, "+QUEUED\r\n", c.do("INCR a"))
		require.Contains(t, withoutMemory("EXEC"), "-EXECABORT")
		require.Equal(t, "$-1\r\n", c.do("GET a"))

		require.Contains(t, withoutMemory("WATCH", "a"), "-TRYAGAIN")
		c.send("MULTI\r\nINCR a\r\nEXEC\r\n")
		require.Equal(t, "+OK\r\n+QUEUED\r\n*-1\r\n", c.answers(3))
	})
}

// TestMultiWhileNodeCatchesUp: a passing failure to check credentials must not refuse MULTI alone.
func TestMultiWhileNodeCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, "tcp", serveBehind(t, &gate{invalid: &client.UnavailableError{}}))
		c.send("MULTI\r\nINCR a\r\nEXEC\r\n")
		require.Equal(t, "+OK\r\n+QUEUED\r\n*1\r\n:1\r\n", c.answers(3))
	})
}

// TestRateLimitDelays: a pipeline waits at the rate limit. It must not wait until its client times out and sends it again,
// so the rest of a long one is refused.
func TestRateLimitDelays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, "tcp", serveBehind(t, &gate{interval: 100 * time.Millisecond}))
		for range 3 { // each pipeline may wait anew
			c.send(strings.Repeat("INCR a\r\n", 8))
			require.NotContains(t, c.answers(8), "-")
		}
		for range 30 { // and so may each long command
			c.send(bulk("SET", "long", strings.Repeat("v", 2000)))
			require.Equal(t, "+OK\r\n", c.answer())
		}
		require.NoError(t, c.SetReadDeadline(time.Now().Add(3*time.Second)))
		c.send(strings.Repeat("INCR b\r\n", 1000))
		all := c.answers(1000)
		require.Regexp(t, `^:1\r\n(:\d+\r\n)+-ERR try again: `, all)
	})
}

// TestRateLimitRefusesQuickly: each write that is admitted among the refused ones holds up the replies behind it.
func TestRateLimitRefusesQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, "tcp", serveDistant(t, &gate{interval: 20 * time.Millisecond}, 100*time.Millisecond).address)
		require.Equal(t, ":1\r\n", c.do("INCR a"))
		const n = 30_000
		var pipeline strings.Builder
		for i := range n {
			fmt.Fprintf(&pipeline, "INCR %06d\r\n", i)
		}
		require.NoError(t, c.SetReadDeadline(time.Now().Add(3*time.Second)))
		c.send(pipeline.String())
		for range n {
			c.answer()
		}
	})
}

// records is a listener whose connections return one command of 8 bytes for each read, as TLS returns one record.
type records struct{ net.Listener }

func (l records) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return recordConn{c}, err
}

type recordConn struct{ net.Conn }

func (c recordConn) Read(b []byte) (int, error) { return c.Conn.Read(b[:min(len(b), 8)]) }

// TestRateLimitBoundsBacklog: a client sends single commands faster than its limit, without waiting for replies. If each
// could wait for a second, the commands behind it would wait longer and longer.
func TestRateLimitBoundsBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := doors.NewClient(client.Options{}, &gate{interval: 20 * time.Millisecond})
		defer pool.Close()
		d, l := redisdoor.New(redisdoor.Options{Client: pool}), simnet.Listen(t)
		go func() { _ = d.Serve(records{l}) }()
		defer d.Close(t.Context())
		c, sent := dial(t, "tcp", l.Addr().String()), make(chan time.Time, 1000)
		go func() {
			defer close(sent)
			for range cap(sent) {
				sent <- time.Now()
				_, _ = c.Write([]byte("ECHO a\r\n")) // the reader notices a failure
				time.Sleep(5 * time.Millisecond)
			}
		}()
		admitted, longest := 0, time.Duration(0)
		for at := range sent {
			if c.answer()[0] == '$' {
				admitted++
			}
			longest = max(longest, time.Since(at))
		}
		require.Less(t, longest, 1300*time.Millisecond)
		require.Greater(t, admitted, 200, "the limit admits 250 in this time")
	})
}

// TestCloseEndsBetweenPipelines: clients send a whole pipeline again if its connection closes, so a node that stops answers
// the rest of one that has written.
func TestCloseEndsBetweenPipelines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		c, idle := dial(t, "tcp", address), dial(t, "tcp", address)
		require.Equal(t, ":1\r\n", idle.do("INCR b"))
		c.send(strings.Repeat("INCR a\r\n", 100))
		c.answers(100)
		go d.Close(context.Background())
		synctest.Wait()
		_, err := idle.in.ReadByte()
		require.ErrorIs(t, err, io.EOF)
		c.send("INCR a\r\nINCR")
		synctest.Wait()
		c.send(" a\r\n")
		require.Equal(t, ":101\r\n:102\r\n", c.answers(2))
		_, err = c.in.ReadByte()
		require.ErrorIs(t, err, io.EOF)
	})
}

// TestCloseEndsBusyClient: a client that sends one long pipeline after another never pauses by itself. The door must still
// find the end of one.
func TestCloseEndsBusyClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		c, pipeline := dial(t, "tcp", address), strings.Repeat(bulk("SET", "a", strings.Repeat("v", 1000)), 2)
		c.send(pipeline)
		c.answers(2)
		go d.Close(context.Background())
		synctest.Wait()
		c.send(pipeline)
		require.Equal(t, "+OK\r\n+OK\r\n", c.answers(2))
		_, _ = c.Write([]byte(pipeline)) // the door may have closed
		_, err := c.in.ReadByte()
		require.ErrorIs(t, err, io.EOF)
	})
}

// TestStopAnswersStuckWrite: a node that stops says that the outcome of a write under way is unknown. If it only closed the
// connection, clients would send the write again.
func TestStopAnswersStuckWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := locustest.New(t, locustest.Nodes(3), locustest.Configure(func(_ int, o *server.Options) { o.RedisListen = "127.0.0.1:0" }))
		c := dial(t, "tcp", cluster.Nodes[0].RedisAddr())
		require.Equal(t, ":1\r\n", c.do("INCR a"))
		cluster.Nodes[1].Crash()
		cluster.Nodes[2].Crash()
		c.send("INCR a\r\n")
		synctest.Wait()
		require.NoError(t, cluster.Nodes[0].Stop(t.Context()))
		require.Contains(t, c.answer(), "-ERR it is not known whether the command took effect")
	})
}
