//go:build integration

package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/httprecord"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/server/doors/doctest"
)

// timestamp matches what differs from run to run.
var timestamp = regexp.MustCompile(`\d{13}\.\d{5}`)

// TestDocumentation runs the examples of the reference page, and further requests in the same format.
func TestDocumentation(t *testing.T) {
	for _, page := range []string{"../../../docs/reference/http.md", "testdata/curl.txt"} {
		t.Run(filepath.Base(page), func(t *testing.T) { runPage(t, page) })
	}
}

// runPage runs the commands of a page as they stand there, in one shell, and compares the answers. curl's own
// configuration sends what is for port 27400 to the test's node, through a proxy that records it for the check against
// the OpenAPI description.
func runPage(t *testing.T, page string) {
	node := start(t)
	if out, err := exec.Command("curl", "--url-query", "a=b", "--version").CombinedOutput(); err != nil {
		testflag.Missing(t, fmt.Sprintf("curl 7.87 (%v: %s)", err, out))
	}
	script, want, err := doctest.Script(page)
	require.NoError(t, err)
	require.Greater(t, strings.Count(want, "$ "), 10)

	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.HTTPAddr()})
	proxy.Transport = httprecord.Transport(t, http.DefaultTransport)
	checked := httptest.NewServer(proxy)
	defer checked.Close()
	home := t.TempDir()
	config := fmt.Sprintf("connect-to = \"localhost:27400:%s\"\nsilent\nshow-error\n", checked.Listener.Addr())
	require.NoError(t, os.WriteFile(filepath.Join(home, ".curlrc"), []byte(config), 0o600))
	c := exec.CommandContext(t.Context(), "sh", "-c", script)
	c.Dir, c.Env = home, append(os.Environ(), "CURL_HOME="+home, "HOME="+home)
	out, err := c.CombinedOutput()
	require.NoError(t, err, "%s", out)
	same := func(text string) string { return timestamp.ReplaceAllString(text, "TIMESTAMP") }
	require.Equal(t, same(want), same(string(out)))
}
