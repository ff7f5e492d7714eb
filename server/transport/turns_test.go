package transport

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/turn"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/frames"
)

// pausableStore keeps its receiver from reading while it is paused.
type pausableStore struct {
	fakeStore
	paused  atomic.Bool
	resumed chan struct{}
}

func (s *pausableStore) HandleRaft(from ids.StoreID, envs []*locuspb.RaftEnvelope) {
	if s.paused.Load() {
		<-s.resumed
	}
	s.fakeStore.HandleRaft(from, envs)
}

const socketBuffer = 64 << 10

// shrink keeps the kernel from buffering much more than socketBuffer for a new connection.
func shrink(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	tcp := c.(*net.TCPConn)
	return tcp, errors.Join(tcp.SetReadBuffer(socketBuffer), tcp.SetWriteBuffer(socketBuffer))
}

type smallListener struct{ net.Listener }

func (l smallListener) Accept() (net.Conn, error) { return shrink(l.Listener.Accept()) }

// serveWithFrames serves a store on loopback, with side connections. It returns the address.
func serveWithFrames(t *testing.T, self ids.StoreID, store Store) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	door := new(frames.Door)
	server := grpc.NewServer(grpc.Creds(door.Credentials(insecure.NewCredentials())))
	locuspb.RegisterNodeServer(server, &testNode{receiver: &Receiver{
		ClusterID: "c", Self: self, Clock: clock(), Store: store, Logger: slog.New(slog.DiscardHandler), Frames: door,
	}})
	go func() { _ = server.Serve(smallListener{l}) }()
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

// turnWrites counts the bytes that turns write to a connection.
type turnWrites struct {
	net.Conn
	bytes *atomic.Int64
}

func (c turnWrites) Write(b []byte) (int, error) {
	if bytes.Contains(debug.Stack(), []byte("turn.Turn.Finish")) {
		c.bytes.Add(int64(len(b)))
	}
	return c.Conn.Write(b)
}

// withSides makes a Dialer a SideDialer.
type withSides struct {
	Dialer
	side func(ids.StoreID) *frames.Dialer
}

func (d withSides) Side(to ids.StoreID) *frames.Dialer { return d.side(to) }

// Only a socket of the operating system is written by a turn, so this test runs in real time.
func TestAPeerThatStopsReadingDelaysNoHeartbeat(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("turns write to sockets only on Linux")
	}
	const large = 32 * socketBuffer
	deaf, healthy := &pausableStore{resumed: make(chan struct{})}, &fakeStore{}
	addresses := map[ids.StoreID]string{2: serveWithFrames(t, 2, deaf), 3: serveWithFrames(t, 3, healthy)}
	b, turns := &book{}, turn.New()
	for id, address := range addresses {
		b.set(t, id, address)
	}
	var written [4]atomic.Int64 // by store
	side := func(to ids.StoreID) *frames.Dialer {
		return &frames.Dialer{
			Address: addresses[to], Credentials: insecure.NewCredentials(),
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				return shrink(new(net.Dialer).DialContext(ctx, "tcp", address))
			},
			Wrap: func(c net.Conn) net.Conn { return turnWrites{c, &written[to]} },
		}
	}
	tr := newTransport(t, Options{Dialer: withSides{b, side}, Turns: turns})

	// send has one turn send a message to store 2, and then a heartbeat to store 3. The turn has no spare, so it must
	// end by itself.
	sent := 0
	send := func(size int) {
		entry, heartbeat := message(uint64(sent), size), message(uint64(sent), 8)
		sent++
		var finished atomic.Bool
		go func() {
			u := turns.Begin()
			tr.Send(2, []*locuspb.RaftEnvelope{entry})
			tr.Send(3, []*locuspb.RaftEnvelope{heartbeat})
			u.Finish(func() {})
			finished.Store(true)
		}()
		waitFor(t, func() bool { return len(healthy.received()) == sent })
		require.Eventually(t, finished.Load, 20*time.Second, time.Millisecond, "a turn waits for the peer")
	}

	for written[2].Load() == 0 || written[3].Load() == 0 {
		require.Less(t, sent, 10_000, "the streams do not move to frames")
		send(8)
	}
	// If the alarm is first, the sender's goroutine writes the large message, and the attempt is repeated.
	for attempt := 0; written[2].Load() < large; attempt++ {
		require.Less(t, attempt, 20, "no turn has written to a full socket")
		if deaf.paused.Swap(false) {
			deaf.resumed <- struct{}{}
		}
		waitFor(t, func() bool { return len(deaf.received()) == sent })
		deaf.paused.Store(true)
		send(8) // the receiver stops at this message
		time.Sleep(2 * turn.Limit)
		send(large)
	}
	for range 20 {
		send(8)
	}
	require.LessOrEqual(t, len(deaf.received()), sent-22)

	close(deaf.resumed)
	waitFor(t, func() bool { return len(deaf.received()) == sent })
	require.Equal(t, healthy.received(), deaf.received(), "all messages arrive, in order")
	require.Zero(t, tr.Stats().Reconnects)
}
