package server

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/internal/topology"
)

// TestPageOfManyRanges: the state of a cluster with 10,000 ranges is soon there and small. The ranges are in the node's
// map alone; all else is as in a real cluster.
func TestPageOfManyRanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t, testOptions(t, t.TempDir()))
		eventually(t, "the node knows its cluster", func() bool { return n.unready() == "" && len(n.cmap.Nodes()) == 1 })
		n.cmap.Learn(manyRoutes())

		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.HTTPAddr()+"/cluster.json", nil)
		require.NoError(t, err)
		r.Header.Set("Accept-Encoding", "gzip")
		begun := time.Now()
		resp, err := simnet.HTTPClient(t).Do(r)
		require.NoError(t, err)
		defer resp.Body.Close()
		packed, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		t.Logf("%d bytes after %s", len(packed), time.Since(begun))
		require.Equal(t, http.StatusOK, resp.StatusCode, string(packed))
		require.Less(t, len(packed), 200_000)

		body, err := gzip.NewReader(bytes.NewReader(packed))
		require.NoError(t, err)
		var got struct {
			Ranges    int
			Keyspaces []struct {
				Name  string
				Start []string
			}
		}
		require.NoError(t, json.NewDecoder(body).Decode(&got))
		require.Equal(t, 10_002, got.Ranges, "with those of the system and of the rest of the key space")
		require.Equal(t, "default", got.Keyspaces[1].Name)
		require.Len(t, got.Keyspaces[1].Start, 10_000)
		require.Equal(t, "customer/00007919/orders", got.Keyspaces[1].Start[1])
	})
}

// manyRoutes divides the default keyspace among 10,000 ranges.
func manyRoutes() []api.Route {
	const ranges = 10_000
	var routes []api.Route
	bound := func(i int) []byte { return defaultLayout.Encode(fmt.Appendf(nil, "customer/%08d/orders", i*7919)) }
	all := defaultLayout.All()
	for i := range ranges {
		span := keys.Span{Start: bound(i), End: bound(i + 1)}
		id := ids.RangeID(100 + i)
		if i == 0 {
			id, span.Start = 2, all.Start // the keyspace's first range, after many splits
		}
		if i == ranges-1 {
			span.End = all.End
		}
		d := &topology.Descriptor{
			ID: id, Span: span, Epoch: topology.Epoch{Conf: 9, Bounds: 9},
			Replicas: []topology.Replica{{Store: 1, ID: 1, Role: topology.Voter}},
		}
		routes = append(routes, api.Route{Descriptor: d, Leaseholder: 1, Term: 9, Bytes: uint64(50_000_000 + i*977), Records: uint64(400_000 + i*13)})
	}
	return routes
}
