package cluster

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestSetArgs: new arguments take effect at the next start of every node, also of nodes that were added before.
func TestSetArgs(t *testing.T) {
	c, err := Make(Options{Binary: "/nonexistent", Args: []string{"--reads", "index"}, In: t.TempDir()})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Remove()) }()
	n, err := c.Add()
	require.NoError(t, err)
	require.Equal(t, []string{"--reads", "index"}, n.Args()[len(n.Args())-2:])
	c.SetArgs("--log-level", "info")
	require.NotContains(t, n.Args(), "--reads")
	require.Equal(t, []string{"--log-level", "info"}, n.Args()[len(n.Args())-2:])
	require.Contains(t, n.Args(), n.Dir(), "what it needs stays")
}

// TestEnvironment: nodes and commands of a temporary cluster don't take the credentials and the address of the user's own.
func TestEnvironment(t *testing.T) {
	t.Setenv("LOCUS_TLS_CA", "/of/another/cluster.pem")
	t.Setenv("LOCUS_ADDR", "192.0.2.1:7400")
	t.Setenv("LOCUS_TOKEN_FILE", "/of/another/cluster.token")
	t.Setenv("LOCUS_TEST_LOG", "kept")
	require.Contains(t, Environment(), "LOCUS_TEST_LOG=kept")
	for _, v := range Environment() {
		require.NotRegexp(t, "^LOCUS_(TLS|ADDR|TOKEN)", v)
	}
}

func TestFailedLaunchReportsWhyAndLeavesNothing(t *testing.T) {
	parent := t.TempDir()
	for binary, want := range map[string]string{
		"/nonexistent": "starting node1",
		"false":        "node1 did not start",
	} {
		_, err := Launch(t.Context(), Options{Binary: binary, In: parent}, 3, time.Minute)
		require.ErrorContains(t, err, want)
		left, err := os.ReadDir(parent)
		require.NoError(t, err)
		require.Empty(t, left)
	}
}

func TestMetricsAreParsed(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("# HELP a b\na 1\nb{x=\"y\"} 2\nc 3.5e3\n\nd\n"))
	}))
	defer s.Close()
	m, err := ReadMetrics(t.Context(), s.Listener.Addr().String())
	require.NoError(t, err)
	require.Equal(t, map[string]float64{"a": 1, "c": 3500}, m)
}

func TestClocksDiffer(t *testing.T) {
	c, err := Make(Options{In: t.TempDir(), ClockOffset: 200 * time.Millisecond})
	require.NoError(t, err)
	for _, want := range []string{"200ms", "0s", "-200ms", "200ms"} {
		n, err := c.Add()
		require.NoError(t, err)
		require.Contains(t, n.Args(), "--clock-offset="+want)
	}
}
