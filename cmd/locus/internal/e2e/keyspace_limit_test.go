//go:build integration

package e2e

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
)

// The node tells the placement driver who creates a keyspace, so that a team with a pattern can't create them without end.
func TestAKeyspaceCountsForItsCreator(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		s := secured{Cluster: locustest.New(t, locustest.Permissions())}
		s.root = s.withCertificate(t, locustest.Admin)
		succeeds(t, s.root, "user create shop")
		succeeds(t, s.root, "grant admin -k shop-* --to shop")
		succeeds(t, s.root, "keyspace create shop-root --partition hash --split-into 5")
		succeeds(t, s.withCertificate(t, "shop"), "keyspace create shop-own --partition hash --split-into 3")
		token := s.Token(t, locustest.Admin)
		resp, err := simnet.HTTPClient(t).Get("http://:" + token + "@" + s.Nodes[0].HTTPAddr() + "/metrics")
		require.NoError(t, err)
		defer resp.Body.Close()
		metrics, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Contains(t, string(metrics), `locus_limit_used{limit="initial ranges of keyspaces",object=""} 3`)
	})
}
