package exporter

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
)

// namesIn lists a directory.
func namesIn(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	names := []string{}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// TestFileHasItsNameWhenComplete: until then nobody can take a part of an export for all of it.
func TestFileHasItsNameWhenComplete(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "f.jsonl")
	begin := func(replace bool) *File {
		f, err := Create(name, replace)
		require.NoError(t, err)
		_, err = f.Write([]byte(strings.Repeat("line\n", bufferSize))) // more than the buffer
		require.NoError(t, err)
		return f
	}
	f := begin(false)
	names := namesIn(t, dir)
	require.Len(t, names, 1)
	require.Contains(t, names[0], "f.jsonl.partial-")
	f.Fail(errors.New("no"))
	require.Empty(t, namesIn(t, dir))

	f = begin(false)
	require.NoError(t, f.Complete())
	require.Equal(t, []string{"f.jsonl"}, namesIn(t, dir))
	_, err := Create(name, false)
	require.EqualError(t, err, name+" exists; --replace replaces it once the export is complete")

	require.NoError(t, os.WriteFile(name, []byte("old"), 0o600))
	begin(true).Fail(errors.New("no"))
	old, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, "old", string(old))
	require.NoError(t, begin(true).Complete())
	require.Equal(t, []string{"f.jsonl"}, namesIn(t, dir))

	// Somebody else takes the name during the export.
	require.NoError(t, os.Remove(name))
	f = begin(false)
	require.NoError(t, os.WriteFile(name, []byte("theirs"), 0o600))
	require.ErrorContains(t, f.Complete(), "exists")
	theirs, err := os.ReadFile(name)
	require.NoError(t, err)
	require.Equal(t, "theirs", string(theirs))
	require.Equal(t, []string{"f.jsonl"}, namesIn(t, dir))
}

func TestReplaceFollowsLinks(t *testing.T) {
	dir := t.TempDir()
	target, link := filepath.Join(dir, "target"), filepath.Join(dir, "link")
	require.NoError(t, os.WriteFile(target, []byte("old"), 0o600))
	require.NoError(t, os.Symlink(target, link))
	f, err := Create(link, true)
	require.NoError(t, err)
	_, err = f.Write([]byte("new"))
	require.NoError(t, err)
	require.NoError(t, f.Complete())
	now, err := os.ReadFile(target)
	require.NoError(t, err)
	require.Equal(t, "new", string(now))
	require.Equal(t, []string{"link", "target"}, namesIn(t, dir))
}

func TestCompressionFollowsTheName(t *testing.T) {
	for name, unpack := range map[string]func(io.Reader) (io.Reader, error){
		"f.jsonl":     func(in io.Reader) (io.Reader, error) { return in, nil },
		"f.jsonl.gz":  func(in io.Reader) (io.Reader, error) { return gzip.NewReader(in) },
		"f.GZ":        func(in io.Reader) (io.Reader, error) { return gzip.NewReader(in) },
		"f.jsonl.zst": func(in io.Reader) (io.Reader, error) { return zstd.NewReader(in) },
	} {
		name = filepath.Join(t.TempDir(), name)
		f, err := Create(name, false)
		require.NoError(t, err)
		_, err = f.Write([]byte("line\n"))
		require.NoError(t, err)
		require.NoError(t, f.Complete())
		in, err := os.Open(name)
		require.NoError(t, err)
		text, err := unpack(in)
		require.NoError(t, err)
		got, err := io.ReadAll(text)
		require.NoError(t, err)
		require.Equal(t, "line\n", string(got))
		require.NoError(t, in.Close())
	}
}

func TestWrongNames(t *testing.T) {
	dir := t.TempDir()
	for name, want := range map[string]string{
		"":                             "empty",
		dir:                            "is a directory",
		filepath.Join(dir, "no", "f"):  "no such file or directory",
		filepath.Join(dir, "f.csv"):    "locus scan --output csv",
		filepath.Join(dir, "f.xlsx"):   "has lines of JSON",
		filepath.Join(dir, "f.csv.gz"): "has lines of JSON",
		filepath.Join(dir, "f.XZ"):     "name it .gz or .zst",
		filepath.Join(dir, "f.tar.7z"): "name it .gz or .zst",
	} {
		require.ErrorContains(t, Check(name, true), want)
		_, err := Create(name, true)
		require.ErrorContains(t, err, want)
	}
	require.Empty(t, namesIn(t, dir))
}

// TestFullDisk: a device that is always full stands for it. It is a stream, so its error comes from the same writes.
func TestFullDisk(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("there is no /dev/full")
	}
	f, err := Create("/dev/full", false)
	require.NoError(t, err)
	_, err = f.Write([]byte("line\n"))
	require.NoError(t, err)
	require.ErrorIs(t, f.Complete(), syscall.ENOSPC)
}

// TestStreamSaysThatItIsIncomplete: a program that reads a pipe sees only its end, however that came about.
func TestStreamSaysThatItIsIncomplete(t *testing.T) {
	var out strings.Builder
	f := Stream(&out)
	_, err := f.Write([]byte("line\n"))
	require.NoError(t, err)
	f.Fail(errors.New(`no "answer"`))
	require.Equal(t, "line\n{\"incomplete\":\"no \\\"answer\\\"\"}\n", out.String())
}
