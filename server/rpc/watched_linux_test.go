package rpc

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/internal/testutil/simnet"
)

// A stream's gRPC connection is idle after the move, so only the side connection can notice that a link is cut.
func TestSideConnectionsLimitUnacknowledgedData(t *testing.T) {
	pool := NewDetouringPool(DetourOptions{Dial: simnet.Dial(t), Credentials: insecure.NewCredentials()})
	defer pool.Close()
	address := simnet.Listen(t).Addr().String()
	for _, class := range []Class{Raft, Control} {
		conn, err := pool.Frames(address, class).Dial(t.Context(), address)
		require.NoError(t, err)
		defer conn.Close()
		raw, err := conn.(*net.TCPConn).SyscallConn()
		require.NoError(t, err)
		require.NoError(t, raw.Control(func(fd uintptr) {
			ms, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
			require.NoError(t, err)
			require.EqualValues(t, pingTimeout.Milliseconds(), ms)
		}))
	}
}
