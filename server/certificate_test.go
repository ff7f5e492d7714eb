package server

import (
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/internal/auth/certs"
)

func serial(n int64) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.SerialNumber = big.NewInt(n) }
}

func expiring(at time.Time) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.NotAfter = at }
}

// TestRenewedCertificate: a node presents the certificate in its files at each new connection. If it read them only
// at its start, a certificate that was renewed in time would expire all the same.
func TestRenewedCertificate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		ca := newAuthority(t, dir, "ca")
		files := ca.issue(t, dir, "node", serial(10), likeLocusCert)
		n := startNode(t, secureOptions(t, filepath.Join(dir, "n"), files))
		pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
		require.NoError(t, err)
		roots := x509.NewCertPool()
		roots.AddCert(ca.cert)
		shown := func() int64 {
			conn, err := dialTLS(t, n.Addr(), &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2"}})
			require.NoError(t, err)
			defer conn.Close()
			return conn.ConnectionState().PeerCertificates[0].SerialNumber.Int64()
		}
		require.EqualValues(t, 10, shown())

		next := ca.issue(t, dir, "next", serial(11), likeLocusCert)
		require.NoError(t, os.Rename(next.Cert, files.Cert))
		eventually(t, "the node looks at the files", func() bool { return shown() == 10 && n.creds.own.ReloadFailed() })
		require.NoError(t, os.Rename(next.Key, files.Key))
		eventually(t, "the new certificate is shown", func() bool { return shown() == 11 })
		require.False(t, n.creds.own.ReloadFailed())
	})
}

// TestExpiredCertificate: a node whose certificate has expired does not start. Otherwise it would report that it is
// ready, and no client could connect.
func TestExpiredCertificate(t *testing.T) {
	dir := t.TempDir()
	ca := newAuthority(t, dir, "ca")
	files := ca.issue(t, dir, "node", expiring(time.Now().Add(-time.Minute)))
	_, err := start(t.Context(), secureOptions(t, filepath.Join(dir, "n"), files))
	require.ErrorContains(t, err, "node.pem expired at ")
	require.NoDirExists(t, filepath.Join(dir, "n"))

	synctest.Test(t, func(t *testing.T) {
		ca := newAuthority(t, dir, "ca") // valid at the fake time
		creds, err := Options{TLS: ca.issue(t, dir, "short", expiring(time.Now().Add(2*time.Second)))}.credentials()
		require.NoError(t, err)
		require.Empty(t, creds.own.Expired())
		time.Sleep(3 * time.Second)
		require.NotEmpty(t, creds.own.Expired())
	})
	require.Empty(t, (*certs.Certificate)(nil).Expired(), "without TLS")
}

// TestEndingCertificatesAreTold: clients and metrics learn when the certificate of a node ends, and when its authority
// does, which no new certificate of the node cures.
func TestEndingCertificatesAreTold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		ca := newAuthority(t, dir, "ca") // lives for two hours, of which one is left
		files := ca.issue(t, dir, "node", expiring(time.Now().Add(10*time.Minute)))
		n := startNode(t, withoutPermissions(t, secureOptions(t, filepath.Join(dir, "n"), files)))
		db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{n.Addr()}, TLS: clientTLS(t, files)})
		require.NoError(t, err)
		t.Cleanup(func() { _ = db.Close() })
		eventually(t, "the driver knows it", func() bool {
			nodes, err := db.Nodes(t.Context())
			return err == nil && len(nodes) == 1 && nodes[0].Certificate != nil
		})
		nodes, err := db.Nodes(t.Context())
		require.NoError(t, err)
		c := nodes[0].Certificate
		require.WithinDuration(t, time.Now().Add(10*time.Minute), c.Expires, time.Minute)
		require.Equal(t, ca.cert.NotAfter.Unix(), c.AuthorityExpires.Unix())
		require.True(t, c.ExpiresSoon)
		require.False(t, c.AuthorityExpiresSoon)
		_, metrics := request(t, n, http.MethodGet, "/metrics", "")
		require.Regexp(t, `\nlocus_tls_certificate_expires_timestamp_seconds \d`, metrics)
		require.Regexp(t, `\nlocus_tls_certificate_lifetime_seconds [1-9]`, metrics)
		require.Regexp(t, `\nlocus_tls_authority_expires_timestamp_seconds \d`, metrics)
	})
}
