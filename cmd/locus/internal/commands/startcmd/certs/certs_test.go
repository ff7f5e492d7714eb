package certs

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/tlsfiles"
)

const hour = time.Hour

// authorityIn makes an authority for a test.
func authorityIn(t *testing.T, dir string) *Authority {
	t.Helper()
	_, err := CreateAuthority(dir, 100*hour)
	require.NoError(t, err)
	a, err := Open(dir)
	require.NoError(t, err)
	return a
}

func hostsOf(t *testing.T, typed ...string) Hosts {
	t.Helper()
	h, err := ParseHosts(typed)
	require.NoError(t, err)
	return h
}

func TestHosts(t *testing.T) {
	for typed, want := range map[string]string{
		"n1.example.com":         "n1.example.com localhost 127.0.0.1 ::1",
		"N1.Example.com.":        "n1.example.com localhost 127.0.0.1 ::1",
		"10.0.0.1,n1":            "n1 localhost 10.0.0.1 127.0.0.1 ::1",
		"[fe80::1]":              "localhost fe80::1 127.0.0.1 ::1",
		"::ffff:10.0.0.1":        "localhost 10.0.0.1 127.0.0.1 ::1",
		"localhost":              "localhost 127.0.0.1 ::1",
		"locus_node_1":           "locus_node_1 localhost 127.0.0.1 ::1",
		"münchen.example":        "xn--mnchen-3ya.example localhost 127.0.0.1 ::1",
		"*.db.example.com":       "*.db.example.com localhost 127.0.0.1 ::1",
		"":                       "at least one",
		"*":                      "a * must be",
		"*.com":                  "a * must be",
		"n*.example.com":         "a * must be",
		"a.*.example.com":        "a * must be",
		"n1:7400":                "give n1,",
		"[::1]:7400":             "give ::1,",
		"0.0.0.0":                "is a listen address",
		"::":                     "is a listen address",
		"fe80::1%eth0":           "give fe80::1",
		"10.0.0.300":             "neither a host name nor an IP address",
		"10.0.0.0/8":             "neither",
		"https://n1/":            "neither",
		"n1 n2":                  "neither",
		"-n1":                    "neither",
		"n1..example.com":        "neither",
		strings.Repeat("a", 64):  "neither",
		strings.Repeat("a.", 99): strings.Repeat("a.", 98) + "a localhost 127.0.0.1 ::1",
	} {
		h, err := ParseHosts([]string{typed})
		if err != nil {
			require.ErrorContains(t, err, want, typed)
			continue
		}
		require.Equal(t, want, strings.Join(tlsfiles.Names(&x509.Certificate{DNSNames: h.names, IPAddresses: h.ips}), " "), typed)
	}
}

// TestKeysArePrivateAndKept: only their owner can read keys, and no file is overwritten by mistake.
func TestKeysArePrivateAndKept(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "certs")
	a := authorityIn(t, dir)
	_, _, err := a.CreateNode(hostsOf(t, "n1", "10.0.0.1"), hour, false)
	require.NoError(t, err)
	_, err = a.CreateClient("Jürgen / ops", hour, false)
	require.NoError(t, err)

	before := make(map[string]string)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, entries, 6)
	for _, e := range entries {
		info, err := e.Info()
		require.NoError(t, err)
		if strings.HasSuffix(e.Name(), ".key") {
			require.Equal(t, os.FileMode(0o600), info.Mode(), e.Name())
		}
		text, err := os.ReadFile(filepath.Join(dir, e.Name()))
		require.NoError(t, err)
		before[e.Name()] = string(text)
	}
	_, err = CreateAuthority(dir, hour)
	require.ErrorIs(t, err, os.ErrExist)
	_, _, err = a.CreateNode(hostsOf(t, "n1"), hour, false)
	require.ErrorIs(t, err, os.ErrExist)
	_, err = a.CreateClient("Jürgen / ops", hour, false)
	require.ErrorIs(t, err, os.ErrExist)
	require.NoError(t, os.Remove(filepath.Join(dir, "client-Jürgen___ops.pem")))
	_, err = a.CreateClient("Jürgen / ops", hour, false)
	require.ErrorIs(t, err, os.ErrExist, "the key is there")
	for name, text := range before {
		now, err := os.ReadFile(filepath.Join(dir, name))
		require.True(t, err == nil && string(now) == text || strings.HasSuffix(name, "ops.pem"), name)
	}

	made, missing, err := a.CreateNode(hostsOf(t, "n1"), 1000*hour, true)
	require.NoError(t, err)
	require.Equal(t, []string{"10.0.0.1"}, missing, "the old certificate had this name too")
	require.Equal(t, a.Ends(), made.Leaf.NotAfter, "no certificate outlives its authority")
	info, err := os.Stat(made.Key)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode())
}

