package frames

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/internal/testutil/simnet"
)

// Several goroutines send by themselves, while the sender's goroutine moves the stream.
func TestMessagesKeepTheirOrderAcrossTheMove(t *testing.T) {
	everywhere(t, func(t *testing.T, s security) {
		n := startNode(t, s, false)
		var arrived atomic.Uint64
		n.on(func(q queue, m *message) error {
			if want := arrived.Add(1); m.Clock != want {
				t.Errorf("message %d has arrived in place of %d", m.Clock, want)
			}
			q.send(m)
			return nil
		})
		c := n.call(t, nil)

		answered := map[uint64]bool{}
		for sent, after := 0, 0; after < 5; after += int(n.Moved()) {
			require.Less(t, sent, 1_000_000, "the stream moves")
			var senders sync.WaitGroup
			for range 200 {
				sent++
				c.messages <- numbered(sent, sent%7*500)
				senders.Go(c.Run)
			}
			senders.Wait()
			eventually(t, "each message is answered", func() bool {
				for len(c.received) > 0 {
					answered[(<-c.received).Clock] = true
				}
				return len(answered) == sent
			})
		}
	})
}

// The largest message exceeds the kernel's buffers, and gRPC's limit in this test.
func TestLargeFrames(t *testing.T) {
	everywhere(t, func(t *testing.T, s security) {
		c := startNode(t, s, false).moved(t, nil)
		sizes := []int{readBuffer - 9, readBuffer, 12 << 20, 0, 1 << 20, 3}
		for i, size := range sizes {
			c.send(numbered(i+1, size))
		}
		for i, size := range sizes {
			c.expect(numbered(i+1, size))
		}
	})
}

func TestRunDoesNotWaitForAPeerThatStopsReading(t *testing.T) {
	everywhere(t, func(t *testing.T, s security) {
		const count, size = 400, 100 << 10
		n := startNode(t, s, false)
		c := n.moved(t, nil)
		stalled, resume := context.WithCancel(t.Context())
		n.on(func(q queue, m *message) error {
			<-stalled.Done()
			q.send(numbered(int(m.Clock), 1))
			return nil
		})

		for i := range count {
			c.send(numbered(i+1, size))
			require.Less(t, len(c.side.Load().socket.unsent()), size+size/10, "the socket keeps one frame at most")
		}
		require.NotEmpty(t, c.messages, "the rest waits in the queue")
		resume()
		for i := range count {
			c.expect(numbered(i+1, 1))
		}
	})
}

// Run must see the rest of a frame even if the sender's goroutine has not woken yet.
func TestRunLeavesAFullSocketAlone(t *testing.T) {
	onTCP(t, func(t *testing.T, s security) {
		q := newQueue()
		q.side, _ = pair(t, s)
		for i := range 40 {
			q.send(numbered(i+1, 1<<20))
		}
		require.Less(t, len(q.side.socket.unsent()), 2<<20)
		require.Len(t, q.Woken, 1)
	})
}

// Each round trip takes as long as the link needs, so nothing has waited for the attempt to move.
func TestAStreamThatCannotMoveStaysOnGRPC(t *testing.T) {
	hang := func(ctx context.Context, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for name, change := range map[string]func(*testing.T, *Dialer){
		"released node": func(t *testing.T, d *Dialer) {
			d.Dial = func(context.Context, string) (net.Conn, error) {
				t.Error("the caller has dialed without a ticket")
				return nil, io.EOF
			}
		},
		"dial hangs":       func(_ *testing.T, d *Dialer) { d.Dial = hang },
		"dial fails":       func(t *testing.T, d *Dialer) { d.Address = simnet.Of(t).FreeAddress() },
		"silent peer":      func(t *testing.T, d *Dialer) { d.Address = simnet.Listen(t).Addr().String() },
		"another node":     func(t *testing.T, d *Dialer) { d.Address = startNode(t, plain, false).address },
		"proxy for HTTP/2": func(t *testing.T, d *Dialer) { d.Address = startNode(t, plain, true).address },
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T) {
				n := startNode(t, plain, name == "released node")
				var open atomic.Int32
				c := n.call(t, func(d *Dialer) {
					change(t, d)
					d.Wrap = counted(&open)
				})
				c.echo(1)
				for range 3 {
					began := time.Now()
					c.echo(2 * busyAfter)
					require.LessOrEqual(t, time.Since(began), 2*busyAfter*2*simnet.DefaultDelay)
					time.Sleep(handshakeTime)
				}
				require.Zero(t, n.Moved())
				require.Zero(t, open.Load(), "the attempt's connection is closed")
			})
		})
	}
}

