package simnet

import (
	"context"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/nettest"

	"github.com/locuskv/locus/internal/base/machine"
)

// pair is a connection from the host a to the host b.
type pair struct {
	*Network
	a, b      *Host
	listener  net.Listener
	near, far net.Conn
}

func connect(t *testing.T, n *Network) pair {
	p := pair{Network: n, a: n.Host("a"), b: n.Host("b")}
	var err error
	p.listener, err = p.b.Listen("127.0.0.1:0")
	require.NoError(t, err)
	p.near, err = p.dial(t.Context())
	require.NoError(t, err)
	p.far, err = p.listener.Accept()
	require.NoError(t, err)
	return p
}

func (p pair) dial(ctx context.Context) (net.Conn, error) {
	return p.a.Dial(ctx, nil, p.listener.Addr().String())
}

func write(t *testing.T, c net.Conn, text string) {
	t.Helper()
	_, err := c.Write([]byte(text))
	require.NoError(t, err)
}

// read waits a minute for data.
func read(c net.Conn) (string, error) {
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	b := make([]byte, 100)
	n, err := c.Read(b)
	return string(b[:n]), err
}

func requireRead(t *testing.T, c net.Conn, want string) {
	t.Helper()
	got, err := read(c)
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestConnectionsBehaveLikeTCP(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		p := connect(t, New())
		return p.near, p.far, func() { _, _ = p.near.Close(), p.far.Close() }, nil
	})
}

func TestDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, began := connect(t, Of(t)), time.Now()
		p.Delay(p.a, p.b, 20*time.Millisecond)
		write(t, p.near, "one")
		p.Delay(p.a, p.b, 5*time.Millisecond)
		write(t, p.near, "two")
		requireRead(t, p.far, "onetwo") // a shorter delay does not reorder
		require.Equal(t, 20*time.Millisecond, time.Since(began))

		_, err := p.dial(t.Context())
		require.NoError(t, err)
		require.Equal(t, 30*time.Millisecond, time.Since(began), "a dial takes one round trip")
	})
}

func TestCutHoldsDataAndDialsUntilHealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t, Of(t))
		p.Cut(p.a, p.b)
		write(t, p.near, "held")
		write(t, p.far, "back")
		requireRead(t, p.near, "back")
		_, err := read(p.far)
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = p.dial(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		time.AfterFunc(time.Second, func() { p.Heal(p.a, p.b) })
		_, err = p.dial(t.Context())
		require.NoError(t, err)
		requireRead(t, p.far, "held")
	})
}

func TestDropLosesDataInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t, Of(t))
		write(t, p.near, "lost")
		p.Drop(p.a, p.b)
		_, err := read(p.far)
		require.ErrorIs(t, err, syscall.ECONNRESET)
		_, err = p.near.Write([]byte("x"))
		require.ErrorIs(t, err, syscall.ECONNRESET)
		_, err = p.dial(t.Context())
		require.NoError(t, err)
	})
}

func TestAWriterWaitsForItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t, Of(t))
		require.NoError(t, p.near.SetWriteDeadline(time.Now().Add(time.Minute)))
		n, err := p.near.Write(make([]byte, 2*window))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Equal(t, window, n)
	})
}

func TestCrashClosesSocketsUntilBoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := connect(t, Of(t))
		address := p.listener.Addr().String()
		_, err := p.a.Listen(address)
		require.ErrorIs(t, err, syscall.EADDRINUSE)

		p.b.Crash()
		_, err = read(p.near)
		require.ErrorIs(t, err, io.EOF)
		_, err = p.dial(t.Context())
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
		_, err = p.b.Listen(address)
		require.ErrorIs(t, err, syscall.ENETDOWN)

		p.b.Boot()
		_, err = p.b.Listen(address)
		require.NoError(t, err)
	})
}

// With a sync.Mutex, the clock would stand still and this test would hang.
func TestWaitingForAMutexLetsTimePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu machine.Mutex
		var holders sync.WaitGroup
		began := time.Now()
		for range 3 {
			holders.Go(func() {
				mu.Lock()
				defer mu.Unlock()
				time.Sleep(time.Second)
			})
		}
		holders.Wait()
		require.Equal(t, 3*time.Second, time.Since(began), "one holder at a time")
	})
}

func TestDatagramsAreDelayedOrLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := Of(t)
		a, b := n.Host("a"), n.Host("b")
		from, err := a.ListenPacket("127.0.0.1:0")
		require.NoError(t, err)
		to, err := b.ListenPacket("127.0.0.1:0")
		require.NoError(t, err)
		send := func(text string) {
			_, err := from.WriteTo([]byte(text), to.LocalAddr())
			require.NoError(t, err)
		}
		n.Cut(a, b)
		send("lost")
		n.Heal(a, b)
		n.Delay(a, b, time.Second)
		send("late")
		began, buf := time.Now(), make([]byte, 10)
		size, sender, err := to.ReadFrom(buf)
		require.NoError(t, err)
		require.Equal(t, "late", string(buf[:size]))
		require.Equal(t, from.LocalAddr(), sender)
		require.Equal(t, time.Second, time.Since(began))
	})
}
