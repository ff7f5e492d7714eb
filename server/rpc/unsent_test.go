package rpc

import (
	"context"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/connlimit"
	"github.com/locuskv/locus/internal/protocol/inbound"
	"github.com/locuskv/locus/internal/protocol/unsent"
	"github.com/locuskv/locus/internal/testutil/simnet"
)

const longResponse = 1 << 20

// talkative has long responses.
type talkative struct {
	locuspb.UnimplementedLocusServer
}

func (talkative) FetchModule(context.Context, *locuspb.FetchModuleRequest) (*locuspb.FetchModuleResponse, error) {
	return &locuspb.FetchModuleResponse{Module: make([]byte, longResponse)}, nil
}

func (talkative) Run(_ *locuspb.RunRequest, s grpc.ServerStreamingServer[locuspb.RunResponse]) error {
	for {
		if err := s.Send(&locuspb.RunResponse{Result: make([]byte, longResponse)}); err != nil {
			return err
		}
	}
}

func endless(s grpc.ServerStream) bool {
	return metadata.ValueFromIncomingContext(s.Context(), "endless") != nil
}

func (talkative) QueryRows(_ *locuspb.QueryRowsRequest, s grpc.ServerStreamingServer[locuspb.QueryRowsResponse]) error {
	for {
		if err := s.SendMsg(&locuspb.RunResponse{Result: make([]byte, longResponse)}); err != nil || !endless(s) {
			return err
		}
	}
}

// Batch reads one message, unless the call is endless.
func (talkative) Batch(s locuspb.Locus_BatchServer) error {
	for more := true; more; more = endless(s) {
		if _, err := s.Recv(); err != nil {
			return err
		}
	}
	<-s.Context().Done()
	return nil
}

// closing notes that the server has closed a connection.
type closing struct {
	net.Conn
	closed *atomic.Bool
}

func (c closing) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		c.closed.Store(true)
	}
	return n, err
}

// limitedRig is a server with Limits, and one connection to it.
type limitedRig struct {
	Limits
	conn   *grpc.ClientConn
	closed atomic.Bool
}

// withLimitedRig runs a test in fake time. Calls with the metadata "node" are those of a node.
func withLimitedRig(t *testing.T, test func(*testing.T, *limitedRig)) {
	synctest.Test(t, func(t *testing.T) {
		g, l := new(limitedRig), simnet.Listen(t)
		g.Connections = connlimit.New(10)
		g.Inbound = inbound.New("bytes", 32*longResponse)
		g.Unsent = unsent.New("bytes", 32*longResponse, time.Second)
		meter := grpc.InTapHandle(func(ctx context.Context, info *tap.Info) (context.Context, error) {
			if info.Header["node"] != nil {
				return ctx, nil
			}
			return Meter(ctx, info), nil
		})
		s := grpc.NewServer(append(g.ServerOptions(insecure.NewCredentials()), meter)...)
		locuspb.RegisterLocusServer(s, talkative{})
		go func() { _ = s.Serve(l) }()
		defer s.Stop()

		dial := grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			c, err := simnet.Dial(t)(ctx, address)
			return closing{c, &g.closed}, err
		})
		options := append(DialOptions(insecure.NewCredentials()), dial, grpc.WithStaticStreamWindowSize(64<<10))
		var err error
		g.conn, err = grpc.NewClient("passthrough:///"+l.Addr().String(), options...)
		require.NoError(t, err)
		defer g.conn.Close()
		test(t, g)
	})
}

// held starts calls whose responses nobody reads, and returns how many responses the server holds a minute later.
func (g *limitedRig) held(ctx context.Context, t *testing.T, method string, calls int) int64 {
	for range calls {
		stream, err := g.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
		require.NoError(t, err)
		require.NoError(t, stream.SendMsg(&locuspb.RunRequest{}))
	}
	time.Sleep(time.Minute)
	return g.Unsent.Usage()[0].Used / longResponse
}

