package rpc

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials"
)

// selfSigned returns the credentials of both ends of a TLS connection.
func selfSigned(t *testing.T) credentials.TransportCredentials {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	require.NoError(t, err)
	certificate, err := x509.ParseCertificate(der)
	require.NoError(t, err)

	roots := x509.NewCertPool()
	roots.AddCert(certificate)
	own := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
	return credentials.NewTLS(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{own}})
}

// The handshakes take three round trips. If an attempt to connect has no time for them, a slow link works until its
// connections break, and never again. If the other links are fast, the calls must also settle on one path, because each
// change of the path breaks their connections.
func TestASlowLinkReconnects(t *testing.T) {
	for name, allLinks := range map[string]bool{"one link": false, "all links": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newDetourWorld(t, selfSigned(t))
				answer := func() error {
					for _, class := range []Class{Raft, Control} {
						cc, err := w.pool.Get(w.peer.address, class)
						require.NoError(t, err)
						if err := ping(t.Context(), cc); err != nil {
							return err
						}
					}
					return nil
				}
				require.NoError(t, answer())

				slow := []*testMember{w.peer}
				if allLinks {
					slow = append(slow, w.relays...)
				}
				for _, m := range slow {
					w.net.Delay(w.self, m.host, 950*time.Millisecond)
					w.net.Drop(w.self, m.host)
				}
				for began := time.Now(); time.Since(began) < 30*time.Second; time.Sleep(time.Second) {
					_ = answer() // the calls fail while their connections are made
				}
				for range 20 {
					require.NoError(t, answer())
				}
			})
		})
	}
}

// TCP repeats an unanswered SYN after ever longer pauses, so a long dial would notice late that a cut link is back.
func TestADialEndsBeforeItsAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newDetourWorld(t, selfSigned(t))
		w.cut(w.peer)
		cc, err := w.pool.Get(w.peer.address, Raft)
		require.NoError(t, err)

		began := time.Now()
		require.Error(t, ping(t.Context(), cc))
		require.LessOrEqual(t, time.Since(began), 2500*time.Millisecond)
	})
}
