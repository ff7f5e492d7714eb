package tlsfiles

import (
	"crypto/x509"
	"time"
)

// renewal is how long before its end a certificate should be replaced. One that lives for less than three times as long
// should be when a third of its life is left.
const renewal = 30 * 24 * time.Hour

// EndsSoon reports whether a certificate should be replaced.
func EndsSoon(c *x509.Certificate, now time.Time) bool {
	return c.NotAfter.Sub(now) <= min(renewal, c.NotAfter.Sub(c.NotBefore)/3)
}

// Signer returns the authority that signed the certificate; nil if it is not known. If there are several one above the
// other, it is the one that ends first.
func (s *Set) Signer() *x509.Certificate {
	s.signer.once.Do(func() { s.signer.cert = s.findSigner() })
	return s.signer.cert
}

func (s *Set) findSigner() (found *x509.Certificate) {
	if s.Certificate == nil {
		return nil
	}
	leaf := s.Certificate.Leaf
	// An authority that has ended was valid when it signed.
	for _, at := range []time.Time{time.Now(), leaf.NotBefore} {
		chains, err := leaf.Verify(x509.VerifyOptions{Roots: s.Pool, Intermediates: s.between(), CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
		if err != nil {
			continue
		}
		for _, chain := range chains {
			if first := firstToEnd(chain[1:]); first != nil && (found == nil || first.NotAfter.After(found.NotAfter)) {
				found = first
			}
		}
		return found
	}
	return nil
}

func firstToEnd(list []*x509.Certificate) (first *x509.Certificate) {
	for _, c := range list {
		if first == nil || c.NotAfter.Before(first.NotAfter) {
			first = c
		}
	}
	return first
}

// between returns the authorities that stand behind the certificate in its file.
func (s *Set) between() *x509.CertPool {
	pool := x509.NewCertPool()
	for _, der := range s.Certificate.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			pool.AddCert(c)
		}
	}
	return pool
}
