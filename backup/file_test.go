package backup

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
)

var secret = []byte(strings.Repeat("secret", 8))

// TestEachBitCounts: no bit of a file can change without an error, sealed or not.
func TestEachBitCounts(t *testing.T) {
	content := []byte(strings.Repeat("some content", 10))
	for _, key := range [][]byte{nil, secret} {
		c := newCodec(key)
		file := c.encode(nil, planFile, "a/plan", content)
		got, err := c.decode(planFile, "a/plan", file, 1<<10)
		require.NoError(t, err)
		require.Equal(t, content, got)
		for bit := range 8 * len(file) {
			file[bit/8] ^= 1 << (bit % 8)
			_, err := c.decode(planFile, "a/plan", file, 1<<10)
			require.Error(t, err, "bit %d", bit)
			file[bit/8] ^= 1 << (bit % 8)
		}
		for size := range file {
			_, err := c.decode(planFile, "a/plan", file[:size], 1<<10)
			require.Error(t, err)
		}
		_, err = c.decode(manifestFile, "a/plan", file, 1<<10)
		require.ErrorIs(t, err, errForeign)
		_, err = c.decode(planFile, "a/plan", file, 100)
		require.ErrorIs(t, err, errTooLarge)
	}
}

// TestSmallFilesStaySmall: a file of some KiB can't take more memory than the largest file of its kind.
func TestSmallFilesStaySmall(t *testing.T) {
	c := newCodec(nil)
	file := c.encode(nil, dataFile, "x", make([]byte, maxContent-1))
	require.Less(t, len(file), 1<<20)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := c.decode(dataFile, "x", file, maxFileData)
	runtime.ReadMemStats(&after)
	require.ErrorIs(t, err, errTooLarge)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(2*maxFileData))
}

// TestSealedFiles: who has the storage can neither read the files nor change them, nor put one in the place of another.
func TestSealedFiles(t *testing.T) {
	sealed := newCodec(secret)
	open := newCodec(nil)
	other := newCodec([]byte(strings.Repeat("another", 8)))
	content := []byte(strings.Repeat("visible", 100))
	file := sealed.encode(nil, dataFile, "a/data/1", content)
	require.NotContains(t, string(file), "visible")
	require.NotEqual(t, file, sealed.encode(nil, dataFile, "a/data/1", content))
	_, err := open.decode(dataFile, "a/data/1", file, 1<<10)
	require.ErrorIs(t, err, errSealed)
	_, err = other.decode(dataFile, "a/data/1", file, 1<<10)
	require.ErrorIs(t, err, errOtherKey)
	_, err = sealed.decode(dataFile, "a/data/2", file, 1<<10)
	require.ErrorIs(t, err, errOtherKey)
	_, err = sealed.decode(dataFile, "a/data/1", open.encode(nil, dataFile, "a/data/1", content), 1<<10)
	require.ErrorIs(t, err, errUnsealed)
}

// TestFilesAreFramesOfZstd: other programs can read files that are not sealed.
func TestFilesAreFramesOfZstd(t *testing.T) {
	unpacker, err := zstd.NewReader(bytes.NewReader(newCodec(nil).encode(nil, planFile, "a", []byte("content"))))
	require.NoError(t, err)
	defer unpacker.Close()
	var got bytes.Buffer
	_, err = got.ReadFrom(unpacker)
	require.NoError(t, err)
	require.Equal(t, "content", got.String())
}

func TestKeyFiles(t *testing.T) {
	dir := t.TempDir()
	write := func(content string) string {
		name := filepath.Join(dir, "key file")
		require.NoError(t, os.WriteFile(name, []byte(content), 0o600))
		return name
	}
	for content, want := range map[string]string{
		"":                        "has 0 bytes, and a key has 32 to 4096: make one with openssl rand -hex 32",
		strings.Repeat("a", 31):   "has 31 bytes",
		strings.Repeat("a", 4097): "has more than 4096 bytes",
	} {
		_, err := Open(dir, Options{KeyFile: write(content)})
		require.ErrorContains(t, err, want)
	}
	for _, name := range []string{dir, filepath.Join(dir, "none")} {
		_, err := Open(dir, Options{KeyFile: name})
		require.ErrorContains(t, err, "key file: ")
	}
	_, err := Open(dir, Options{KeyFile: os.DevNull}) // as the output of a command that failed
	require.ErrorContains(t, err, "has 0 bytes")
	key, err := readKey(write(strings.Repeat("a", 32) + "\r\n"))
	require.NoError(t, err)
	require.Equal(t, strings.Repeat("a", 32), string(key))
}

// FuzzDecode: whatever bytes a repository has, reading them ends with an error, and within the limit of memory.
func FuzzDecode(f *testing.F) {
	plain, sealed := newCodec(nil), newCodec(secret)
	f.Add(plain.encode(nil, planFile, "a", []byte(`{"backup":"x"}`)))
	f.Add(sealed.encode(nil, planFile, "a", []byte(`{}`)))
	f.Add(plain.encode(nil, planFile, "a", make([]byte, 1<<20))) // a thousand times as large as the file
	f.Fuzz(func(t *testing.T, file []byte) {
		for _, c := range []*codec{plain, sealed} {
			content, err := c.decode(planFile, "a", file, 1<<10)
			require.True(t, err != nil || len(content) <= 1<<10)
			var m manifest
			if err == nil && parse(content, &m) == nil && m.check(m.Cluster, m.Backup) == nil {
				m.info()
			}
			// What follows a right header and checksum is as hostile.
			_, _ = c.unpacker.DecodeAll(file, nil)
		}
	})
}

func BenchmarkEncode(b *testing.B) {
	content := make([]byte, 0, 4<<20)
	for rng := rand.New(rand.NewPCG(1, 2)); len(content) < 4<<20; {
		content = append(content, `{"user":`...)
		content = append(content, byte('0'+rng.IntN(10)), byte('0'+rng.IntN(10)), byte('0'+rng.IntN(10)))
		content = append(content, `,"state":"active"},`...)
	}
	for name, key := range map[string][]byte{"plain": nil, "sealed": secret} {
		b.Run(name, func(b *testing.B) {
			c := newCodec(key)
			b.SetBytes(int64(len(content)))
			b.ReportAllocs()
			var file []byte
			for b.Loop() {
				file = c.encode(file[:0], dataFile, "a", content)
			}
		})
	}
}

// TestPacedFiles: a file that was compressed with pauses is read like any other.
func TestPacedFiles(t *testing.T) {
	content := bytes.Repeat([]byte("some content, "), 100_000)
	for _, c := range []*codec{newCodec(nil), newCodec(secret)} {
		paused := 0
		file := c.encodePaced(nil, formatVersion, dataFile, "a", content, func(n int) { paused += n })
		require.Equal(t, len(content)/packedAtOnce*packedAtOnce, paused)
		got, err := c.decode(dataFile, "a", file, int64(len(content)))
		require.NoError(t, err)
		require.Equal(t, content, got)
	}
}
