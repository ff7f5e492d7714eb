//go:build integration

package redisdoor_test

import (
	"io"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/doors/doorstest"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestSentAnswersAreFreed: an idle connection must not hold the answers of its last commands, which nothing counts any more.
func TestSentAnswersAreFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		c := dial(t, "tcp", address)
		c.send(bulk("SET", "a", strings.Repeat("v", 500<<10)))
		require.Equal(t, "+OK\r\n", c.answer())
		before := heap()
		free := d.Free()
		text := ""
		for i := range 16 {
			text += bulk("MGET", "a", "a", "a", "a", "a", "a", "a", "a", "none"+strconv.Itoa(i)) // 64 MB in sum
		}
		c.send(text + bulk("PING"))
		for range 17 {
			c.answer()
		}
		require.Eventually(t, func() bool { return d.Free() == free }, time.Minute, time.Millisecond)
		require.Less(t, heap()-before, int64(32<<20))
	})
}

// TestLongTransactions: a short transaction can ask for a value very often. The leaseholder must not build such an answer.
func TestLongTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		c := dial(t, "tcp", address)
		c.send(bulk("SET", "a", strings.Repeat("v", 500<<10)))
		require.Equal(t, "+OK\r\n", c.answer())
		c.send("MULTI\r\nMGET" + strings.Repeat(" a", 100) + "\r\nEXEC\r\n")
		require.Equal(t, "+OK\r\n+QUEUED\r\n", c.answer()+c.answer())
		require.Contains(t, c.answer(), "-ERR bytes read by one transaction is ")
	})
}

// TestWhatConnectionsKeep: what a connection keeps between commands is bounded too.
func TestWhatConnectionsKeep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 20_000
		d, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{MaxBytes: limit})
		c := dial(t, "tcp", address)
		long := strings.Repeat("n", 1025)
		require.Contains(t, c.do("CLIENT SETNAME "+long), "-ERR Client names")
		require.Contains(t, c.do("HELLO 3 SETNAME "+long), "-ERR Client names")
		for _, end := range []string{"UNWATCH", "DISCARD", "EXEC", "RESET"} {
			answer := ""
			for i := 0; !strings.HasPrefix(answer, "-TRYAGAIN"); i++ {
				require.Less(t, i, 10)
				answer = c.do("WATCH " + strings.Repeat(strconv.Itoa(i), 4000))
			}
			if end != "UNWATCH" && end != "RESET" {
				require.Equal(t, "+OK\r\n", c.do("MULTI"))
			}
			c.do(end)
			require.Eventually(t, func() bool { return d.Free() == limit }, time.Minute, time.Millisecond, end)
		}
	})
}

// TestSlowPatterns: a client can't keep a processor busy for minutes with one SCAN, which goes on after the client has gone.
// The limit is on the time of a computation, so the test needs the real clock.
func TestSlowPatterns(t *testing.T) {
	_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
	c := dial(t, "tcp", address)
	const n = 1000
	for i := range n {
		c.send(bulk("SET", strings.Repeat("a", 4000)+strconv.Itoa(i), ""))
	}
	for range n {
		require.Equal(t, "+OK\r\n", c.answer())
	}
	answer := c.do("SCAN 0 COUNT 10000 MATCH *" + strings.Repeat("a", 2000) + "b")
	require.NotEqual(t, "0", strings.Split(answer, "\r\n")[2], "the scan is not at its end")
	require.Contains(t, c.do("SCAN 0 MATCH *["+strings.Repeat("a", 4096)+"]"), "-ERR the pattern ")
}

// stuck is a connection whose client takes nothing, as doors.Listener reports it.
type stuck struct{ net.Conn }

func (stuck) Write([]byte) (int, error) { return 0, os.ErrDeadlineExceeded }

type stuckListener struct{ net.Listener }

func (l stuckListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return stuck{c}, err
}

// TestLostAnswer: a client that waits for an answer which could not be sent hears of it, even if it sends nothing more.
func TestLostAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := doorstest.Start(t)
		l := simnet.Listen(t)
		reaches := doorstest.Connect(t, client.Options{Addrs: node.Addrs()})
		defer reaches.Close()
		d := redisdoor.New(redisdoor.Options{Client: reaches})
		go func() { _ = d.Serve(stuckListener{l}) }()
		defer d.Close(t.Context())
		c := dial(t, "tcp", l.Addr().String())
		c.send("PING\r\n")
		require.NoError(t, c.SetReadDeadline(time.Now().Add(30*time.Second)))
		_, err := c.in.ReadByte()
		require.ErrorIs(t, err, io.EOF)
	})
}
