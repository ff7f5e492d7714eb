package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
)

// The placement driver hears both ends of a cut link, so only the nodes can tell that some ranges have lost a replica.
func TestStatusReportsACutLink(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		env := map[string]string{"LOCUS_ADDR": strings.Join(c.Addrs(), ",")}
		locus(t, env, "keyspace", "create", "k", "--split-into", "6", "--partition", "hash")
		require.Contains(t, locus(t, env, "status", "--survive", "1").out, "state      healthy")
		link := c.Link(c.Nodes[1], c.Nodes[2])
		link.Cut()
		time.Sleep(40 * time.Second)
		out := locus(t, env, "status").out
		require.Regexp(t, `not healthy: .*s\d cannot reach s\d`, out)
		require.Contains(t, out, "survives   no failure")
		link.Heal()
		require.Contains(t, locus(t, env, "status", "--survive", "1").out, "state      healthy")
	})
}

// The user's rate limit lets the first requests of the command pass, and not the list of jobs.
func TestStatusReportsACheckThatFailed(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		s := secured{Cluster: locustest.New(t, locustest.Permissions())}
		s.root = s.withCertificate(t, locustest.Admin)
		succeeds(t, s.root, "user create slow")
		succeeds(t, s.root, "user limit slow --requests 2")
		env := s.withCertificate(t, "slow")
		require.Contains(t, succeeds(t, env, "status --timeout 300ms").out, "not healthy: the list of jobs could not be read")
		require.Contains(t, succeeds(t, env, "status").out, "state      healthy")
	})
}
