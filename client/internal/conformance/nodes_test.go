//go:build integration

package conformance

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/internal/testutil/goguest"
)

// nodes is a cluster of three processes with permissions.
type nodes struct {
	*cluster.Cluster
	certs         string // the directory of "locus cert"
	admin, reader string // tokens
}

func startNodes(t *testing.T) *nodes {
	n := &nodes{Cluster: clustertest.New(t, cluster.Options{Binary: os.Getenv("LOCUS_BINARY")}, false), certs: t.TempDir()}
	for _, args := range []string{"create-ca", "create-node 127.0.0.1", "create-client root"} {
		_, err := n.Command(t.Context(), append(strings.Fields("cert "+args), "--dir", n.certs)...)
		require.NoError(t, err)
	}
	n.SetArgs(append(n.tlsFlags("node-127.0.0.1"), "--insecure=false", "--tls-node-name", "node.locus.internal")...)
	require.NoError(t, n.Start(t.Context(), 3))
	n.awaitReplicas(t)
	shop := filepath.Join(t.TempDir(), "shop.wasm")
	require.NoError(t, os.WriteFile(shop, appguest.Module(`{"tables": [{"name": "orders", "key": ["tenant:string"], "partition": "tenant"}],
		"functions": [{"name": "insert", "partition": "tenant"}, {"name": "view", "partition": "tenant"}, {"name": "refuse"}]}`,
		`insert=[{"op": "table.insert", "table": ":orders", "record": $}]`, "refuse=!7sold out"), 0o600))
	for _, command := range []string{
		"auth enable --admin root", "user create reader", "grant read -k * --to reader", "keyspace create mirror",
		"fn register fieldsum ../../../examples/guests/c/fieldsum.wasm", "fn register mirror ../../../udf/wasm/testdata/tickets_c.wasm",
		"fn register " + goguest.File(t, "client/internal/conformance/testdata/balance"), "deploy --app shop " + shop,
	} {
		n.locus(t, command)
	}
	n.admin, n.reader = n.locus(t, "token create --user root"), n.locus(t, "token create --user reader")
	return n
}

func (n *nodes) tlsFlags(name string) []string {
	path := filepath.Join(n.certs, name)
	return []string{"--tls-ca", filepath.Join(n.certs, "ca.pem"), "--tls-cert", path + ".pem", "--tls-key", path + ".key"}
}

func (n *nodes) locus(t *testing.T, command string) string {
	out, err := n.Command(t.Context(), append(strings.Fields(command+" --timeout "+patience.String()), n.tlsFlags("client-root")...)...)
	require.NoError(t, err)
	return strings.TrimSpace(string(out))
}

// awaitReplicas waits until the cluster can lose a node.
func (n *nodes) awaitReplicas(t *testing.T) { n.locus(t, "status --survive 1") }

// restart starts the nodes that were killed.
func (n *nodes) restart(t *testing.T) {
	require.NoError(t, cluster.StartAll(t.Context(), slices.DeleteFunc(slices.Clone(n.Nodes()), (*cluster.Node).Running)...))
	n.awaitReplicas(t)
}

// ask sends a request such as "GET /v1/locks" directly to a node. It returns the response as JSON, or else as a string.
func (n *nodes) ask(ctx context.Context, request, body string) (result any, _ error) {
	method, path, _ := strings.Cut(request, " ")
	node := n.Nodes()[slices.IndexFunc(n.Nodes(), (*cluster.Node).Running)]
	r, err := http.NewRequestWithContext(ctx, method, "http://"+node.Block().HTTP+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+n.admin)
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s: %s", request, text)
	}
	if decode(text, &result) != nil {
		result = string(text)
	}
	return result, err
}

func patiently(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}