// counted returns a Dialer.Wrap that counts the open connections.
func counted(open *atomic.Int32) func(net.Conn) net.Conn {
	return func(conn net.Conn) net.Conn {
		open.Add(1)
		return countedConn{conn, sync.OnceFunc(func() { open.Add(-1) })}
	}
}

type countedConn struct {
	net.Conn
	closed func()
}

func (c countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

// apart puts the side connection on a link of its own, whose faults spare the gRPC stream.
func apart(t *testing.T) func(*Dialer) {
	return func(d *Dialer) {
		d.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			return simnet.Of(t).Host("side").Dial(ctx, nil, address)
		}
	}
}

func TestTheLastResponsesAndTheStatusSurvive(t *testing.T) {
	for name, slow := range map[string]string{"responses come last": "side", "status comes last": "clients"} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T) {
				n, network := startNode(t, secure(t), false), simnet.Of(t)
				c := n.moved(t, apart(t))
				n.on(func(q queue, m *message) error {
					q.send(m)
					time.Sleep(time.Millisecond)
					return status.Error(codes.Unauthenticated, "revoked")
				})
				network.Delay(network.Host(slow), network.Host("node"), grace/2)

				c.send(numbered(7, 100))
				require.Equal(t, codes.Unauthenticated, status.Code(c.end(time.Second)))
				c.expect(numbered(7, 100))
			})
		})
	}
}

// Rule U31.
func TestTheSideConnectionEndsWithItsStream(t *testing.T) {
	for name, end := range map[string]func(*node, *caller){
		"caller leaves":         func(_ *node, c *caller) { c.stop() },
		"node stops":            func(n *node, _ *caller) { n.server.Stop() },
		"side connection fails": func(_ *node, c *caller) { _ = c.side.Load().socket.Close() },
		"handler fails": func(n *node, c *caller) {
			n.on(func(queue, *message) error { return errors.New("refused") })
			c.send(numbered(1, 1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			everywhere(t, func(t *testing.T, s security) {
				n := startNode(t, s, false)
				var open atomic.Int32
				c := n.moved(t, func(d *Dialer) { d.Wrap = counted(&open) })
				end(n, c)
				require.Error(t, c.end(5*time.Second))
				eventually(t, "both ends are closed", func() bool {
					return open.Load()+n.open.Load() == 0 && n.Moved() == 0
				})
			})
		})
	}
}

// Rule U31. The other user gets no message, its own have no effect, and the stream's caller notices nothing.
func TestAStolenTicketIsUseless(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := startNode(t, plain, false)
		c := n.call(t, nil)
		c.echo(1)
		present := func(ticket string) (net.Conn, error) {
			raw, err := simnet.Dial(t)(t.Context(), n.address)
			require.NoError(t, err)
			return (&Dialer{Credentials: n.client}).greet(t.Context(), raw, ticket)
		}
		var ticket string
		for key := range n.tickets.Range {
			ticket = key.(string)
		}
		thief, err := present(ticket)
		require.NoError(t, err)
		_, err = present(ticket)
		require.Error(t, err, "a ticket is accepted once")

		_, err = thief.Write(append(frameOf(empty), frameOf(numbered(666, 1))...))
		require.NoError(t, err)
		c.echo(3 * busyAfter)
		require.Zero(t, n.Moved())

		c.stop()
		require.NoError(t, thief.SetReadDeadline(time.Now().Add(time.Second)))
		got, err := io.ReadAll(thief)
		require.NoError(t, err, "the node closes the connection with the stream")
		require.Empty(t, got)
	})
}

