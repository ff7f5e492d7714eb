package tlsfiles

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// authorityPEM makes an authority.
func authorityPEM(t *testing.T) []byte {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	c := &x509.Certificate{SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, &key.PublicKey, key)
	require.NoError(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// TestLastingProblemIsReportedAgain: files that can't be used are reported every hour, not once: the old certificate ends
// some day, and by then nobody would remember the message.
func TestLastingProblemIsReportedAgain(t *testing.T) {
	file, good := filepath.Join(t.TempDir(), "ca.pem"), authorityPEM(t)
	require.NoError(t, os.WriteFile(file, good, 0o600))
	synctest.Test(t, func(t *testing.T) {
		var reports []error
		f, err := Open(Paths{CA: file}, Options{Changed: func(problem error) { reports = append(reports, problem) }})
		require.NoError(t, err)
		look := func(during time.Duration) {
			for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(time.Minute) {
				f.Current()
			}
		}
		require.NoError(t, os.WriteFile(file, []byte("broken"), 0o600))
		look(3*time.Hour - 10*time.Minute)
		require.Len(t, reports, 3)
		require.ErrorContains(t, reports[2], "not a PEM file")

		require.NoError(t, os.WriteFile(file, good, 0o600))
		look(3 * time.Hour)
		require.Len(t, reports, 4)
		require.NoError(t, reports[3])
	})
}

// replaceAll writes a new self-signed certificate as both the CA and the certificate.
func replaceAll(t *testing.T, p Paths) *Set {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	c := &x509.Certificate{SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, &key.PublicKey, key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	public := &pem.Block{Type: "CERTIFICATE", Bytes: der}
	for name, block := range map[string]*pem.Block{p.CA: public, p.Cert: public, p.Key: {Type: "PRIVATE KEY", Bytes: private}} {
		require.NoError(t, os.WriteFile(name, pem.EncodeToMemory(block), 0o600))
	}
	s, err := p.Read()
	require.NoError(t, err)
	return s
}

// Files whose CA changes with the certificate are adopted in steps, each of which is compatible with the one before.
func TestCAChangesWithTheCertificate(t *testing.T) {
	dir := t.TempDir()
	p := Paths{CA: filepath.Join(dir, "ca"), Cert: filepath.Join(dir, "cert"), Key: filepath.Join(dir, "key")}
	synctest.Test(t, func(t *testing.T) {
		old, use := replaceAll(t, p), Use{Usage: x509.ExtKeyUsageServerAuth}
		f, err := Open(p, Options{Uses: []Use{use}})
		require.NoError(t, err)
		next, before := replaceAll(t, p), old
		for _, want := range []*Set{old, next, next} {
			time.Sleep(5 * time.Minute)
			s := f.Current()
			require.True(t, want.Certificate.Leaf.Equal(s.Certificate.Leaf))
			require.Equal(t, want == old, f.Problem() != nil)
			require.NoError(t, s.trusting(before).fault(use))
			require.NoError(t, before.trusting(s).fault(use))
			before = s
		}
		require.Error(t, old.trusting(before).fault(use), "the old CA is still trusted")
	})
}
