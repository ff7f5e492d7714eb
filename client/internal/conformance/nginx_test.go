//go:build integration

package conformance

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestThroughNginx runs the cases with one URL, that of the shipped configuration, whose upstream servers are the proxies.
// After a broken connection, nginx leaves out a server for 10 s, so the cases with many faults mostly wait.
func TestThroughNginx(t *testing.T) {
	testflag.Program(t, "nginx")
	setups := setupsOf(t)
	// One client for each transport is enough, because nginx sees the same requests from the others.
	delete(setups, "typescript")
	delete(setups, "python-async")
	for name, s := range setups {
		s.front = startNginx
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The site asks for no client certificate.
			cases := slices.DeleteFunc(readCases(t), func(c testCase) bool { return c.MutualTLS })
			s.run(t, startNodes(t), cases)
		})
	}
}

// nginxConf runs one process with the server of locus.conf, and keeps all files in its own directory.
const nginxConf = `daemon off; master_process off; pid nginx.pid; events {}
http {
	access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	%s
}`

// startNginx changes only the addresses and the paths of files in locus.conf. It returns the URL of the site.
func startNginx(t *testing.T, n *nodes, upstreams []string) string {
	shipped, err := os.ReadFile("../../../deploy/nginx/locus.conf")
	require.NoError(t, err)
	address := testflag.ReservePort(t)
	changes := []string{
		"listen 443", "listen " + address,
		"/etc/nginx/locus/site", n.certs + "/node-127.0.0.1",
		"/etc/nginx/locus/ca", n.certs + "/ca",
	}
	for i, url := range upstreams {
		changes = append(changes, fmt.Sprintf("n%d.example.com:27400", i+1), strings.TrimPrefix(url, "https://"))
	}
	for change := range slices.Chunk(changes, 2) {
		require.Contains(t, string(shipped), change[0])
	}
	dir := t.TempDir()
	conf := fmt.Appendf(nil, nginxConf, strings.NewReplacer(changes...).Replace(string(shipped)))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), conf, 0o600))

	process := exec.CommandContext(t.Context(), "nginx", "-e", "stderr", "-p", dir, "-c", "nginx.conf")
	process.Stderr = t.Output()
	require.NoError(t, process.Start())
	t.Cleanup(func() { _ = process.Wait() }) // the end of the test kills it
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	}, patience, 20*time.Millisecond)
	return "https://" + address
}
