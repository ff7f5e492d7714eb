package tlsfiles

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// NodeName is the DNS name that "locus cert" puts in the certificates of all nodes, and the default of --tls-node-name.
const NodeName = "node.locus.internal"

// Paths name PEM files: the authorities whose certificates are trusted, and an own certificate with its key. A file may
// be missing from the list: without CA the system's authorities are trusted, and without Cert and Key no certificate is
// shown.
type Paths struct{ CA, Cert, Key string }

// Set is what the files held at one time. It is never changed.
type Set struct {
	Certificate *tls.Certificate // with its Leaf; nil without Paths.Cert and Paths.Key
	Authorities []*x509.Certificate
	Pool        *x509.CertPool // of Authorities; nil without Paths.CA
	signer      struct {       // see Signer
		once sync.Once
		cert *x509.Certificate
	}
}

// Error says what is wrong with one of the files, or with two that don't fit each other.
type Error struct {
	Flag   string // of the commands: "--tls-ca", "--tls-cert", "--tls-key" or "--tls-cert and --tls-key"
	Reason string // names the file
	Cause  error  // may be nil
}

func (e *Error) Error() string { return e.Flag + ": " + e.Reason }
func (e *Error) Unwrap() error { return e.Cause }

const (
	flagCA   = "--tls-ca"
	flagCert = "--tls-cert"
	flagKey  = "--tls-key"
	flagPair = flagCert + " and " + flagKey
)

func wrong(flag, format string, args ...any) error {
	return &Error{Flag: flag, Reason: fmt.Sprintf(format, args...)}
}

// Read reads the files. It fails with *Error if one can't be read, if the key is not that of the certificate, or if the
// certificate has ended. Whether others will accept the certificate is told by Faults.
func (p Paths) Read() (*Set, error) {
	s := &Set{}
	if p.Cert != "" || p.Key != "" {
		cert, err := p.readPair()
		if err != nil {
			return nil, err
		}
		if end := cert.Leaf.NotAfter; time.Now().After(end) {
			return nil, wrong(flagCert, "the certificate in %s expired at %s: replace it with a new one", p.Cert, end.Format(time.RFC3339))
		}
		s.Certificate = cert
	}
	if p.CA != "" {
		list, err := ReadCertificates(p.CA)
		if err != nil {
			return nil, withFlag(flagCA, err)
		}
		s.Authorities, s.Pool = list, x509.NewCertPool()
		for _, c := range list {
			s.Pool.AddCert(c)
		}
	}
	return s, nil
}

// readPair reads the certificate and its key.
func (p Paths) readPair() (*tls.Certificate, error) {
	switch {
	case p.Cert == "":
		return nil, wrong(flagCert, "it is missing: %s is the key of a certificate", p.Key)
	case p.Key == "":
		return nil, wrong(flagKey, "it is missing: %s is a certificate, which can't be used without its private key", p.Cert)
	}
	certs, err := ReadCertificates(p.Cert)
	if err != nil {
		if _, swapped := ReadKey(p.Cert); swapped == nil && p.Cert != p.Key {
			return nil, wrong(flagPair, "%s is a key: the two files are in the wrong order", p.Cert)
		}
		return nil, withFlag(flagCert, err)
	}
	key, err := ReadKey(p.Key)
	if err != nil {
		return nil, withFlag(flagKey, err)
	}
	switch at := Owner(certs, key); {
	case at < 0:
		return nil, wrong(flagPair, "the key in %s does not match the certificate in %s: use the pair that was created together", p.Key, p.Cert)
	case at > 0:
		return nil, wrong(flagCert, "%s begins with the certificate of %q: put the one that belongs to %s first, followed by the CA certificates",
			p.Cert, nameOf(certs[0]), p.Key)
	}
	out := &tls.Certificate{PrivateKey: key, Leaf: certs[0]}
	for _, c := range certs {
		out.Certificate = append(out.Certificate, c.Raw)
	}
	return out, nil
}

// Owner returns which of the certificates a key belongs to; -1: none.
func Owner(certs []*x509.Certificate, key crypto.Signer) int {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return slices.IndexFunc(certs, func(c *x509.Certificate) bool { return ok && public.Equal(c.PublicKey) })
}