// TestNoAuthority: the error says why nothing can be signed in a directory.
func TestNoAuthority(t *testing.T) {
	parent := t.TempDir()
	dir := filepath.Join(parent, "certs")
	_, err := Open(dir)
	require.ErrorContains(t, err, "there is no CA in "+dir)
	authorityIn(t, dir)
	other := filepath.Join(parent, "other")
	authorityIn(t, other)

	key := filepath.Join(dir, "ca.key")
	require.NoError(t, os.Rename(key, key+".away"))
	_, err = Open(dir)
	require.ErrorContains(t, err, "ca.key is missing")
	require.NoError(t, os.Rename(filepath.Join(other, "ca.key"), key))
	_, err = Open(dir)
	require.ErrorContains(t, err, "does not match any CA certificate in")

	ended := filepath.Join(parent, "ended")
	_, err = CreateAuthority(ended, -hour)
	require.NoError(t, err)
	_, err = Open(ended)
	require.ErrorContains(t, err, "expired at")
}

// TestExamine: a user sees what certificates are for, and what is wrong with them.
func TestExamine(t *testing.T) {
	dir, foreign := t.TempDir(), t.TempDir()
	a, b := authorityIn(t, dir), authorityIn(t, foreign)
	node, _, err := a.CreateNode(hostsOf(t, "n1"), hour, false)
	require.NoError(t, err)
	ended, err := a.CreateClient("ended", -hour, false)
	require.NoError(t, err)
	eve, err := b.CreateClient("eve", hour, false)
	require.NoError(t, err)
	list, err := Examine([]string{filepath.Join(dir, "ca.pem"), node.Cert, ended.Cert, ended.Key})
	require.NoError(t, err)
	require.Len(t, list, 3)
	for i, want := range []string{"authority", "node", "client"} {
		require.Equal(t, want, list[i].Kind)
		require.NotEmpty(t, list[i].Key)
	}
	require.Empty(t, list[0].Problems)
	require.Empty(t, list[1].Problems)
	require.Len(t, list[2].Problems, 1)
	require.Contains(t, list[2].Problems[0], `the certificate of "ended" expired at`)

	moved := filepath.Join(dir, "eve.pem")
	require.NoError(t, os.Rename(eve.Cert, moved))
	require.NoError(t, os.Rename(ended.Key, filepath.Join(dir, "eve.key")))
	list, err = Examine([]string{moved})
	require.NoError(t, err)
	require.Len(t, list[0].Problems, 2)
	require.Contains(t, list[0].Problems[0], "unknown authority")
	require.Contains(t, list[0].Problems[1], "belongs to another certificate")
}

// TestExamineDespiteBrokenFile: a file that can't be read does not hide the others.
func TestExamineDespiteBrokenFile(t *testing.T) {
	dir := t.TempDir()
	made, err := authorityIn(t, dir).CreateClient("alice", hour, false)
	require.NoError(t, err)
	broken := filepath.Join(dir, "broken.pem")
	require.NoError(t, os.WriteFile(broken, []byte("broken"), 0o600))
	list, err := Examine([]string{broken, made.Cert})
	require.ErrorContains(t, err, "broken.pem is not a PEM file")
	require.Len(t, list, 1)
	require.Equal(t, "alice", list[0].Name)
}

// TestShortLived: nobody is asked to replace a certificate that was just made, however short its life is.
func TestShortLived(t *testing.T) {
	a := authorityIn(t, t.TempDir())
	for _, life := range []time.Duration{hour, 12 * hour, 365 * 24 * hour} {
		made, err := a.CreateClient("alice", life, true)
		require.NoError(t, err)
		require.False(t, tlsfiles.EndsSoon(made.Leaf, time.Now()), life)
		require.True(t, tlsfiles.EndsSoon(made.Leaf, time.Now().Add(life*95/100)), life)
	}
}
