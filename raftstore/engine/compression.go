package engine

import (
	"testing"

	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/y"

	"github.com/locuskv/locus/raftstore/engine/internal/tablefile"
)

// Compression names the codec for the blocks of new tables. The empty string means NoCompression.
type Compression string

// The codecs.
const (
	NoCompression Compression = "none"
	Snappy        Compression = "snappy"
	Zstd          Compression = "zstd"
)

var codecs = map[Compression]options.CompressionType{Snappy: options.Snappy, Zstd: options.ZSTD}

// Valid reports whether c names a codec.
func (c Compression) Valid() bool { return c == "" || c == NoCompression || c.Enabled() }

// Enabled reports whether c compresses.
func (c Compression) Enabled() bool { return codecs[c] != options.None }

// StartCompression makes new tables use the configured codec, which BadgerOptions.DeferCompression has put off.
func (b *Badger) StartCompression() { b.tables.pacer.tree.SetCodec(codecs[b.compression]) }

// UncompressedSize returns what Size would be without compression.
func (b *Badger) UncompressedSize() int64 { return b.Size() + b.CompactionStats().SavedBytes }

// UncompressedSize returns an engine's size without compression, which is comparable with the lengths of its keys and
// values.
func UncompressedSize(e Engine) int64 {
	if c, ok := e.(interface{ UncompressedSize() int64 }); ok {
		return c.UncompressedSize()
	}
	return e.Size()
}

// Badger creates one zstd encoder and one decoder for the process, at their first use. Both have channels. If a test
// created them inside a synctest bubble, using them in another bubble would crash, so tests create them here.
func init() {
	if testing.Testing() {
		packed, _ := y.ZSTDCompress(nil, []byte{0}, tablefile.ZstdLevel)
		_, _ = y.ZSTDDecompress(nil, packed)
	}
}
