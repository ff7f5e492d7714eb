package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/tlsfiles"
)

// files are those of a certificate and of the authority that its owner trusts.
func files(c Created, trusted *Authority) tlsfiles.Paths {
	return tlsfiles.Paths{CA: filepath.Join(trusted.dir, "ca.pem"), Cert: c.Cert, Key: c.Key}
}

// TestWrongFiles: the error about files that can't be used names the cause.
func TestWrongFiles(t *testing.T) {
	dir := t.TempDir()
	a := authorityIn(t, dir)
	alice, err := a.CreateClient("alice", hour, false)
	require.NoError(t, err)
	bob, err := a.CreateClient("bob", hour, false)
	require.NoError(t, err)
	ended, err := a.CreateClient("ended", -hour, false)
	require.NoError(t, err)
	good := files(alice, a)
	_, err = good.Read()
	require.NoError(t, err)

	write := func(name string, parts ...[]byte) string {
		name = filepath.Join(dir, name)
		var all []byte
		for _, p := range parts {
			all = append(all, p...)
		}
		require.NoError(t, os.WriteFile(name, all, 0o600))
		return name
	}
	read := func(name string) []byte {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		return text
	}
	for want, change := range map[string]func(*tlsfiles.Paths){
		"in the wrong order":                             func(p *tlsfiles.Paths) { p.Cert, p.Key = p.Key, p.Cert },
		"does not match the certificate in":              func(p *tlsfiles.Paths) { p.Key = bob.Key },
		`begins with the certificate of "locus ca`:       func(p *tlsfiles.Paths) { p.Cert = write("reversed", read(good.CA), read(alice.Cert)) },
		"--tls-key: it is missing":                       func(p *tlsfiles.Paths) { p.Key = "" },
		"--tls-cert: it is missing":                      func(p *tlsfiles.Paths) { p.Cert = "" },
		"there is no directory " + dir + "/nowhere":      func(p *tlsfiles.Paths) { p.CA = filepath.Join(dir, "nowhere", "ca.pem") },
		"gone.pem: no such file":                         func(p *tlsfiles.Paths) { p.CA = filepath.Join(dir, "gone.pem") },
		"half is truncated":                              func(p *tlsfiles.Paths) { p.Cert = write("half", read(alice.Cert)[:300]) },
		"second is truncated":                            func(p *tlsfiles.Paths) { p.CA = write("second", read(good.CA), read(good.CA)[:300]) },
		"empty is empty":                                 func(p *tlsfiles.Paths) { p.CA = write("empty") },
		"binary is in binary form":                       func(p *tlsfiles.Paths) { p.CA = write("binary", alice.Leaf.Raw) },
		"text is not a PEM file":                         func(p *tlsfiles.Paths) { p.CA = write("text", []byte("hello\n")) },
		"ca.key holds no certificate, only: private key": func(p *tlsfiles.Paths) { p.CA = filepath.Join(dir, "ca.key") },
		"ended.pem expired at":                           func(p *tlsfiles.Paths) { p.Cert, p.Key = ended.Cert, ended.Key },
		"encrypted with a password": func(p *tlsfiles.Paths) {
			p.Key = write("encrypted", []byte("-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n"))
		},
	} {
		p := good
		change(&p)
		_, err := p.Read()
		var wrong *tlsfiles.Error
		require.ErrorAs(t, err, &wrong, want)
		require.ErrorContains(t, err, want)
	}
}

// meet lets a client call a node, and returns the errors that both get.
func meet(t *testing.T, client, node *tls.Config, host string) (atClient, atNode error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	done := make(chan error, 1)
	node.ClientAuth = tls.RequireAndVerifyClientCert
	go func() {
		raw, err := l.Accept()
		if err == nil {
			defer raw.Close()
			var conn net.Conn
			if conn, _, err = tlsfiles.Credentials(func() *tls.Config { return node }).ServerHandshake(raw); err == nil {
				_, err = conn.Write([]byte("x"))
			}
		}
		done <- err
	}()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	raw, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer raw.Close()
	conn, _, err := tlsfiles.Credentials(func() *tls.Config { return client }).ClientHandshake(ctx, net.JoinHostPort(host, "7400"), raw)
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	} else {
		raw.Close()
	}
	return err, <-done
}

