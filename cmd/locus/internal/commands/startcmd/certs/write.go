package certs

import (
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// writePair writes a certificate and its key. If one of the files exists and replace is not set, it fails with
// fs.ErrExist and writes nothing.
func writePair(c Created, certificate, key []byte, replace bool) error {
	if !replace {
		for _, name := range []string{c.Cert, c.Key} {
			if _, err := os.Lstat(name); err == nil {
				return &existsError{name}
			}
		}
	}
	// Crash: a key without its certificate is of no use, and a node that finds two that don't fit goes on with the old
	// ones. So the order does not matter.
	if err := write(c.Key, "PRIVATE KEY", key, 0o600, replace); err != nil {
		return err
	}
	err := write(c.Cert, "CERTIFICATE", certificate, 0o644, replace)
	if err != nil && !replace {
		_ = os.Remove(c.Key)
	}
	return err
}

// existsError reports a file that is not overwritten.
type existsError struct{ name string }

func (e *existsError) Error() string        { return e.name + " exists and is not overwritten" }
func (e *existsError) Is(target error) bool { return target == fs.ErrExist }

// write writes a new file, or replaces one as a whole: nodes read it at any time.
func write(name, kind string, der []byte, mode fs.FileMode, replace bool) error {
	if !replace {
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
		if errors.Is(err, fs.ErrExist) {
			return &existsError{name}
		}
		if err != nil {
			return err
		}
		return fill(f, kind, der)
	}
	f, err := os.CreateTemp(filepath.Dir(name), ".locus-cert-") // only its owner can read it
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	if err := errors.Join(f.Chmod(mode), fill(f, kind, der)); err != nil {
		return err
	}
	return os.Rename(f.Name(), name)
}

func fill(f *os.File, kind string, der []byte) error {
	return errors.Join(pem.Encode(f, &pem.Block{Type: kind, Bytes: der}), f.Sync(), f.Close())
}
