package tablefile

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"
)

func build(records, valueBytes int) []byte {
	b := table.NewTableBuilder(table.Options{BlockSize: 128, BloomFalsePositive: 0.01, TableSize: 1 << 20})
	defer b.Close()
	for i := range records {
		b.Add(y.KeyWithTs(fmt.Appendf(nil, "k%05d", i), uint64(i+1)), y.ValueStruct{Value: make([]byte, valueBytes)}, 0)
	}
	return bytes.Clone(b.Finish())
}

func write(t *testing.T, content []byte) *os.File {
	f, err := os.Create(filepath.Join(t.TempDir(), "000001.sst"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, f.Close()) })
	_, err = f.Write(content)
	require.NoError(t, err)
	return f
}

func TestEveryBitIsCovered(t *testing.T) {
	content := build(8, 10)
	f := write(t, content)
	var v Verifier
	var damage *DamageError
	require.NoError(t, v.Verify(f.Name()))
	for bit := range 8 * len(content) {
		flipped := bytes.Clone(content)
		flipped[bit/8] ^= 1 << (bit % 8)
		_, err := f.WriteAt(flipped, 0)
		require.NoError(t, err)
		require.ErrorAs(t, v.Verify(f.Name()), &damage, "bit %d", bit)
	}
	for size := len(content) - 1; size >= 0; size-- {
		require.NoError(t, f.Truncate(int64(size)))
		require.ErrorAs(t, v.Verify(f.Name()), &damage, "%d bytes", size)
	}
}

func TestBytesRead(t *testing.T) {
	content := build(1000, 3000)
	path := write(t, content).Name()
	for _, direct := range []bool{false, true} {
		read := 0
		v := Verifier{Direct: direct, Pace: func(n int) error { read += n; return nil }}
		info, err := v.VerifyTail(path)
		require.NoError(t, err)
		require.Equal(t, Info{Size: int64(len(content)), MaxVersion: 1000}, info)
		require.LessOrEqual(t, read, len(v.index)+5*alignment)
		require.NoError(t, v.Verify(path))
		require.InEpsilon(t, len(content), read, 0.05)
	}
}

func FuzzUnpack(f *testing.F) {
	block := build(1, 100)
	packed, err := y.ZSTDCompress(nil, block, ZstdLevel)
	require.NoError(f, err)
	f.Add(packed)
	f.Add(s2.EncodeSnappy(nil, block))
	f.Add(s2.EncodeSnappy(nil, make([]byte, 3*maxBlockBytes)))
	f.Fuzz(func(t *testing.T, stored []byte) {
		var buffer []byte
		unpack(&buffer, stored)
		require.LessOrEqual(t, len(buffer), max(len(stored), maxBlockBytes))
	})
}

func FuzzVerify(f *testing.F) {
	f.Add(build(8, 10))
	f.Fuzz(func(t *testing.T, content []byte) {
		var v Verifier
		path := write(t, content).Name()
		if _, err := v.VerifyTail(path); err != nil {
			require.ErrorAs(t, v.Verify(path), new(*DamageError))
		}
	})
}
