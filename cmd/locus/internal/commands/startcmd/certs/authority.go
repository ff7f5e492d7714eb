// Package certs makes the certificates of a cluster: an authority of its own, and what it signs for nodes and clients.
//
// All files are in one directory. Keys can be read by their owner only, and no file is overwritten unless the caller
// asks for it. Start at CreateAuthority and Open.
package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/base/tlsfiles"
)

// backdate is how long before its creation a certificate begins to be valid. Clocks may differ, and one that was set to
// local time in place of UTC is up to 14 hours off. For a short-lived certificate it is a tenth of its life: warnings come
// when a third of the time between its beginning and its end is left, which must not be so at once.
func backdate(lifetime time.Duration) time.Duration { return min(24*time.Hour, max(0, lifetime/10)) }

// Authority signs certificates. Its files are ca.pem and ca.key.
type Authority struct {
	dir  string
	cert *x509.Certificate
	key  crypto.Signer
}

// Created are the files of a new certificate.
type Created struct {
	Cert, Key string
	Leaf      *x509.Certificate
}

// CreateAuthority creates an authority, and its directory if that is missing.
func CreateAuthority(dir string, lifetime time.Duration) (Created, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return Created{}, err
	}
	id := make([]byte, 4)
	_, _ = rand.Read(id) // never fails
	a := &Authority{dir: dir}
	// Two authorities that follow each other have different names, so that people can tell them apart.
	made, err := a.create("ca", lifetime, false, &x509.Certificate{
		Subject: pkix.Name{CommonName: "locus ca " + hex.EncodeToString(id)}, IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	})
	if errors.Is(err, fs.ErrExist) {
		return made, fmt.Errorf("%w; to replace a CA, create the new one in another directory, because nodes and clients need both for a while", err)
	}
	return made, err
}

// Open reads the authority of a directory.
func Open(dir string) (*Authority, error) {
	cert, key := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key")
	if _, err := os.Stat(cert); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("there is no CA in %s: create one with \"locus cert create-ca\", or name its directory with --dir", dir)
	}
	if _, err := os.Stat(key); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s is missing: creating certificates requires the CA key", key)
	}
	list, err := tlsfiles.ReadCertificates(cert)
	if err != nil {
		return nil, err
	}
	a := &Authority{dir: dir}
	if a.key, err = tlsfiles.ReadKey(key); err != nil {
		return nil, err
	}
	at := tlsfiles.Owner(list, a.key) // while an authority is replaced, ca.pem has two
	if at < 0 {
		return nil, fmt.Errorf("the key in %s does not match any CA certificate in %s", key, cert)
	}
	a.cert = list[at]
	switch now := time.Now(); {
	case !a.cert.IsCA:
		return nil, fmt.Errorf("%s is not a CA certificate: certificates signed with it would be rejected", cert)
	case now.After(a.cert.NotAfter):
		return nil, fmt.Errorf("the CA in %s expired at %s: create a new one in another directory, and give all nodes and clients its ca.pem",
			cert, a.cert.NotAfter.Format(time.RFC3339))
	case now.Before(a.cert.NotBefore):
		return nil, fmt.Errorf("the CA in %s is not valid before %s, but the local time is %s: check the clock",
			cert, a.cert.NotBefore.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	return a, nil
}

// Ends is when the authority ends. No certificate that it signs is valid for longer.
func (a *Authority) Ends() time.Time { return a.cert.NotAfter }

// CreateNode creates the certificate of a node, for one or more hosts. missing are the hosts of the certificate that it
// replaces and that are not among them.
func (a *Authority) CreateNode(hosts Hosts, lifetime time.Duration, replace bool) (made Created, missing []string, err error) {
	name := "node-" + hosts.first
	if old, err := tlsfiles.ReadCertificates(a.file(name) + ".pem"); err == nil {
		missing = tlsfiles.Names(old[0])
	}
	made, err = a.create(name, lifetime, replace, &x509.Certificate{
		Subject: pkix.Name{CommonName: hosts.first}, DNSNames: append(hosts.names, tlsfiles.NodeName), IPAddresses: hosts.ips,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
	if err == nil {
		now := tlsfiles.Names(made.Leaf)
		missing = slices.DeleteFunc(missing, func(host string) bool { return slices.Contains(now, host) })
	}
	return made, missing, err
}

// file returns the path of a certificate and its key, without the ending.
func (a *Authority) file(name string) string { return filepath.Join(a.dir, fileName(name)) }

// CreateClient creates the certificate of a client. It names no host and is good for clients only, so that nobody can
// act as a node with it.
func (a *Authority) CreateClient(name string, lifetime time.Duration, replace bool) (Created, error) {
	if err := CheckClient(name); err != nil {
		return Created{}, err
	}
	return a.create("client-"+name, lifetime, replace, &x509.Certificate{
		Subject:  pkix.Name{CommonName: name},
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
}

// create makes a key and the certificate for it, and writes both. Without a certificate of its own the authority signs
// its own.
func (a *Authority) create(name string, lifetime time.Duration, replace bool, template *x509.Certificate) (Created, error) {
	now := time.Now()
	template.NotBefore, template.NotAfter = now.Add(-backdate(lifetime)), now.Add(lifetime)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Created{}, err
	}
	parent, signer := template, crypto.Signer(key)
	if a.cert != nil {
		parent, signer = a.cert, a.key
		if template.NotAfter.After(a.cert.NotAfter) {
			template.NotAfter = a.cert.NotAfter
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	if err != nil {
		return Created{}, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Created{}, err
	}
	out := Created{Cert: a.file(name) + ".pem", Key: a.file(name) + ".key"}
	if out.Leaf, err = x509.ParseCertificate(der); err != nil {
		return Created{}, err
	}
	return out, writePair(out, der, private, replace)
}
