package tlsfiles

import (
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// rotationStep is how long new files may take to reach all nodes. Kubernetes needs a minute or two for a secret.
const rotationStep = 5 * time.Minute

// rotation replaces a CA and a certificate that have changed together. It takes the steps of a manual rotation, so that
// nodes which are one step apart accept each other: trust both CAs, present the new certificate, drop the old CA.
type rotation struct {
	began time.Time
	to    *Set
	steps [2]*Set
}

// rotate returns the current step on the way to next, or nil if next needs no rotation or is not valid by itself. The
// error says that the new certificate is not in use yet. REQUIRES: f.reading is locked.
func (f *Files) rotate(old, next *Set) (*Set, error) {
	r := f.reading.rotation
	if r == nil || !r.to.Certificate.Leaf.Equal(next.Certificate.Leaf) || !r.to.Pool.Equal(next.Pool) {
		f.reading.rotation = nil
		if !f.replacesCA(old, next) {
			return nil, nil
		}
		both := &Set{Authorities: slices.Concat(old.Authorities, next.Authorities), Pool: x509.NewCertPool()}
		for _, ca := range both.Authorities {
			both.Pool.AddCert(ca)
		}
		r = &rotation{began: time.Now(), to: next, steps: [2]*Set{old.trusting(both), next.trusting(both)}}
		f.reading.rotation = r
	}
	switch time.Since(r.began) / rotationStep {
	case 0:
		return r.steps[0], fmt.Errorf("the certificate in %s is signed by CA %q, which was not in %s before, so others may not trust it yet: "+
			"both CAs are trusted, and the certificate will be used from %s",
			f.paths.Cert, issuerOf(next.Certificate.Leaf), f.paths.CA, r.began.Add(rotationStep).Format(time.RFC3339))
	case 1:
		return r.steps[1], nil
	}
	f.reading.rotation = nil
	return next, nil
}

// replacesCA says whether next is valid by itself, but its certificate is not valid with the old CAs, nor the old
// certificate with its CAs.
func (f *Files) replacesCA(old, next *Set) bool {
	if f.worse(old, next) == nil || f.worse(old, old.trusting(next)) == nil {
		return false
	}
	if f.o.Check != nil && f.o.Check(next.Certificate.Leaf) != nil {
		return false
	}
	return !slices.ContainsFunc(f.o.Uses, func(u Use) bool { return old.fault(u) == nil && next.fault(u) != nil })
}