func TestATicketEndsWithItsStream(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n := startNode(t, plain, false)
		c := n.call(t, nil)
		c.echo(1)
		c.stop()
		time.Sleep(time.Second)
		for ticket := range n.tickets.Range {
			t.Errorf("the node keeps the ticket %s", ticket)
		}
	})
}

// Rule U31. A firewall drops the packets of the side connection, while gRPC's pings pass.
func TestASilentSideConnectionEndsItsStream(t *testing.T) {
	sizes := map[string]int{"node reads": 10, "node also writes": 12 << 20, "node only writes": 12 << 20}
	for name, size := range sizes {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T) {
				n, network := startNode(t, secure(t), false), simnet.Of(t)
				c := n.moved(t, apart(t))
				n.on(func(q queue, _ *message) error {
					network.Cut(network.Host("side"), network.Host("node"))
					network.Cut(network.Host("node"), network.Host("side"))
					q.send(numbered(1, size))
					if name == "node only writes" { // as the dispatcher does while unsent answers fill the stream
						<-q.stopped
						return status.Error(codes.Unavailable, "the sender has failed")
					}
					return nil
				})
				c.send(numbered(1, 1))
				require.Equal(t, codes.Unavailable, status.Code(c.end(2*maxSilence+time.Second)))
			})
		})
	}
}

// gRPC clears the deadlines of a connection after the door has taken it, which may be after the move.
func TestSilenceIsNoticedAfterALateHandover(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n, network := startNode(t, plain, false), simnet.Of(t)
		c := n.moved(t, apart(t))
		require.NoError(t, n.latest.Load().confirmed.Load().socket.SetDeadline(time.Time{}))
		network.Cut(network.Host("side"), network.Host("node"))
		require.ErrorContains(t, c.end(2*maxSilence+time.Second), "silent")
	})
}

// lateWrites are credentials whose connections have no quick calls, and return late from writing the greeting.
type lateWrites struct {
	credentials.TransportCredentials
}

func (l lateWrites) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	s := raw.(*socket)
	s.Conn, s.raw = lateConn{s.Conn}, nil
	return l.TransportCredentials.ServerHandshake(s)
}

type lateConn struct{ net.Conn }

func (c lateConn) Write(b []byte) (int, error) {
	if len(b) == 1 {
		defer time.Sleep(100 * time.Millisecond)
	}
	return c.Conn.Write(b)
}

// If the sender could write before the door has finished, it would send the greeting again.
func TestTheMoveWaitsForTheGreeting(t *testing.T) {
	startNode(t, security{lateWrites{plain.server}, plain.client}, false).moved(t, nil)
}

func TestIdleAndSlowStreamsLast(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		n, network := startNode(t, secure(t), false), simnet.Of(t)
		c := n.moved(t, apart(t))
		time.Sleep(time.Minute)
		c.echo(1)

		// Each of these frames takes longer than a side connection may be silent.
		network.Delay(network.Host("side"), network.Host("node"), maxSilence/3)
		c.send(numbered(1, 30<<20))
		time.Sleep(time.Minute)
		c.expect(numbered(1, 30<<20))
		network.Delay(network.Host("side"), network.Host("node"), simnet.DefaultDelay)

		// The node holds the caller back, so not even pings arrive.
		n.on(func(q queue, m *message) error {
			time.Sleep(time.Minute)
			q.send(numbered(int(m.Clock), 1))
			return nil
		})
		c.send(numbered(2, 1))
		c.send(numbered(3, 12<<20))
		time.Sleep(2 * time.Minute)
		c.expect(numbered(2, 1))
		c.expect(numbered(3, 1))
		require.EqualValues(t, 1, n.Moved())
	})
}
