package cluster

import (
	"io"
	"net"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/child"
)

// linked is a pair of proxied nodes, whose servers send the data that they receive to the channels of received.
type linked struct {
	*Links
	addr     [2]string
	received [2]chan string
	udp      [2]net.PacketConn
}

const patience = time.Minute

func newLinked(t *testing.T) *linked {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("needs addresses of 127.0.0.0/8")
	}
	l := &linked{Links: NewLinks(0)}
	t.Cleanup(l.Close)
	for i := range 2 {
		grpc, err := net.Listen("tcp", hostOf(i)+":0")
		require.NoError(t, err)
		t.Cleanup(func() { _ = grpc.Close() })
		gossip, err := child.FreeAddress(hostOf(i))
		require.NoError(t, err)
		l.udp[i], err = net.ListenPacket("udp", gossip)
		require.NoError(t, err)
		t.Cleanup(func() { _ = l.udp[i].Close() })
		l.received[i] = make(chan string, 16)
		go func() {
			for {
				c, err := grpc.Accept()
				if err != nil {
					return
				}
				go func() {
					defer c.Close()
					text, _ := io.ReadAll(c)
					l.received[i] <- string(text)
				}()
			}
		}()
		l.addr[i], err = l.add(i, grpc.Addr().String(), gossip)
		require.NoError(t, err)
	}
	return l
}

// dial connects to a node's advertised address.
func (l *linked) dial(t *testing.T, from string, to int) net.Conn {
	t.Helper()
	d := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	c, err := d.DialContext(t.Context(), "tcp", l.addr[to])
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (l *linked) requireHeard(t *testing.T, node int, want string) {
	t.Helper()
	select {
	case got := <-l.received[node]:
		require.Equal(t, want, got)
	case <-time.After(patience):
		t.Fatalf("node %d did not hear %q", node, want)
	}
}

// awaitHeld waits until data has met a cut link.
func (l *linked) awaitHeld(t *testing.T, more int) {
	t.Helper()
	require.Eventually(t, func() bool { return l.Held() >= more }, patience, time.Millisecond)
}

// TestCutLinks: a cut link holds back the traffic of one node to the other, in one direction, and no client's traffic.
// The data that was held back arrives after the link is healed.
func TestCutLinks(t *testing.T) {
	l := newLinked(t)
	open := l.dial(t, hostOf(0), 1)
	_, err := io.WriteString(open, "before ")
	require.NoError(t, err)

	l.Set(0, 1, Link{Cut: true})
	_, err = io.WriteString(open, "after")
	require.NoError(t, err)
	require.NoError(t, open.Close())
	fresh := l.dial(t, hostOf(0), 1)
	_, err = io.WriteString(fresh, "fresh")
	require.NoError(t, err)
	require.NoError(t, fresh.Close())
	l.awaitHeld(t, 2)

	for _, c := range []struct {
		from, text string
		to         int
	}{{"127.0.0.1", "client", 1}, {"127.0.0.1", "client", 0}} {
		conn := l.dial(t, c.from, c.to)
		_, err := io.WriteString(conn, c.text)
		require.NoError(t, err)
		require.NoError(t, conn.Close())
		l.requireHeard(t, c.to, c.text)
	}

	l.Heal()
	first := <-l.received[1]
	second := <-l.received[1]
	require.ElementsMatch(t, []string{"before after", "fresh"}, []string{first, second})
}

// TestLinksCarryGossip: packets arrive from the address that their sender advertises, and are lost if the link is cut.
func TestLinksCarryGossip(t *testing.T) {
	l := newLinked(t)
	say := func(from, to int, text string) {
		_, err := l.udp[from].WriteTo([]byte(text), l.mu.proxies[to].udp.LocalAddr())
		require.NoError(t, err)
	}
	receive := func(node int) (string, string) {
		buf := make([]byte, 100)
		require.NoError(t, l.udp[node].SetReadDeadline(time.Now().Add(patience)))
		n, from, err := l.udp[node].ReadFrom(buf)
		require.NoError(t, err)
		return string(buf[:n]), from.String()
	}
	say(0, 1, "ping")
	text, from := receive(1)
	require.Equal(t, "ping", text)
	require.Equal(t, l.mu.proxies[0].udp.LocalAddr().String(), from)

	l.Set(0, 1, Link{Cut: true})
	say(0, 1, "lost")
	l.awaitHeld(t, 1)
	say(1, 0, "the other way")
	text, _ = receive(0)
	require.Equal(t, "the other way", text)
	l.Heal()
	l.Set(0, 1, Link{Delay: time.Millisecond})
	say(0, 1, "late")
	text, _ = receive(1)
	require.Equal(t, "late", text)
}

// TestDelaysOverlap: each write arrives half a round trip after it was made, however many others are under way, and so does
// the end of the connection. A proxy that sleeps between its reads would allow one write per delay.
func TestDelaysOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			writes = 50
			gap    = time.Millisecond
			delay  = 20 * time.Millisecond
		)
		l := NewLinks(2 * delay)
		defer l.Close()
		sender, from := net.Pipe()
		to, receiver := net.Pipe()
		go l.pump(from, to, direction{pair: pair{external, 0}})
		begun := time.Now()
		go func() {
			defer sender.Close()
			for i := range byte(writes) {
				_, _ = sender.Write([]byte{i})
				time.Sleep(gap)
			}
		}()
		b := make([]byte, 1)
		for i := range writes {
			_, err := receiver.Read(b)
			require.NoError(t, err)
			require.EqualValues(t, i, b[0])
			require.Equal(t, time.Duration(i)*gap+delay, time.Since(begun))
		}
		_, err := receiver.Read(b)
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, writes*gap+delay, time.Since(begun))
	})
}

// TestDelayOfEachLink: faults add to the delay of all links and do not remove it, and only a node's link to itself has none.
func TestDelayOfEachLink(t *testing.T) {
	l := NewLinks(10)
	defer l.Close()
	l.Set(0, 1, Link{Delay: 100})
	for p, want := range map[pair]time.Duration{{0, 1}: 105, {1, 0}: 5, {external, 1}: 5, {1, external}: 5, {external, external}: 5, {1, 1}: 0} {
		require.Equal(t, want, l.delay(p), "%v", p)
	}
	l.Heal()
	require.EqualValues(t, 5, l.delay(pair{0, 1}))
}

// TestMeasureRTT: data passes a front in both directions, and Close ends its goroutines.
func TestMeasureRTT(t *testing.T) {
	l := NewLinks(time.Microsecond)
	defer l.Close()
	rtt, err := l.MeasureRTT()
	require.NoError(t, err)
	require.NotZero(t, rtt)
}
