package locustest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/machine"
	"github.com/locuskv/locus/internal/base/tlsfiles"
	"github.com/locuskv/locus/server"
)

// Admin is the user of Cluster.DB in a cluster with [Permissions].
const Admin = "root"

// Permissions makes the nodes use TLS and enforce permissions. Cluster.DB is then the administrator [Admin], and
// [Cluster.User] returns clients with fewer permissions.
func Permissions() Option { return func(c *config) { c.permissions = true } }

// User creates a user with some grants and a token. It returns a client of that user, which is closed when the test ends.
// REQUIRES: the cluster has [Permissions].
func (c *Cluster) User(t testing.TB, name string, grants ...client.Grant) *client.DB {
	t.Helper()
	db, err := client.Open(machine.With(t.Context(), c.clients), client.Options{
		Addrs: c.Addrs(), TLSFiles: client.TLSFiles{CA: c.CA()}, Token: client.StaticToken(c.Token(t, name, grants...)), Timeout: timeout,
	})
	if err != nil {
		t.Fatalf("locustest: connect as %s: %v", name, err)
	}
	t.Cleanup(func() { _ = db.Close() }) // it returns no error
	return db
}

// Token creates a user unless it exists, adds some grants, and returns a new token of that user.
// REQUIRES: the cluster has [Permissions].
func (c *Cluster) Token(t testing.TB, name string, grants ...client.Grant) string {
	t.Helper()
	_, err := c.DB.Auth().CreateUser(t.Context(), name, grants...)
	if errors.As(err, new(*client.UserExistsError)) {
		_, err = c.DB.Auth().Grant(t.Context(), name, grants...)
	}
	if err != nil {
		t.Fatalf("locustest: create the user %s: %v", name, err)
	}
	token, err := c.DB.Auth().CreateToken(t.Context(), name, 0)
	if err != nil {
		t.Fatalf("locustest: create a token for %s: %v", name, err)
	}
	return token.Secret
}

// CA returns the file with the certificate of the cluster's CA. REQUIRES: the cluster has [Permissions].
func (c *Cluster) CA() string { return filepath.Join(c.dir, "ca.pem") }

// Certificate issues a client certificate for a user, which need not exist. REQUIRES: the cluster has [Permissions].
func (c *Cluster) Certificate(user string, lifetime time.Duration) (client.TLSFiles, error) {
	return c.issue(&x509.Certificate{Subject: pkix.Name{CommonName: user}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, lifetime)
}

// issuer is the CA of a cluster.
type issuer struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// certificateLifetime outlasts the months that a test in fake time may let pass.
const certificateLifetime = 10 * 365 * 24 * time.Hour

// createCA creates the cluster's CA, and returns the files of its nodes.
func (c *Cluster) createCA() (server.TLSFiles, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return server.TLSFiles{}, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "locustest"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(2 * certificateLifetime),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return server.TLSFiles{}, err
	}
	c.issuer.key = key
	c.issuer.certificate, err = x509.ParseCertificate(der)
	if err := errors.Join(err, writePEM(c.CA(), "CERTIFICATE", der)); err != nil {
		return server.TLSFiles{}, err
	}
	files, err := c.issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: "localhost"}, DNSNames: []string{"localhost", tlsfiles.NodeName}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}, certificateLifetime)
	return server.TLSFiles(files), err
}

func (c *Cluster) issue(template *x509.Certificate, lifetime time.Duration) (client.TLSFiles, error) {
	if c.issuer.key == nil {
		return client.TLSFiles{}, errors.New("locustest: the cluster was started without Permissions")
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return client.TLSFiles{}, err
	}
	template.NotBefore = time.Now().Add(-time.Hour)
	template.NotAfter = time.Now().Add(lifetime)
	template.KeyUsage = x509.KeyUsageDigitalSignature
	der, err1 := x509.CreateCertificate(rand.Reader, template, c.issuer.certificate, &key.PublicKey, c.issuer.key)
	private, err2 := x509.MarshalECPrivateKey(key)
	if err := errors.Join(err1, err2); err != nil {
		return client.TLSFiles{}, err
	}
	name := filepath.Join(c.dir, fmt.Sprint("certificate", c.certificates.Add(1)))
	files := client.TLSFiles{CA: c.CA(), Cert: name + ".pem", Key: name + ".key"}
	return files, errors.Join(writePEM(files.Cert, "CERTIFICATE", der), writePEM(files.Key, "EC PRIVATE KEY", private))
}

func writePEM(name, kind string, der []byte) error {
	return os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
}
