package engine

import (
	"fmt"

	"github.com/dgraph-io/badger/v4/options"
)

// Compression names the codec for the blocks of new tables. The empty string means NoCompression.
type Compression string

// The codecs.
const (
	NoCompression Compression = "none"
	Snappy        Compression = "snappy"
	Zstd          Compression = "zstd"
)

var codecs = map[Compression]options.CompressionType{"": options.None, NoCompression: options.None, Snappy: options.Snappy, Zstd: options.ZSTD}

// Validate returns an error unless c names a codec.
func (c Compression) Validate() error {
	if _, ok := codecs[c]; !ok {
		return fmt.Errorf("compression %q must be none, snappy or zstd", c)
	}
	return nil
}

// Enabled reports whether c compresses.
func (c Compression) Enabled() bool { return codecs[c] != options.None }

// StartCompression ends the effect of BadgerOptions.DeferCompression.
func (b *Badger) StartCompression() { b.tables.pacer.tree.SetCodec(codecs[b.compression]) }