// ReadCertificates reads all certificates of a PEM file. It skips those that Go can't parse, as long as there are
// others: some lists of authorities have such certificates.
func ReadCertificates(file string) (out []*x509.Certificate, err error) {
	blocks, err := readBlocks(file)
	if err != nil {
		return nil, err
	}
	for _, b := range blocks {
		if b.Type != "CERTIFICATE" {
			continue
		}
		c, failed := x509.ParseCertificate(b.Bytes)
		if failed != nil {
			err = failed
			continue
		}
		out = append(out, c)
	}
	switch {
	case len(out) > 0:
		return out, nil
	case err != nil:
		return nil, fmt.Errorf("%s holds a damaged certificate: %w", file, err)
	case len(blocks) > 0:
		return nil, fmt.Errorf("%s holds no certificate, only: %s", file, strings.ToLower(blocks[0].Type))
	}
	return nil, fmt.Errorf("%s holds no certificate", file)
}

// ReadKey reads the first private key of a PEM file.
func ReadKey(file string) (crypto.Signer, error) {
	blocks, err := readBlocks(file)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(blocks, func(b *pem.Block) bool { return strings.HasSuffix(b.Type, "PRIVATE KEY") })
	if at < 0 {
		return nil, fmt.Errorf("%s holds no private key", file)
	}
	b := blocks[at]
	if b.Type == "ENCRYPTED PRIVATE KEY" || b.Headers["DEK-Info"] != "" {
		return nil, fmt.Errorf("the key in %s is encrypted with a password; \"openssl pkey -in %s -out FILE\" decrypts it", file, file)
	}
	key, err := parseKey(b.Bytes)
	if err != nil {
		return nil, fmt.Errorf("the key in %s can't be used: %w", file, err)
	}
	return key, nil
}

// parseKey parses a key in any of the forms that programs write.
func parseKey(der []byte) (crypto.Signer, error) {
	if key, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return key, nil
	}
	if key, err := x509.ParseECPrivateKey(der); err == nil {
		return key, nil
	}
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, err
	}
	if signer, ok := key.(crypto.Signer); ok {
		return signer, nil
	}
	return nil, fmt.Errorf("a %T can't sign", key)
}

// maxFile bounds what is read of a file. The system's list of all public authorities has 200 KiB.
const maxFile = 8 << 20

// readBlocks reads the blocks of a PEM file. Text between them is skipped.
func readBlocks(file string) (out []*pem.Block, err error) {
	text, err := readFile(file)
	if err != nil {
		return nil, err
	}
	for {
		b, rest := pem.Decode(text)
		if b == nil {
			break
		}
		out, text = append(out, b), rest
	}
	switch {
	case bytes.Contains(text, []byte("-----BEGIN ")):
		return nil, fmt.Errorf("%s is truncated: it is still being written, or was cut off", file)
	case len(out) > 0:
		return out, nil
	case len(text) == 0:
		return nil, fmt.Errorf("%s is empty: it holds no certificate and no key", file)
	case text[0] == 0x30: // the first byte of a certificate or key in DER
		return nil, fmt.Errorf("%s is in binary form (DER, PKCS #12), not PEM; openssl converts it", file)
	}
	return nil, fmt.Errorf("%s is not a PEM file: it holds no certificate and no key", file)
}

func readFile(file string) ([]byte, error) {
	if info, err := os.Stat(file); err == nil && info.Size() > maxFile {
		return nil, fmt.Errorf("%s has %d bytes: too large for a PEM certificate file", file, info.Size())
	}
	text, err := os.ReadFile(file)
	dir := filepath.Dir(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if _, missing := os.Stat(dir); errors.Is(missing, fs.ErrNotExist) {
			return nil, fmt.Errorf("%w: there is no directory %s", err, dir)
		}
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%w: it must belong to the user who runs this program", err)
	}
	return text, err
}

// withFlag makes an *Error of the error about a file.
func withFlag(flag string, err error) error {
	return &Error{Flag: flag, Reason: err.Error(), Cause: err}
}