// TestRefusedCertificates: whoever meets a wrong certificate, at either end, reads the cause.
func TestRefusedCertificates(t *testing.T) {
	a, b := authorityIn(t, t.TempDir()), authorityIn(t, t.TempDir())
	config := func(c Created, trusted *Authority) *tls.Config {
		pair, err := tls.LoadX509KeyPair(c.Cert, c.Key)
		require.NoError(t, err)
		pool := x509.NewCertPool()
		pool.AddCert(trusted.cert)
		return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: pool, ClientCAs: pool}
	}
	must := func(c Created, err error) Created {
		require.NoError(t, err)
		return c
	}
	made, _, err := a.CreateNode(hostsOf(t, "n1"), hour, false)
	require.NoError(t, err)
	old, _, err := a.CreateNode(hostsOf(t, "old"), -hour, false)
	require.NoError(t, err)
	alice, eve := must(a.CreateClient("alice", hour, false)), must(b.CreateClient("eve", hour, false))
	ended := must(a.CreateClient("ended", -hour, false))

	past := *a // an authority that has ended, with the same key
	past.cert = nil
	gone := must(past.create("past", -hour, false, &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}))
	pastKey, err := tlsfiles.ReadKey(gone.Key)
	require.NoError(t, err)
	past.cert, past.key = gone.Leaf, pastKey
	signed := past // create would give the certificate the end of its authority
	signed.cert = &x509.Certificate{Raw: gone.Leaf.Raw, RawSubject: gone.Leaf.RawSubject, SubjectKeyId: gone.Leaf.SubjectKeyId, PublicKey: gone.Leaf.PublicKey, NotAfter: time.Now().Add(hour)}
	late, _, err := signed.CreateNode(hostsOf(t, "late"), hour, false)
	require.NoError(t, err)

	for _, c := range []struct {
		name         string
		client, node *tls.Config
		host         string
		want         string // at the client
		also         string // at the node
	}{
		{"right", config(alice, a), config(made, a), "n1", "", ""},
		{"by address", config(alice, a), config(made, a), "127.0.0.1", "", ""},
		{"another name", config(alice, a), config(made, a), "n2", "valid for n1, localhost, node.locus.internal, 127.0.0.1, ::1, not for n2", "it does not accept the certificate"},
		{"an address in place of a name", config(alice, a), config(made, a), "10.0.0.1", "not for 10.0.0.1", ""},
		{"a client's certificate at a node", config(alice, a), config(alice, a), "n1", "names no host", "it does not accept the certificate"},
		{"an ended certificate", config(alice, a), config(old, a), "old", `the certificate of "old" expired at`, ""},
		{"an ended authority", config(alice, &past), config(late, a), "late", "the CA", ""},
		{"another authority at the client", config(eve, b), config(made, a), "n1", "signed by unknown authority \"locus ca", ""},
		{"another authority at the node", config(eve, a), config(made, a), "n1", "not in its --tls-ca file", `the certificate of "eve" is signed by unknown authority`},
		{"an ended client", config(ended, a), config(made, a), "n1", "has expired", `the certificate of "ended" expired at`},
		{"no certificate", &tls.Config{RootCAs: config(alice, a).RootCAs}, config(made, a), "n1", "it requires a client certificate", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			atClient, atNode := meet(t, c.client, c.node, c.host)
			if c.want == "" {
				require.NoError(t, atClient)
				require.NoError(t, atNode)
				return
			}
			require.ErrorContains(t, atClient, c.want)
			require.ErrorContains(t, atNode, c.also)
		})
	}
}

// TestClockSkew: a certificate that is not valid yet points to a wrong clock, not to the certificate.
func TestClockSkew(t *testing.T) {
	c := &x509.Certificate{NotBefore: time.Now().Add(hour), NotAfter: time.Now().Add(2 * hour)}
	require.ErrorContains(t, tlsfiles.Explain(x509.CertificateInvalidError{Cert: c, Reason: x509.Expired}), "correct the clock that is wrong")
}
