package heartbeat

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/placement"
)

// TestNoticesAreLogged: what the driver tells operators is logged at the default level, and names stores as "locus
// status" does.
func TestNoticesAreLogged(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn}))
	stores := []*locuspb.NodeInfo{{StoreId: 1, Address: "a:1"}, {StoreId: 7}}
	for kind, want := range map[placement.NoticeKind]string{
		placement.StoresDead:       `considered dead.* stores="s1 \(a:1\), s7 \(address not known\) and 90 more"`,
		placement.StoresBack:       `responding again" stores="s1 \(a:1\)`,
		placement.LostMajority:     `lost the majority.* ranges=2 lost=5 of=9 stores="s1 \(a:1\)`,
		placement.RegainedMajority: `a majority of their replicas again" ranges=2 lost=5 of=9`,
	} {
		out.Reset()
		logNotice(log, placement.Notice{Kind: kind, Stores: stores, More: 90, Ranges: 2, Lost: 5, All: 9})
		require.Regexp(t, want, out.String())
		require.Equal(t, 1, bytes.Count(out.Bytes(), []byte("\n")))
	}
}
