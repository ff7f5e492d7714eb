package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
)

// secured is a cluster with permissions.
type secured struct {
	*locustest.Cluster
	root map[string]string // the environment of its administrator
}

// succeeds runs a command line whose words have no spaces.
func succeeds(t *testing.T, env map[string]string, line string) answer {
	t.Helper()
	a := locus(t, env, strings.Fields(line)...)
	require.Zero(t, a.code, "%s: %s", line, a.err)
	return a
}

func (s secured) withCertificate(t *testing.T, user string) map[string]string {
	files, err := s.Certificate(user, 24*365*time.Hour)
	require.NoError(t, err)
	return map[string]string{"LOCUS_ADDR": s.Addrs()[0], "LOCUS_TLS_CA": files.CA, "LOCUS_TLS_CERT": files.Cert, "LOCUS_TLS_KEY": files.Key}
}

func (s secured) withToken(token string) map[string]string {
	return map[string]string{"LOCUS_ADDR": s.Addrs()[0], "LOCUS_TLS_CA": s.CA(), "LOCUS_TOKEN": token}
}

// TestGrantAndRevoke: a user may do only what has been granted. TestPermissions covers all commands and kinds of grants.
func TestGrantAndRevoke(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		s := secured{Cluster: locustest.New(t, locustest.Permissions())}
		s.root = s.withCertificate(t, locustest.Admin)
		succeeds(t, s.root, "put a 1")
		succeeds(t, s.root, "user create ann")
		ann := s.withToken(strings.TrimSpace(succeeds(t, s.root, "token create --user ann").out))
		locus(t, ann, "get", "a").fails(t, "grant read")

		succeeds(t, s.root, "grant read -k default --to ann")
		locus(t, ann, "get", "a").is(t, "1\n")
		locus(t, ann, "put", "a", "2").fails(t, "grant write")

		succeeds(t, s.root, "revoke read -k default --from ann")
		locus(t, ann, "get", "a").fails(t, "grant read")
	})
}
