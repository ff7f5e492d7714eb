package clustertest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/locuskv/locus/internal/base/tlsfiles"
)

// Authority is a certificate authority for a test's nodes and clients, whose certificates follow docs/operations/security.md.
type Authority struct {
	dir, file string
	cert      *x509.Certificate
	key       *ecdsa.PrivateKey
}

// NewAuthority creates an authority. Its files are removed with the test.
func NewAuthority(t testing.TB) *Authority {
	t.Helper()
	a := &Authority{dir: t.TempDir()}
	der := a.sign(t, "ca", &x509.Certificate{
		Subject: pkix.Name{CommonName: "locus ca"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	})
	var err error
	a.cert, err = x509.ParseCertificate(der)
	check(t, err)
	a.file = filepath.Join(a.dir, "ca.pem")
	return a
}

// Node returns the environment variables of a node with an IP address.
func (a *Authority) Node(t testing.TB, ip string) []string {
	t.Helper()
	a.sign(t, "node-"+ip, &x509.Certificate{
		Subject: pkix.Name{CommonName: "node"}, IPAddresses: []net.IP{net.ParseIP(ip)}, DNSNames: []string{tlsfiles.NodeName},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
	return a.environment("node-" + ip)
}

// Client returns the environment variables of a client.
func (a *Authority) Client(t testing.TB, name string) []string {
	t.Helper()
	a.sign(t, name, &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	return a.environment(name)
}

func (a *Authority) environment(name string) []string {
	path := filepath.Join(a.dir, name)
	return []string{"LOCUS_TLS_CA=" + a.file, "LOCUS_TLS_CERT=" + path + ".pem", "LOCUS_TLS_KEY=" + path + ".key"}
}

// sign writes a certificate and its key to files with the given name. The first certificate is the authority's own,
// which signs itself.
func (a *Authority) sign(t testing.TB, name string, template *x509.Certificate) []byte {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
	parent, signer := a.cert, a.key
	if parent == nil {
		a.key = key
		parent, signer = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	check(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	check(t, err)
	path := filepath.Join(a.dir, name)
	check(t, os.WriteFile(path+".pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	check(t, os.WriteFile(path+".key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
	return der
}
