//go:build integration

package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

// commands returns the lines of a section of the README that begin with a pattern.
func commands(t *testing.T, heading, pattern string) string {
	_, text, _ := strings.Cut(read(t, "README.md"), "\n## "+heading+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	return strings.Join(find(t, `(?m)^((?:`+pattern+`).*)`, text), "\n") + "\n"
}

// TestSystemdRecipe follows the README with the command of the unit, for a cluster of one node. Its administrator then
// follows the sections on backups and metrics.
func TestSystemdRecipe(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	here := strings.NewReplacer(
		",n2.example.com:7400,n3.example.com:7400", "", "n1.example.com", "127.0.0.1",
		"/usr/local/bin/", "", "/etc/locus/", "certs/", "/var/lib/locus", "data", "/var/log/locus/", "",
		"=ca.pem", "=certs/ca.pem", "=client-", "=certs/client-", "KEY=...", "KEY="+gossipKey,
		"--http-listen 0.0.0.0:27400", "", // as prometheus.yml expects
	)
	m.run(t, here.Replace(commands(t, "systemd", "locus cert")))
	base := m.env
	m.env = slices.Concat(base, find(t, `(.+)`, here.Replace(commands(t, "systemd", "LOCUS_"))))
	m.serve(t, here.Replace(find(t, `ExecStart=(.*)`, read(t, "systemd/locus.service"))[0])+smallNode)
	m.env = base

	asRoot := patiently + here.Replace(commands(t, "systemd", "export"))
	m.run(t, asRoot+commands(t, "systemd", "locus init|locus status"))
	require.Equal(t, "permissions are enabled", m.run(t, asRoot+"locus auth status"))

	m.run(t, asRoot+commands(t, "Continuous backup", "locus"))
	m.run(t, asRoot+"locus backup create --init backups --tls-cert certs/client-backup.pem --tls-key certs/client-backup.key")

	m.run(t, asRoot+commands(t, "Metrics", `locus|\(umask`))
	requireScraped(t, m, read(t, "prometheus/prometheus.yml"), "1")
}

// TestKubernetesRecipe follows the README with the arguments of the manifest, for a cluster of one pod.
func TestKubernetesRecipe(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.run(t, commands(t, "Kubernetes", "locus cert"))
	const node = "certs/node-_.locus.default.svc"
	m.env = append(m.env, "LOCUS_GOSSIP_KEY="+gossipKey,
		"LOCUS_TLS_CA=certs/ca.pem", "LOCUS_TLS_CERT="+node+".pem", "LOCUS_TLS_KEY="+node+".key")

	args := strings.Join(find(t, `(?m)^ +- (--\S+)`, read(t, "kubernetes/locus.yaml")), " ")
	args = regexp.MustCompile(`(\$\(POD\)|locus-\d)\.locus\.\$\(NAMESPACE\)\.svc|\$\(POD_IP\)`).ReplaceAllString(args, "127.0.0.1")
	m.serve(t, "locus start "+strings.NewReplacer("=/data", "=data", "$(REGION)", "", "$(ZONE)", "").Replace(args)+smallNode)
	m.run(t, patiently+strings.ReplaceAll(commands(t, "Kubernetes", "kubectl exec"), "kubectl exec locus-0 -- ", ""))

	m.env = append(m.env, "LOCUS_TLS_CERT=certs/client-web.pem", "LOCUS_TLS_KEY=certs/client-web.key")
	require.Equal(t, "hello", m.run(t, patiently+"locus put greeting hello; locus get greeting"))
	require.Equal(t, "7", m.run(t, patiently+"locus keyspace create other || echo $?"), "web is no administrator")
}

func TestPrometheusScrapesCompose(t *testing.T) {
	t.Parallel()
	requireScraped(t, composeCluster(t), strings.ReplaceAll(read(t, "docker/prometheus.yml"), " /", " "), "3")
}

// requireScraped runs Prometheus with a configuration until it has the metrics of some nodes that enforce permissions.
func requireScraped(t *testing.T, m *machine, config, nodes string) {
	testflag.Program(t, "prometheus")
	testflag.Program(t, "curl")
	config = strings.NewReplacer("15s", "1s", "alerts.yml", "none*").Replace(config) // TestAlerts checks the rules
	require.NoError(t, os.WriteFile(filepath.Join(m.dir, "prometheus.yml"), []byte(config), 0o600))
	m.serve(t, "prometheus --config.file prometheus.yml --storage.tsdb.path tsdb --web.listen-address 127.0.0.1:9090 --log.level warn")

	const query = "curl -s --noproxy '*' 'http://127.0.0.1:9090/api/v1/query?query=sum(locus_auth_enabled)' || true"
	for deadline := time.Now().Add(5 * time.Minute); !strings.Contains(m.run(t, query), `,"`+nodes+`"]`); {
		require.True(t, time.Now().Before(deadline), "Prometheus does not get the metrics")
		time.Sleep(500 * time.Millisecond)
	}
}
