package server

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/udf"
)

// threeNodes starts a cluster, and waits until every range has three replicas.
func threeNodes(t *testing.T, change ...func(*Options)) (*testCluster, *client.DB) {
	t.Helper()
	if testing.Short() {
		t.Skip("three nodes")
	}
	c := startCluster(t, 3, change...)
	db := openClient(t, c.nodes())
	eventually(t, "three replicas of everything", func() bool {
		s, err := db.Status(context.Background())
		return err == nil && s.LiveNodes == 3 && s.UnderReplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3
	})
	return c, db
}

// openClient opens a client of some nodes, and closes it when the test ends.
func openClient(t *testing.T, nodes []*node) *client.DB {
	t.Helper()
	o := client.Options{Timeout: testTimeout}
	for _, n := range nodes {
		o.Addrs = append(o.Addrs, n.Addr())
	}
	db, err := client.Open(simnet.Context(t), o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// valuesOf returns all records of a keyspace.
func valuesOf(t *testing.T, ks *client.Keyspace) map[string]string {
	t.Helper()
	out := make(map[string]string)
	for item, err := range ks.Scan(t.Context(), ks.All()) {
		require.NoError(t, err)
		out[string(item.Key)] = string(item.Value)
	}
	return out
}

// request sends a request to a node's HTTP port and returns the status and the body of the answer.
func request(t testing.TB, n *node, method, path, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.HTTPAddr()+path, strings.NewReader(body))
	require.NoError(t, err)
	resp, err := simnet.HTTPClient(t).Do(r)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(text)
}

// copyAll emits each record with its value repeated 16 times. So a large part of a stream is still to come when its
// first output arrives, although the buffers on the way to the client hold some megabytes.
var copyAll = udf.Map("copy", func(_ context.Context, _ any, b udf.Batch, emit func(string) error) error {
	for key, value := range b.All() {
		if err := emit(string(key) + "=" + strings.Repeat(string(value), 16)); err != nil {
			return err
		}
	}
	return nil
})
