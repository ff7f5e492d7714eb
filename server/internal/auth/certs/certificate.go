package certs

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/tlsfiles"
)

// Certificate holds the TLS certificate of a node and the CAs that it trusts. Renewed files are loaded without a
// restart. Invalid files are logged, and the node keeps using the old ones.
type Certificate struct {
	Files    *tlsfiles.Files
	file     string
	nodeName string // see Options.TLSNodeName
}

// Open loads the certificate of the node that others reach at host. It fails with a *tlsfiles.Error or a
// *NameError if other nodes would reject the certificate. An empty nodeName stands for tlsfiles.NodeName, if the
// certificate has that name.
func Open(paths tlsfiles.Paths, host, nodeName string, log *slog.Logger) (*Certificate, error) {
	c := &Certificate{file: paths.Cert, nodeName: nodeName}
	files, err := tlsfiles.Open(paths, tlsfiles.Options{
		Uses: []tlsfiles.Use{
			{By: "clients and nodes that connect to this node", Usage: x509.ExtKeyUsageServerAuth, Host: host},
			{By: "nodes that this node connects to", Usage: x509.ExtKeyUsageClientAuth},
		},
		Check: c.check,
		Changed: func(problem error) {
			if problem != nil {
				log.Warn("the files of this node's certificate have changed and can't be used; the node keeps using the old ones", "error", problem)
				return
			}
			log.Info("changed certificate files are in use", "file", paths.Cert)
		},
	})
	if err != nil {
		return nil, err
	}
	c.Files = files
	if nodeName == "" && slices.Contains(c.leaf().DNSNames, tlsfiles.NodeName) {
		c.nodeName = tlsfiles.NodeName
	}
	return c, nil
}

// NodeName returns the DNS name that identifies nodes; empty if there is none, and without TLS.
func (c *Certificate) NodeName() string {
	if c == nil {
		return ""
	}
	return c.nodeName
}

// NameError reports that the certificate lacks the name that identifies nodes.
type NameError struct{ Reason string }

func (e *NameError) Error() string { return "server: --tls-node-name: " + e.Reason }

// check requires the name of Options.TLSNodeName.
func (c *Certificate) check(leaf *x509.Certificate) error {
	if c.nodeName == "" {
		return nil
	}
	if err := leaf.VerifyHostname(c.nodeName); err != nil {
		return &NameError{fmt.Sprintf("this node's own certificate, %s, lacks the name: %v", c.file, tlsfiles.Explain(err))}
	}
	return nil
}

// ServerConfig is the configuration of connections that others open to this node.
func (c *Certificate) ServerConfig() *tls.Config {
	s := c.Files.Current()
	return &tls.Config{
		Certificates: []tls.Certificate{*s.Certificate}, ClientCAs: s.Pool, ClientAuth: tls.RequireAndVerifyClientCert,
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, // each connection is checked against the current authorities
	}
}

// ClientConfig is the configuration of connections that this node opens to others.
func (c *Certificate) ClientConfig() *tls.Config {
	conf := c.Files.ClientConfig()
	if c.nodeName != "" {
		conf.VerifyConnection = func(s tls.ConnectionState) error { return s.PeerCertificates[0].VerifyHostname(c.nodeName) }
	}
	return conf
}

func (c *Certificate) leaf() *x509.Certificate { return c.Files.Current().Certificate.Leaf }

// Expires returns when the current certificate expires; zero without TLS.
func (c *Certificate) Expires() time.Time {
	if c == nil {
		return time.Time{}
	}
	return c.leaf().NotAfter
}

// Lifetime returns the total validity period of the current certificate; 0 without TLS.
func (c *Certificate) Lifetime() time.Duration {
	if c == nil {
		return 0
	}
	leaf := c.leaf()
	return leaf.NotAfter.Sub(leaf.NotBefore)
}

// CAExpires returns the expiry time of the issuing CA; zero without TLS.
func (c *Certificate) CAExpires() time.Time {
	if c == nil {
		return time.Time{}
	}
	if a := c.Files.Current().Signer(); a != nil {
		return a.NotAfter
	}
	return time.Time{}
}

// ReloadFailed reports whether the files have changed and can't be used.
func (c *Certificate) ReloadFailed() bool { return c != nil && c.Files.Problem() != nil }

// Expired returns which certificate has expired, so that new connections fail; empty if none has. Existing connections
// go on, so the node may still lead ranges.
func (c *Certificate) Expired() string {
	now := time.Now()
	if at := c.Expires(); !at.IsZero() && now.After(at) {
		return "the node's certificate expired at " + at.Format(time.RFC3339)
	}
	if at := c.CAExpires(); !at.IsZero() && now.After(at) {
		return "the CA of the node's certificate expired at " + at.Format(time.RFC3339)
	}
	return ""
}

// Info describes the certificate for other nodes and clients; nil without TLS.
func (c *Certificate) Info() *locuspb.CertificateInfo {
	if c == nil {
		return nil
	}
	now, leaf := time.Now(), c.leaf()
	hash := sha256.Sum256(leaf.Raw)
	out := &locuspb.CertificateInfo{Expires: leaf.NotAfter.Unix(), ExpiresSoon: tlsfiles.EndsSoon(leaf, now), Hash: hash[:], Expired: c.Expired() != ""}
	if a := c.Files.Current().Signer(); a != nil {
		out.AuthorityExpires, out.AuthorityExpiresSoon = a.NotAfter.Unix(), tlsfiles.EndsSoon(a, now)
	}
	return out
}

// watchInterval is how often a node checks its certificate files and their expiry. A problem is logged once a second
// check confirms it, which must happen within a minute.
const watchInterval = 20 * time.Second

// Watch reloads changed files and logs the expiry of the certificate and its CA, until ctx ends.
func (c *Certificate) Watch(ctx context.Context, log *slog.Logger) {
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	own, authority := expiryLog{what: "this node's certificate"}, expiryLog{what: "the CA of this node's certificate"}
	for {
		own.check(c.leaf(), time.Now(), log)
		if a := c.Files.Current().Signer(); a != nil {
			authority.check(a, time.Now(), log)
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// expiryLog warns when a certificate should be replaced: at once, and again each time that half of the remaining time
// has passed. After the expiry it logs an error every hour.
type expiryLog struct {
	what  string
	of    time.Time // the expiry that the last message was about
	again time.Time // no message before this time
}

func (e *expiryLog) check(cert *x509.Certificate, now time.Time, log *slog.Logger) {
	if !cert.NotAfter.Equal(e.of) {
		*e = expiryLog{what: e.what, of: cert.NotAfter}
	}
	if !tlsfiles.EndsSoon(cert, now) || now.Before(e.again) {
		return
	}
	left := cert.NotAfter.Sub(now)
	if left <= 0 {
		log.Error(e.what+" has expired: no client or node can connect to it; replace the files, no restart is needed", "expired", cert.NotAfter)
		e.again = now.Add(time.Hour)
		return
	}
	log.Warn(e.what+" expires soon; replace the files, no restart is needed", "expires", cert.NotAfter)
	e.again = now.Add(left / 2)
}
