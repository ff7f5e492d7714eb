//go:build integration

package deploy

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/testutil/testflag"
)

// TestKubernetes: the API server of Kubernetes accepts the manifests, in a namespace with the strictest rules for pods, and
// warns of nothing. It runs on loopback with an etcd of its own, and makes nothing of what it accepts.
func TestKubernetes(t *testing.T) {
	for _, name := range []string{"kubectl", "kube-apiserver", "etcd", "openssl"} {
		testflag.Program(t, name)
	}
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	etcd := testflag.ReservePort(t)
	peer := testflag.ReservePort(t)
	api := testflag.ReservePort(t)
	serve(t, file("etcd.log"), "etcd", "--data-dir", file("etcd"), "--listen-client-urls", "http://"+etcd, "--advertise-client-urls", "http://"+etcd,
		"--listen-peer-urls", "http://"+peer, "--initial-advertise-peer-urls", "http://"+peer, "--initial-cluster", "default=http://"+peer)

	run(t, nil, "openssl", "genrsa", "-out", file("key"), "2048")
	require.NoError(t, os.WriteFile(file("tokens"), []byte(`secret,admin,1,"system:masters"`), 0o600))
	_, port, err := net.SplitHostPort(api)
	require.NoError(t, err)
	serve(t, file("api.log"), "kube-apiserver", "--etcd-servers", "http://"+etcd, "--bind-address", "127.0.0.1", "--advertise-address", "127.0.0.1",
		"--secure-port", port, "--cert-dir", file("certs"), "--token-auth-file", file("tokens"), "--authorization-mode", "AlwaysAllow",
		"--service-account-issuer", "https://kubernetes.default.svc", "--service-account-key-file", file("key"),
		"--service-account-signing-key-file", file("key"), "--service-cluster-ip-range", "10.0.0.0/24", "--disable-admission-plugins", "ServiceAccount")

	kubectl := func(args ...string) []string {
		return append([]string{"--kubeconfig", os.DevNull, "--server", "https://" + api, "--insecure-skip-tls-verify", "--token", "secret"}, args...)
	}
	require.Eventually(t, func() bool {
		return exec.CommandContext(t.Context(), "kubectl", kubectl("get", "--raw", "/readyz")...).Run() == nil
	}, 2*time.Minute, 200*time.Millisecond, "the API server does not start")
	run(t, nil, "kubectl", kubectl("create", "namespace", "locus")...)
	run(t, nil, "kubectl", kubectl("label", "namespace", "locus", "pod-security.kubernetes.io/enforce=restricted", "pod-security.kubernetes.io/warn=restricted")...)
	out := run(t, nil, "kubectl", kubectl("apply", "--namespace", "locus", "--dry-run=server", "--validate=strict", "--recursive", "--filename", "kubernetes")...)
	require.Equal(t, "deployment.apps/locus-backup created (server dry run)\n"+
		"service/locus created (server dry run)\nservice/locus-client created (server dry run)\n"+
		"poddisruptionbudget.policy/locus created (server dry run)\n"+
		"statefulset.apps/locus created (server dry run)\n", out)
}

// serve runs a program until the test ends. If the test fails, it shows the end of what the program printed.
func serve(t *testing.T, log, name string, args ...string) {
	t.Helper()
	out, err := os.Create(log)
	require.NoError(t, err)
	c := exec.Command(name, args...)
	c.Stdout, c.Stderr = out, out
	require.NoError(t, c.Start())
	t.Cleanup(func() {
		_ = c.Process.Signal(syscall.SIGTERM)
		_ = c.Wait()
		out.Close()
		if text, err := os.ReadFile(log); err == nil && t.Failed() {
			lines := bytes.Split(text, []byte("\n"))
			t.Logf("%s:\n%s", name, bytes.Join(lines[max(0, len(lines)-20):], []byte("\n")))
		}
	})
}