// A client that answers pings, but reads no responses, made a node keep those of 8,192 calls on each connection.
func TestU36MessagesCountUntilGRPCFreesThem(t *testing.T) {
	for _, method := range []string{
		locuspb.Locus_FetchModule_FullMethodName, locuspb.Locus_Run_FullMethodName,
		locuspb.Locus_QueryRows_FullMethodName,
	} {
		t.Run(method, func(t *testing.T) {
			withLimitedRig(t, func(t *testing.T, g *limitedRig) {
				module, err := locuspb.NewLocusClient(g.conn).FetchModule(t.Context(), &locuspb.FetchModuleRequest{})
				require.NoError(t, err)
				require.Len(t, module.Module, longResponse)
				require.Zero(t, g.held(t.Context(), t, method, 0), "a response that was read")

				ctx, cancel := context.WithCancel(t.Context())
				require.GreaterOrEqual(t, g.held(ctx, t, method, 4), int64(4))
				node := metadata.AppendToOutgoingContext(ctx, "node", "")
				require.Equal(t, g.held(ctx, t, method, 0), g.held(node, t, method, 14), "nodes are not counted")
				cancel()
				require.Zero(t, g.held(t.Context(), t, method, 0), "the responses of canceled calls")
				require.False(t, g.closed.Load())

				require.Zero(t, g.held(t.Context(), t, method, 14), "the responses of a closed connection")
				require.True(t, g.closed.Load())
			})
		})
	}
}

// A slow loop over the rows of a pipeline was disconnected.
func TestU36RunningPipelinesAreNotCounted(t *testing.T) {
	withLimitedRig(t, func(t *testing.T, g *limitedRig) {
		endless := metadata.AppendToOutgoingContext(t.Context(), "endless", "")
		require.Zero(t, g.held(endless, t, locuspb.Locus_QueryRows_FullMethodName, 20))
		require.False(t, g.closed.Load())
	})
}

// A message that gRPC had dropped stayed the oldest of the budget, so its healthy connection was closed first.
func TestU36DroppedMessagesAreNotCounted(t *testing.T) {
	conn := &addressedConn{life: t.Context()}
	conn.limited = &limitedConn{addressedConn: conn}
	ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: connAddr{conn: conn}})
	budget := unsent.New("bytes", 32*longResponse, time.Hour)
	long := &locuspb.RunResponse{Result: make([]byte, longResponse)}
	data, err := countingCodec{api.ServerCodec()}.Marshal(counted{ctx: ctx, budget: budget, message: long})
	require.NoError(t, err)
	require.EqualValues(t, budget.Usage()[0].Used, data.Len())
	require.Eventually(t, func() bool {
		runtime.GC()
		return budget.Usage()[0].Used == 0
	}, 20*time.Second, time.Millisecond)
}

// gRPC buffered a window for each call that the server did not read, and decoded headers of 16 MiB.
func TestU36RequestsCountUntilTheyAreHandled(t *testing.T) {
	withLimitedRig(t, func(t *testing.T, g *limitedRig) {
		locus := locuspb.NewLocusClient(g.conn)
		key := &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: make([]byte, longResponse)}}
		send := func(ctx context.Context, streams, messages int) int64 {
			for range streams {
				stream, err := locus.Batch(ctx)
				for i := 0; err == nil && i < messages; i++ {
					err = stream.Send(&locuspb.BatchRequest{Requests: []*locuspb.Request{{Op: key}}})
				}
				if g.closed.Load() {
					break
				}
			}
			time.Sleep(time.Minute)
			return g.Inbound.Usage()[0].Used / longResponse
		}

		ctx, cancel := context.WithCancel(t.Context())
		require.Zero(t, send(metadata.AppendToOutgoingContext(ctx, "endless", ""), 1, 50), "messages that were read")
		require.EqualValues(t, 6, send(ctx, 2, 3))
		cancel()
		time.Sleep(time.Second)
		require.Zero(t, g.Inbound.Usage()[0].Used)

		long := metadata.AppendToOutgoingContext(t.Context(), "long", strings.Repeat("x", maxHeaders))
		_, err := locus.FetchModule(long, &locuspb.FetchModuleRequest{})
		require.ErrorContains(t, err, "header list size")
		require.False(t, g.closed.Load())

		require.LessOrEqual(t, send(t.Context(), 20, 3), int64(3))
		require.True(t, g.closed.Load())
	})
}
