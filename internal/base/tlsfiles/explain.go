package tlsfiles

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// refusal is an error about a certificate in words for users.
type refusal struct {
	text  string
	cause error
}

func (r *refusal) Error() string { return r.text }
func (r *refusal) Unwrap() error { return r.cause }

// Explain replaces the error of a failed verification by one that names the cause and the cure. Other errors are
// returned as they are.
func Explain(err error) error {
	if text := explain(err, time.Now()); text != "" {
		return &refusal{text, err}
	}
	return err
}

func explain(err error, now time.Time) string {
	var (
		host      x509.HostnameError
		authority x509.UnknownAuthorityError
		invalid   x509.CertificateInvalidError
	)
	switch {
	case errors.As(err, &host):
		names := Names(host.Certificate)
		if len(names) == 0 {
			return fmt.Sprintf("the certificate of %q names no host, so it is not valid for %s: make one with \"locus cert create-node %s\"", nameOf(host.Certificate), host.Host, host.Host)
		}
		return fmt.Sprintf("the certificate is valid for %s, not for %s: use one of these names, or make a new certificate that names %s too", strings.Join(names, ", "), host.Host, host.Host)
	case errors.As(err, &authority) && authority.Cert != nil:
		return fmt.Sprintf("the certificate of %q is signed by unknown authority %q: that CA is not in the --tls-ca file", nameOf(authority.Cert), issuerOf(authority.Cert))
	case errors.As(err, &invalid) && invalid.Cert != nil:
		return explainInvalid(invalid, now)
	}
	return refused(err)
}

// Refused begins the explanation of an error by which the other end of a connection refuses the certificate of this one.
const Refused = "the peer rejected the connection: "

// NoCertificate is the explanation if this end has no certificate. A node that accepts tokens requires none.
const NoCertificate = Refused + "it requires a client certificate; set --tls-cert and --tls-key"

// refused explains the other end's reason; empty if err is another error. Package tls has no type for it, but its texts
// are those of the protocol's alerts.
func refused(err error) string {
	var remote *net.OpError
	if !errors.As(err, &remote) || remote.Op != "remote error" {
		return ""
	}
	switch remote.Err.Error() {
	case "tls: certificate required":
		return NoCertificate
	case "tls: unknown certificate authority":
		return Refused + "the CA that signed the certificate in --tls-cert is not in its --tls-ca file"
	case "tls: expired certificate":
		return Refused + "the certificate in --tls-cert has expired, or is not yet valid by the peer's clock"
	case "tls: bad certificate":
		return Refused + "it does not accept the certificate in --tls-cert; check the certificate's usage with \"locus cert show\""
	}
	return ""
}

func explainInvalid(invalid x509.CertificateInvalidError, now time.Time) string {
	c := invalid.Cert
	who := fmt.Sprintf("the certificate of %q", nameOf(c))
	if c.IsCA {
		who = fmt.Sprintf("the CA %q", nameOf(c))
	}
	switch {
	case invalid.Reason == x509.Expired && now.Before(c.NotBefore):
		return fmt.Sprintf("%s is not yet valid: it is valid from %s, but the local time is %s; correct the clock that is wrong",
			who, c.NotBefore.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case invalid.Reason == x509.Expired:
		return fmt.Sprintf("%s expired at %s: make a new one, or correct the local clock if it is wrong", who, c.NotAfter.UTC().Format(time.RFC3339))
	case invalid.Reason == x509.IncompatibleUsage:
		return fmt.Sprintf("%s is not valid for this end of a connection (incompatible key usage): nodes need serverAuth and clientAuth, clients clientAuth", who)
	case invalid.Reason == x509.NotAuthorizedToSign:
		return fmt.Sprintf("%s has signed another certificate but is not a CA certificate (CA:TRUE)", who)
	}
	return ""
}

// Names returns the hosts that a certificate is valid for: DNS names and IP addresses.
func Names(c *x509.Certificate) []string {
	out := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		out = append(out, ip.String())
	}
	return out
}

// nameOf is what a certificate calls its owner.
func nameOf(c *x509.Certificate) string {
	if c.Subject.CommonName != "" {
		return c.Subject.CommonName
	}
	return c.Subject.String()
}

func issuerOf(c *x509.Certificate) string {
	if c.Issuer.CommonName != "" {
		return c.Issuer.CommonName
	}
	return c.Issuer.String()
}
