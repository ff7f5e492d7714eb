//go:build integration

package deploy

import (
	"bytes"
	"crypto/tls"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/cluster"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

func TestMain(m *testing.M) { os.Exit(clustertest.Main(m)) }

// machine runs shell commands in a directory and a network namespace of its own, so they can use the recipes' ports.
type machine struct {
	*clustertest.Network
	dir string
	env []string
}

func newMachine(t *testing.T) *machine {
	path := "PATH=" + filepath.Dir(clustertest.Binary(t)) + ":" + os.Getenv("PATH")
	return &machine{clustertest.NewNetwork(t), t.TempDir(), append(cluster.Environment(), path)}
}

func (m *machine) start(t *testing.T, script string) (*exec.Cmd, *bytes.Buffer) {
	c, out := exec.CommandContext(t.Context(), "sh", "-ec", script), new(bytes.Buffer)
	c.Dir = m.dir
	c.Env = m.env
	c.Stdout = out
	c.Stderr = t.Output()
	require.NoError(t, m.Start(c))
	return c, out
}

func (m *machine) run(t *testing.T, script string) string {
	c, out := m.start(t, script)
	require.NoError(t, c.Wait(), script)
	return strings.TrimSpace(out.String())
}

func (m *machine) serve(t *testing.T, command string) {
	c, _ := m.start(t, "exec "+command)
	t.Cleanup(func() { _ = c.Wait() })
}

// find returns the first group of each match.
func find(t *testing.T, pattern, text string) (all []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, match[1])
	}
	require.NotEmpty(t, all, pattern)
	return all
}

// recipe returns a section of the README, and the URLs that it gives to clients.
func recipe(t *testing.T, heading string) (text string, urls []string) {
	text = find(t, `(?s)\n## `+heading+`\n(.*?)\n## `, read(t, "README.md"))[0]
	return text, strings.Split(find(t, `LOCUS_URL=([\w:/.,-]+)`, text)[0], ",")
}

const (
	// smallNode are the flags that make a node independent of the machine's free space.
	smallNode = " --min-free-bytes 1 --log-level error"
	gossipKey = "AAAAAAAAAAAAAAAAAAAAAA=="
)

// patiently gives the commands of a script the time that they need on a busy machine.
const patiently = `locus() { command locus "$@" --timeout 5m; }` + "\n"

// composeCluster runs the commands of compose.yaml without containers. Later commands have the client certificate of root.
func composeCluster(t *testing.T) *machine {
	m := newMachine(t)
	compose := strings.NewReplacer(" /data", " data", " /certs", " certs").Replace(read(t, "docker/compose.yaml"))
	m.run(t, "mkdir data certs\n"+find(t, `(?s)- \|\n(.*?)volumes:`, compose)[0]+"locus cert create-client root --dir data")
	m.env = append(m.env, "LOCUS_GOSSIP_KEY="+gossipKey)
	for _, variable := range find(t, `(LOCUS_TLS_\w+: .*)`, compose) {
		m.env = append(m.env, strings.Replace(variable, ": ", "=", 1))
	}
	for _, command := range find(t, `command: (start .*)`, compose) {
		m.serve(t, "locus "+command+smallNode+" --data "+t.TempDir())
	}
	text, _ := recipe(t, "Docker")
	m.run(t, patiently+strings.Join(find(t, `docker compose exec n1 (.*)`, text), "\n"))
	m.env = append(m.env, "LOCUS_TLS_CERT=data/client-root.pem", "LOCUS_TLS_KEY=data/client-root.key")
	return m
}

func TestClientsReachCompose(t *testing.T) {
	t.Parallel()
	if os.Getenv("LOCUS_CLIENTS") == "" {
		testflag.Missing(t, "the directory LOCUS_CLIENTS (see .ci/clients)")
	}
	require.Contains(t, read(t, "docker/compose.yaml"), `"127.0.0.1:27400-27402:27400-27402"`)
	m := composeCluster(t)
	_, urls := recipe(t, "Docker")
	m.run(t, "LOCUS_URL="+urls[0]+` "$LOCUS_CLIENTS/env/bin/python" "$LOCUS_CLIENTS/app/quickstart.py"`)
	m.run(t, "LOCUS_URL="+urls[1]+` node "$LOCUS_CLIENTS/app/quickstart.js"`)
}

// Unlike the Go client, the HTTP clients need the host of their URL in the certificate, and the HTTP port open there.
func TestURLsMatchCertificates(t *testing.T) {
	opened := map[string]string{
		"systemd":    find(t, `LOCUS_FLAGS=.* --http-listen 0.0.0.0:(\d+)`, read(t, "README.md"))[0],
		"Kubernetes": find(t, `name: locus-client\n(?:[^-].*\n)*.*name: http, port: (\d+)`, read(t, "kubernetes/locus.yaml"))[0],
	}
	for heading, port := range opened {
		text, urls := recipe(t, heading)
		address, err := url.Parse(urls[0])
		require.NoError(t, err)
		require.Equal(t, port, address.Port())
		m := newMachine(t)
		m.run(t, find(t, `(locus cert create-ca\n.*)`, text)[0])
		files := []byte(m.run(t, "cat certs/node-*"))
		certificate, err := tls.X509KeyPair(files, files)
		require.NoError(t, err)
		require.NoError(t, certificate.Leaf.VerifyHostname(address.Hostname()))
	}
}
