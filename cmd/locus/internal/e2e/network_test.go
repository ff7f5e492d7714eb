//go:build integration

package e2e

import (
	"encoding/hex"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
)

// listeners returns the TCP and UDP addresses with a listening socket in a process's network namespace.
func listeners(t *testing.T, pid int) (out []netip.AddrPort) {
	t.Helper()
	// A listening TCP socket is in state 0A, a UDP socket without a peer in state 07.
	for file, state := range map[string]string{"tcp": "0A", "tcp6": "0A", "udp": "07", "udp6": "07"} {
		text, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "net", file))
		if os.IsNotExist(err) && strings.HasSuffix(file, "6") {
			continue // a kernel without IPv6
		}
		require.NoError(t, err)
		for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n")[1:] {
			fields := strings.Fields(line)
			if fields[3] != state {
				continue
			}
			host, port, _ := strings.Cut(fields[1], ":")
			raw, err := hex.DecodeString(host)
			require.NoError(t, err)
			for word := range slices.Chunk(raw, 4) { // each word is in the machine's byte order, which is little endian on all tested machines
				slices.Reverse(word)
			}
			ip, ok := netip.AddrFromSlice(raw)
			require.True(t, ok)
			p, err := strconv.ParseUint(port, 16, 16)
			require.NoError(t, err)
			out = append(out, netip.AddrPortFrom(ip, uint16(p)))
		}
	}
	return out
}

// TestInsecureListensOnLoopback: without TLS and a gossip key, no socket of a node is reachable from other machines,
// however its addresses are written. memberlist does not resolve a host name and would listen on all addresses.
func TestInsecureListensOnLoopback(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]string{
		"the default":      nil,
		"a name":           {"--listen", "localhost:7400"},
		"a free port":      {"--listen", "localhost:0"},
		"names everywhere": {"--listen", "localhost:7400", "--gossip-listen", "localhost:7500", "--http-listen", "localhost:7600", "--advertise", "localhost"},
		"IPv6":             {"--listen", "[::1]:7400"},
	} {
		t.Run(name, func(t *testing.T) {
			network := clustertest.NewNetwork(t)
			p := spawnIn(t, network, "", nil, append([]string{"start", "--insecure", "--output", "json", "--data", t.TempDir()}, args...)...)
			b := p.serves(t)
			open := listeners(t, p.Process.Pid)
			require.Len(t, open, 4, "gRPC, HTTP, and gossip twice")
			for _, a := range open {
				require.True(t, a.Addr().IsLoopback(), "%s is open to others: %v", a, open)
			}
			// The sockets are at the addresses that the node prints.
			for _, said := range []string{b.Address, b.Gossip, b.HTTP} {
				require.Contains(t, open, netip.MustParseAddrPort(strings.Replace(said, "localhost", "127.0.0.1", 1)))
			}
		})
	}
}
