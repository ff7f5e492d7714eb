package rpc

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/peers/relay"
)

// testMember is a node that forwards connections to the peer, unless it runs an earlier release.
type testMember struct {
	accesspb.UnimplementedAccessServer
	host        *simnet.Host
	address     string
	server      *grpc.Server
	relay       *relay.Relay
	asked, open atomic.Int32 // tunnels
	pings       atomic.Int32
}

func (m *testMember) Tunnel(stream accesspb.Access_TunnelServer) error {
	m.asked.Add(1)
	m.open.Add(1)
	defer m.open.Add(-1)
	return m.relay.Tunnel(stream, share.Cluster)
}

// slowMethod is refused after ten seconds.
const slowMethod = "/test/Slow"

func (m *testMember) unknown(_ any, stream grpc.ServerStream) error {
	if method, _ := grpc.MethodFromServerStream(stream); method == slowMethod {
		_ = retry.Sleep(stream.Context(), 10*time.Second)
	} else {
		m.pings.Add(1)
	}
	return status.Error(codes.Unimplemented, "unknown method")
}

// detourWorld has a pool on its own host, the peer that it calls, two relays and a member that can't forward. The peer
// runs an earlier release too.
type detourWorld struct {
	t        *testing.T
	net      *simnet.Network
	self     *simnet.Host
	pool     *Pool
	peer     *testMember
	relays   []*testMember
	peerDown atomic.Bool // the cluster knows that the peer is down
	peerFar  atomic.Bool // a new connection to the peer takes longer than probeTimeout
}

func (w *detourWorld) dial(ctx context.Context, from *simnet.Host, address string) (net.Conn, error) {
	if w.peerFar.Load() && address == w.peer.address {
		if err := retry.Sleep(ctx, probeTimeout*6/5); err != nil {
			return nil, err
		}
	}
	return from.Dial(ctx, nil, address)
}

func newDetourWorld(t *testing.T, creds credentials.TransportCredentials) *detourWorld {
	w := &detourWorld{t: t, net: simnet.Of(t), self: simnet.Of(t).Host("self")}
	var members []*testMember
	for i := range 4 {
		m := &testMember{host: w.net.Host(fmt.Sprint(i))}
		m.server = grpc.NewServer(append(ServerOptions(creds), grpc.UnknownServiceHandler(m.unknown))...)
		listener, err := m.host.Listen("127.0.0.1:0")
		require.NoError(t, err)
		m.address = listener.Addr().String()
		locuspb.RegisterNodeServer(m.server, service{})
		if i >= 2 {
			m.relay = relay.New(func(ctx context.Context, store ids.StoreID) (net.Conn, error) {
				return w.dial(ctx, m.host, members[store-1].address)
			}, 16)
			accesspb.RegisterAccessServer(m.server, m)
		}
		go func() { _ = m.server.Serve(listener) }()
		t.Cleanup(m.server.Stop)
		members = append(members, m)
	}
	w.peer, w.relays = members[0], members[2:]
	living := func() map[ids.StoreID]string {
		addresses := make(map[ids.StoreID]string)
		for i, m := range members {
			if m != w.peer || !w.peerDown.Load() {
				addresses[ids.StoreID(i+1)] = m.address
			}
		}
		return addresses
	}
	dial := LimitDial(func(ctx context.Context, address string) (net.Conn, error) {
		return w.dial(ctx, w.self, address)
	})
	options := append(DialOptions(creds), grpc.WithContextDialer(dial))
	w.pool = NewDetouringPool(DetourOptions{Dial: dial, Members: living, Log: slog.New(slog.DiscardHandler)}, options...)
	t.Cleanup(w.pool.Close)
	return w
}

func (w *detourWorld) cut(m *testMember) {
	w.net.Cut(w.self, m.host)
	w.net.Cut(m.host, w.self)
}

func (w *detourWorld) call(class Class) error {
	cc, err := w.pool.Get(w.peer.address, class)
	require.NoError(w.t, err)
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
	defer cancel()
	_, err = locuspb.NewNodeClient(cc).AllocateIDs(ctx, &locuspb.AllocateIDsRequest{})
	return err
}

// slowCall calls slowMethod under the watchdog.
func (w *detourWorld) slowCall(timeout time.Duration) codes.Code {
	cc, err := w.pool.Get(w.peer.address, Control)
	require.NoError(w.t, err)
	ctx, cancel := context.WithTimeout(w.t.Context(), timeout)
	defer cancel()
	return status.Code(w.pool.Watchdog().Conn(w.peer.address, cc).Invoke(ctx, slowMethod, &emptypb.Empty{}, &emptypb.Empty{}))
}

func (w *detourWorld) reachesPeerWithin(limit time.Duration) {
	w.t.Helper()
	require.Eventually(w.t, func() bool { return w.call(Control) == nil }, limit, 100*time.Millisecond)
}

func (w *detourWorld) asked() int32 { return w.relays[0].asked.Load() + w.relays[1].asked.Load() }

