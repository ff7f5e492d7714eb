package placement

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/version"
)

// statusOf returns the status of stores in places such as "eu/a". The default keyspace has the rules of ks, and one range
// with the given voters, or an unreported one. The other ranges are on stores 1 to 3.
func statusOf(t *testing.T, places string, ks *locuspb.Keyspace, dead uint64, voters ...uint64) *locuspb.StatusResponse {
	l := &large{bench: started(t, newTable())}
	l.core.cat.version.at = version.Supported
	l.core.cat.putSpace(&locuspb.Keyspace{Id: 1, Name: "default", Regions: ks.GetRegions(), Strict: ks.GetStrict()})
	reports := []*locuspb.RangeReport{report(1, systemSpan, 1, 1, 5, 1, 2, 3), report(3, tailSpan, 1, 1, 5, 1, 2, 3)}
	if len(voters) > 0 {
		reports = append(reports, report(2, defaultSpan, 1, 1, 5, voters...))
	}
	for round := range uint64(2) {
		l.now += time.Hour
		for i, place := range strings.Fields(places) {
			req := &locuspb.HeartbeatRequest{Node: l.info(uint64(i + 1)), Clock: round + 1}
			req.Node.Draining = false
			req.Node.Region, req.Node.Zone, _ = strings.Cut(place, "/")
			if i == 0 {
				req.Leading = reports
			} else if round == 0 {
				l.core.cat.putStore(req.Node)
				l.core.cl.admit(l.now, req.Node)
			} else if req.Node.StoreId == dead {
				continue
			}
			_, err := l.Heartbeat(req)
			require.NoError(t, err)
		}
	}
	s := l.status()
	require.NoError(t, l.core.checkCensus(l.now))
	return s
}

func TestLossOfAZoneOrRegion(t *testing.T) {
	loss := func(name string, ranges, confined uint64, keyspaces ...string) *locuspb.DomainLoss {
		return &locuspb.DomainLoss{Name: name, Ranges: ranges, Confined: confined, Keyspaces: keyspaces}
	}
	survived, inEU := &locuspb.DomainLoss{}, &locuspb.Keyspace{Regions: []string{"eu"}}
	for name, c := range map[string]struct {
		status       *locuspb.StatusResponse
		zone, region *locuspb.DomainLoss
	}{
		"no labels":              {statusOf(t, "/ / /", nil, 0, 1, 2, 3), nil, nil},
		"only zones":             {statusOf(t, "/a /b /c", nil, 0, 1, 2, 3), survived, nil},
		"zones of one name":      {statusOf(t, "eu/a us/a ap/a", nil, 0, 1, 2, 3), survived, survived},
		"a missing zone":         {statusOf(t, "eu/a us/a ap/", nil, 0, 1, 2, 3), nil, survived},
		"a missing region":       {statusOf(t, "eu/a us/b ap/c /a", nil, 0, 1, 2, 4), loss("zone a", 1, 0, "default"), nil},
		"an unreported range":    {statusOf(t, "eu/a us/a ap/a", nil, 0), nil, nil},
		"a majority in a region": {statusOf(t, "eu/a us/a ap/a us/b", nil, 0, 1, 2, 4), survived, loss("region us", 1, 0, "default")},
		"confined by rules":      {statusOf(t, "eu/a us/a ap/a eu/b eu/c", inEU, 0, 1, 4, 5), survived, loss("region eu", 1, 1, "default")},
		"two regions":            {statusOf(t, "eu/a us/a us/b", nil, 0, 1, 2, 3), survived, loss("region us", 3, 3, "(system)", "default")},
		"a dead node":            {statusOf(t, "eu/ us/ ap/ ap/", nil, 4, 1, 2, 4), nil, loss("region eu", 1, 0, "default")},
	} {
		got := c.status.FaultTolerance
		require.True(t, proto.Equal(c.zone, got.Zone) && proto.Equal(c.region, got.Region), "%s: %v", name, got)
	}
}

func TestStatusOfStrictKeyspaces(t *testing.T) {
	const places = "eu/a us/a ap/a eu/b eu/c"
	strict := &locuspb.Keyspace{Regions: []string{"eu"}, Strict: true}
	require.Empty(t, statusOf(t, places, strict, 0, 1, 4, 5).Strict)
	require.Empty(t, statusOf(t, places+" eu/c", strict, 5, 1, 4, 5).Strict, "another node can take the replica")
	require.Equal(t, []*locuspb.StrictKeyspace{{Name: "default", Where: "region eu", Underreplicated: 1}}, statusOf(t, places, strict, 5, 1, 4, 5).Strict)
	require.Equal(t, []*locuspb.StrictKeyspace{{Name: "default", Where: "region eu", Outside: 1}}, statusOf(t, places, strict, 0, 1, 2, 5).Strict)
}

func TestStatusSamplesWhatWaits(t *testing.T) {
	l := newLarge(t, 40*largeBatch, largeBatch)
	l.run(2)
	require.Nil(t, l.status().Movement)
	l.silent = 3
	l.run(45)
	m := l.status().Movement
	require.True(t, m.Sampled)
	require.GreaterOrEqual(t, m.Waiting, uint64(largeBatch))
	require.Len(t, m.Steps, stepsPerReason)
	require.Contains(t, m.Steps[0].Waits, "add a node")
}

func BenchmarkStatus(b *testing.B) {
	l := newLarge(b, 10_000, defaultBatch)
	l.silent = 3
	l.run(45)
	b.ReportAllocs()
	for b.Loop() {
		l.status()
	}
}
