//go:build integration

package conformance

import (
	"cmp"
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
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/appguest"
	"github.com/locuskv/locus/internal/testutil/goguest"
	"github.com/locuskv/locus/tuple"
)

// nodes is a cluster of three processes with permissions.
type nodes struct {
	*cluster.Cluster
	certs         string // the directory of "locus cert"
	admin, reader string // tokens
	db            *client.DB
}

// The app spread has a range for each of the tenants. That of the first is also the home of view_all.
const spreadApp = `{"tables": [{"name": "rows", "key": ["tenant:string", "run:string", "id:integer"], "partition": "tenant"}],
	"functions": [{"name": "insert", "partition": "tenant"}, {"name": "view", "partition": "tenant"}, {"name": "view_all"}]}`

var tenants = []string{"a", "b", "c"}

func startNodes(t *testing.T) *nodes {
	n := &nodes{Cluster: clustertest.New(t, cluster.Options{Binary: os.Getenv("LOCUS_BINARY")}, false), certs: t.TempDir()}
	for _, args := range []string{"create-ca", "create-node 127.0.0.1", "create-client root"} {
		_, err := n.Command(t.Context(), append(strings.Fields("cert "+args), "--dir", n.certs)...)
		require.NoError(t, err)
	}
	n.SetArgs(append(n.tlsFlags("node-127.0.0.1"), "--insecure=false")...)
	require.NoError(t, n.Start(t.Context(), 3))
	n.awaitReplicas(t)
	shop := filepath.Join(t.TempDir(), "shop.wasm")
	require.NoError(t, os.WriteFile(shop, appguest.Module(`{"tables": [{"name": "orders", "key": ["tenant:string"], "partition": "tenant"}],
		"functions": [{"name": "insert", "partition": "tenant"}, {"name": "view", "partition": "tenant"}, {"name": "refuse"}]}`,
		`insert=[{"op": "table.insert", "table": ":orders", "record": $}]`, "refuse=!7sold out"), 0o600))
	spread := filepath.Join(t.TempDir(), "spread.wasm")
	require.NoError(t, os.WriteFile(spread, appguest.Module(spreadApp,
		`insert=[{"op": "table.insert", "table": ":rows", "record": $}]`), 0o600))
	for _, command := range []string{
		"user create reader", "grant read -k * --to reader", "keyspace create mirror",
		"fn register fieldsum ../../../examples/guests/c/fieldsum.wasm", "fn register mirror ../../../udf/wasm/testdata/tickets_c.wasm",
		"fn register " + goguest.File(t, "client/internal/conformance/testdata/balance"), "deploy --app shop " + shop,
		"deploy --app spread " + spread,
	} {
		n.locus(t, command)
	}
	n.admin, n.reader = n.locus(t, "token create --user root"), n.locus(t, "token create --user reader")

	var err error
	files := client.TLSFiles{CA: n.certs + "/ca.pem", Cert: n.certs + "/client-root.pem", Key: n.certs + "/client-root.key"}
	n.db, err = client.Open(t.Context(), client.Options{Addrs: n.Addrs(), TLSFiles: files, Timeout: patience})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.db.Close()) })
	for _, tenant := range tenants[1:] {
		_, err := n.db.Keyspace("spread").Split(t.Context(), tuple.MustPack(tenant))
		require.NoError(t, err)
	}
	return n
}

// moveLease moves the lease of a tenant of the app spread to a store, or to any other store if that is 0.
func (n *nodes) moveLease(ctx context.Context, tenant string, store int) error {
	ranges, err := n.db.Keyspace("spread").Ranges(ctx)
	if err != nil {
		return err
	}
	if len(ranges) != len(tenants) {
		return fmt.Errorf("the app has %d ranges, want %d", len(ranges), len(tenants))
	}
	r := ranges[slices.Index(tenants, tenant)]
	next := r.Leaseholder%client.StoreID(len(n.Nodes())) + 1
	return n.db.TransferRange(ctx, r.ID, cmp.Or(client.StoreID(store), next))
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
