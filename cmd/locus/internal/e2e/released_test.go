//go:build integration

package e2e

import (
	"encoding/base64"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster/clustertest"
	clusterversion "github.com/locuskv/locus/internal/protocol/version"
)

// TestReleasedNodes: nodes of the released program and of this one form a cluster over TLS, if the released one begins it.
// A cluster that this one begins has a later version, and refuses it.
func TestReleasedNodes(t *testing.T) {
	t.Parallel()
	released, ca := clustertest.Released(t), clustertest.NewAuthority(t)
	certificate, client := ca.Node(t, "127.0.0.1"), environment(ca.Client(t, "alice"))
	start := func(binary, data, join string, more ...string) *process {
		args := []string{"start", "--output", "json", "--listen", "127.0.0.1:0", "--data", data,
			"--gossip-key", base64.StdEncoding.EncodeToString(make([]byte, 32))}
		if join != "" {
			args = append(args, "--join", join)
		}
		return spawnIn(t, nil, binary, certificate, append(args, more...)...)
	}
	dir, address := t.TempDir(), ""
	var addresses []string
	for i, program := range []string{released, "", released} {
		address = start(program, filepath.Join(dir, string(rune('a'+i))), address).serves(t).Address
		addresses = append(addresses, address)
	}
	for _, a := range addresses {
		client["LOCUS_ADDR"] = a
		require.Eventually(t, func() bool {
			got := locus(t, client, "status")
			return got.code == 0 && strings.Contains(got.out, "state      healthy\nnodes      3 live")
		}, 2*time.Minute, 20*time.Millisecond, "%s", a)
		locus(t, client, "put", "k", a).is(t, "")
		locus(t, client, "get", "k").is(t, a+"\n")
	}
	begun := start("", filepath.Join(dir, "new"), "").serves(t).Address
	refused := start(released, filepath.Join(dir, "late"), begun, "--tls-node-name", "node.locus.internal")
	require.NotZero(t, refused.ends(t))
	require.Contains(t, refused.err.String(), fmt.Sprint("does not support cluster version ", clusterversion.Supported))
}

// environment converts the environment of a process for command lines that run in this process.
func environment(list []string) map[string]string {
	out := make(map[string]string)
	for _, e := range list {
		name, value, _ := strings.Cut(e, "=")
		out[name] = value
	}
	return out
}