// Rule L30.
func TestDetours(t *testing.T) {
	for name, story := range map[string]func(*testing.T, *detourWorld){
		"a link is cut and healed": func(t *testing.T, w *detourWorld) {
			require.NoError(t, w.call(Control))
			time.Sleep(30 * time.Second)
			require.Zero(t, w.asked(), "the peer answers, although it can't identify itself")
			w.cut(w.peer)
			w.reachesPeerWithin(4 * time.Second)
			require.Error(t, w.call(Raft))
			asked := w.asked()
			for range 30 {
				time.Sleep(time.Second)
				require.NoError(t, w.call(Control))
			}
			require.LessOrEqual(t, w.asked(), asked+1, "one more tunnel carries the probes")
			w.net.Heal(w.self, w.peer.host)
			time.Sleep(3 * time.Second)
			require.NoError(t, w.call(Control))
			require.Zero(t, w.relays[0].open.Load()+w.relays[1].open.Load())
		},
		"the link never worked, and the relay is lost": func(t *testing.T, w *detourWorld) {
			w.cut(w.peer)
			w.reachesPeerWithin(4 * time.Second)
			used := w.relays[0]
			if used.open.Load() == 0 {
				used = w.relays[1]
			}
			w.cut(used)
			require.Error(t, w.call(Control))
			w.reachesPeerWithin(5 * time.Second)
		},
		"a slow handshake changes no relay": func(t *testing.T, w *detourWorld) {
			w.peerFar.Store(true)
			w.cut(w.peer)
			w.reachesPeerWithin(7 * time.Second)
			time.Sleep(30 * time.Second)
			// The first dial for the calls may have spent most of its time on the direct path.
			require.LessOrEqual(t, int(w.asked()), len(w.relays)+3, "one search, two tunnels for calls and one for probes")
		},
		"a slow handshake does not keep the detour": func(t *testing.T, w *detourWorld) {
			w.peerFar.Store(true)
			w.cut(w.peer)
			w.reachesPeerWithin(15 * time.Second)
			w.net.Heal(w.self, w.peer.host)
			time.Sleep(10 * time.Second)
			require.Zero(t, w.relays[0].open.Load()+w.relays[1].open.Load())
		},
		// The check of each late ping ends while the next ping is late.
		"a slow link that answers keeps its connections": func(t *testing.T, w *detourWorld) {
			require.NoError(t, w.call(Heartbeats))
			require.NotEmpty(t, w.pool.findRelay(t.Context(), w.peer.address).relay)
			for _, m := range append(w.relays, w.peer) {
				w.net.Delay(w.self, m.host, 900*time.Millisecond)
			}
			direct := w.pool.current(w.peer.address)
			for range 10 {
				require.True(t, w.pool.pingPeer(t.Context(), w.peer.address))
				require.NoError(t, direct.inUse.Err())
				time.Sleep(500 * time.Millisecond)
			}
		},
		"a slow call and its connection share one ping": func(t *testing.T, w *detourWorld) {
			require.NoError(t, w.call(Control))
			require.Equal(t, codes.DeadlineExceeded, w.slowCall(900*time.Millisecond))
			require.EqualValues(t, 1, w.peer.pings.Load())
			time.Sleep(3 * time.Second)
			pings := w.peer.pings.Load()
			time.Sleep(5 * time.Second)
			require.Equal(t, pings, w.peer.pings.Load(), "pings cause no further pings")
		},
		"a missed ping ends a call and begins a detour": func(t *testing.T, w *detourWorld) {
			require.NoError(t, w.call(Control))
			w.cut(w.peer)
			began := time.Now()
			require.Equal(t, codes.Unavailable, w.slowCall(time.Minute))
			require.Equal(t, 2*time.Second, time.Since(began))
			time.Sleep(time.Second)
			require.Equal(t, codes.Unimplemented, w.slowCall(time.Minute))
			require.True(t, w.pool.Unreachable(w.peer.address, Raft), "the alert about a cut link relies on this")
		},
		// Nothing answers the acknowledgment of a server's keepalive. If that caused a ping here, gRPC would never close the
		// connection as idle.
		"the connection of pings causes no pings": func(t *testing.T, w *detourWorld) {
			require.NoError(t, w.call(Heartbeats))
			time.Sleep(10 * time.Minute)
			require.Zero(t, w.peer.pings.Load())
		},
		"an earlier ping does not shorten the time that a call waits": func(t *testing.T, w *detourWorld) {
			require.NoError(t, w.call(Control))
			w.cut(w.peer)
			time.AfterFunc(2200*time.Millisecond, func() { w.net.Heal(w.self, w.peer.host) })
			require.Error(t, w.call(Control)) // takes a second, and is not under the watchdog
			require.Equal(t, codes.Unimplemented, w.slowCall(time.Minute))
		},
		"the peer is dead": func(t *testing.T, w *detourWorld) {
			require.NoError(t, w.call(Control))
			w.peer.server.Stop()
			failAtOnce := func() {
				for range 50 {
					time.Sleep(100 * time.Millisecond)
					began := time.Now()
					require.Error(t, w.call(Control))
					require.Less(t, time.Since(began), 50*time.Millisecond)
					require.NoError(t, w.pool.Watchdog().Check(w.peer.address), "it does not hang")
				}
			}
			failAtOnce()
			w.peerDown.Store(true)
			time.Sleep(relayTimeout)
			asked := w.asked()
			require.NotZero(t, asked)
			failAtOnce()
			require.Equal(t, asked, w.asked())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { story(t, newDetourWorld(t, insecure.NewCredentials())) })
		})
	}
}
