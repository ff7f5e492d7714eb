package server

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// secret is a directory of files that are all replaced at once, in the way of Kubernetes: the files are links into
// ..data, which is a link to the directory with the current ones.
type secret struct {
	t    *testing.T
	dir  string
	made int
}

func newSecret(t *testing.T, files map[string]string) *secret {
	s := &secret{t: t, dir: t.TempDir()}
	s.replace(files)
	for name := range files {
		require.NoError(t, os.Symlink(filepath.Join("..data", name), filepath.Join(s.dir, name)))
	}
	return s
}

// replace copies files, by their new names, into the secret.
func (s *secret) replace(files map[string]string) {
	s.t.Helper()
	s.made++
	next := fmt.Sprint("..", s.made)
	require.NoError(s.t, os.Mkdir(filepath.Join(s.dir, next), 0o700))
	for name, from := range files {
		text, err := os.ReadFile(from)
		require.NoError(s.t, err)
		require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, next, name), text, 0o600))
	}
	link := filepath.Join(s.dir, "..data_tmp")
	require.NoError(s.t, os.Symlink(next, link))
	require.NoError(s.t, os.Rename(link, filepath.Join(s.dir, "..data")))
}

func (s *secret) files() TLSFiles {
	return TLSFiles{CA: filepath.Join(s.dir, "ca.pem"), Cert: filepath.Join(s.dir, "tls.crt"), Key: filepath.Join(s.dir, "tls.key")}
}

func secretFiles(ca string, f TLSFiles) map[string]string {
	return map[string]string{"ca.pem": ca, "tls.crt": f.Cert, "tls.key": f.Key}
}

// TestUnusableFilesAreLogged: changed files that a node can't use are logged, and the old ones stay.
func TestUnusableFilesAreLogged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ours, theirs := newAuthority(t, dir, "ca"), newAuthority(t, dir, "other")
	good, foreign := ours.issue(t, dir, "good"), theirs.issue(t, dir, "foreign")
	elsewhere := ours.issue(t, dir, "elsewhere", func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.IPv4(10, 0, 0, 1)} })
	text, err := os.ReadFile(good.Cert)
	require.NoError(t, err)
	half := filepath.Join(dir, "half.pem")
	require.NoError(t, os.WriteFile(half, text[:len(text)/2], 0o600))
	for _, c := range []struct {
		name  string
		files map[string]string
		want  string
	}{
		{"half written", secretFiles(ours.file, TLSFiles{Cert: half, Key: good.Key}), "is truncated"},
		{"a key of another certificate", secretFiles(ours.file, TLSFiles{Cert: good.Cert, Key: foreign.Key}), "does not match the certificate"},
		{"an authority that nobody trusts", secretFiles(ours.file, foreign), "signed by unknown authority"},
		{"an authority that did not sign the certificate", secretFiles(theirs.file, good), "signed by unknown authority"},
		{"all files of another authority", secretFiles(theirs.file, foreign), "others may not trust it yet"},
		{"another host", secretFiles(ours.file, elsewhere), "not for 127.0.0.1"},
		{"no authority", secretFiles(good.Key, good), "holds no certificate"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var log lockedBuffer
			s := newSecret(t, secretFiles(ours.file, good))
			creds, err := Options{TLS: s.files(), Listen: DefaultListen, Logger: slog.New(slog.NewTextHandler(&log, nil))}.credentials()
			require.NoError(t, err)
			before := creds.own.Files.Current()
			s.replace(c.files)
			eventually(t, "it is logged", func() bool { creds.own.Files.Current(); return log.String() != "" })
			require.Contains(t, log.String(), c.want)
			require.Contains(t, log.String(), "keeps using the old ones")
			now := creds.own.Files.Current()
			require.Equal(t, before.Certificate.Certificate, now.Certificate.Certificate)
			trusted := now.Authorities
			if c.name == "all files of another authority" { // a rotation begins by trusting both
				require.Len(t, trusted, 2)
				trusted = trusted[:1]
			}
			require.Equal(t, before.Authorities, trusted)

			s.replace(secretFiles(ours.file, ours.issue(t, t.TempDir(), "renewed", expiring(time.Now().Add(2*time.Hour)))))
			eventually(t, "the next files are taken", func() bool { return creds.own.Files.Current().Certificate.Leaf.Subject.CommonName == "renewed" })
		})
	}
}
