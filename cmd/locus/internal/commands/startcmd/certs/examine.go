package certs

import (
	"crypto/x509"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/base/tlsfiles"
)

// Shown is what is to be said about one certificate.
type Shown struct {
	File     string
	Kind     string // authority, node, client or server
	Name     string
	Hosts    []string
	From     time.Time
	Until    time.Time
	Signer   string
	Key      string // the file with its key; empty if none was found
	Problems []string
}

// Examine reads the certificates in some files. Keys and authorities are looked for in these files too, and beside them:
// a.key beside a.pem, and ca.pem. The error is about the files that can't be read; the others are examined all the same.
func Examine(files []string) (out []Shown, err error) {
	var failed []error
	var authorities []*x509.Certificate
	var keys []string
	found := make([][]*x509.Certificate, len(files))
	for i, file := range files {
		if _, isKey := tlsfiles.ReadKey(file); isKey == nil {
			keys = append(keys, file)
		}
		found[i], err = tlsfiles.ReadCertificates(file)
		if err != nil && !slices.Contains(keys, file) {
			failed = append(failed, err)
		}
		authorities = append(authorities, onlyAuthorities(found[i])...)
		if beside, err := tlsfiles.ReadCertificates(filepath.Join(filepath.Dir(file), "ca.pem")); err == nil {
			authorities = append(authorities, onlyAuthorities(beside)...)
		}
	}
	for i, file := range files {
		for at, c := range found[i] {
			s := show(file, c, authorities)
			s.findKey(c, keys, at == 0)
			out = append(out, s)
		}
	}
	if len(out) == 0 && len(failed) == 0 {
		return nil, errors.New("these files contain only keys: specify the certificates too")
	}
	return out, errors.Join(failed...)
}

func onlyAuthorities(list []*x509.Certificate) []*x509.Certificate {
	return slices.DeleteFunc(slices.Clone(list), func(c *x509.Certificate) bool { return !c.IsCA })
}

func show(file string, c *x509.Certificate, authorities []*x509.Certificate) Shown {
	s := Shown{File: file, Kind: kindOf(c), Name: c.Subject.CommonName, Hosts: tlsfiles.Names(c), From: c.NotBefore, Until: c.NotAfter, Signer: c.Issuer.CommonName}
	if s.Kind == "authority" {
		s.Signer = ""
	}
	pool := x509.NewCertPool()
	for _, a := range authorities {
		pool.AddCert(a)
	}
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageAny}
	if _, err := c.Verify(x509.VerifyOptions{Roots: pool, KeyUsages: usages}); err != nil && (len(authorities) > 0 || !errors.As(err, new(x509.UnknownAuthorityError))) {
		s.Problems = append(s.Problems, tlsfiles.Explain(err).Error())
	}
	return s
}

// kindOf says whose certificate it can be.
func kindOf(c *x509.Certificate) string {
	allows := func(u x509.ExtKeyUsage) bool {
		return len(c.ExtKeyUsage)+len(c.UnknownExtKeyUsage) == 0 || slices.Contains(c.ExtKeyUsage, u) || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
	}
	server := allows(x509.ExtKeyUsageServerAuth) && len(c.DNSNames)+len(c.IPAddresses) > 0
	switch {
	case c.IsCA:
		return "authority"
	case server && allows(x509.ExtKeyUsageClientAuth):
		return "node"
	case server:
		return "server"
	}
	return "client"
}

// findKey finds the key of a certificate among the given ones, or beside its file. Only the first certificate of a file
// has one there.
func (s *Shown) findKey(c *x509.Certificate, keys []string, first bool) {
	beside := strings.TrimSuffix(s.File, filepath.Ext(s.File)) + ".key"
	if first && !slices.Contains(keys, beside) {
		keys = append(keys, beside)
	}
	for _, file := range keys {
		key, err := tlsfiles.ReadKey(file)
		switch {
		case err == nil && tlsfiles.Owner([]*x509.Certificate{c}, key) == 0:
			s.Key = file
			return
		case err == nil && first && file == beside:
			s.Problems = append(s.Problems, "the key in "+file+" belongs to another certificate")
		case err != nil && first && file == beside && !errors.Is(err, fs.ErrNotExist):
			s.Problems = append(s.Problems, err.Error())
		}
	}
}
