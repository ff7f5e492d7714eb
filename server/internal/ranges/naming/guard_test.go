package naming

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/clustermap"
)

// A view that begins during a rename, or just after it, would otherwise get a timestamp at which it cannot read the keyspace.
func TestATimestampOfAllKeyspacesIsAboveTheirNames(t *testing.T) {
	now := time.Now()
	g := Guard{Map: &clustermap.Map{}, Clock: hlc.NewClock(func() time.Time { return now }, 0)}
	name := func(at uint64) {
		g.Map.Apply(&locuspb.HeartbeatResponse{Keyspaces: []*locuspb.Keyspace{{Id: 1}, {Id: 2, NamedAt: at}}})
	}
	name(placement.NamePending)
	require.ErrorAs(t, g.CheckAll(), new(*api.RetryError))

	named := hlc.FromTime(now.Add(100 * time.Millisecond))
	name(uint64(named))
	require.NoError(t, g.CheckAll())
	require.Greater(t, g.Clock.Now(), named)
}
