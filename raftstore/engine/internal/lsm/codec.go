package lsm

import (
	"github.com/dgraph-io/badger/v4/options"
	"github.com/dgraph-io/badger/v4/table"
)

// SetCodec sets the codec of the tables that Badger begins after the call.
//
// REQUIRES: WatchReads has been called, unless the codec is None.
func (t *Tree) SetCodec(codec options.CompressionType) {
	t.parts.Lock()
	defer t.parts.Unlock()
	t.codec.Store(uint32(codec))
	t.applyCodecLocked()
}

// Codec returns the argument of the last SetCodec.
func (t *Tree) Codec() options.CompressionType { return options.CompressionType(t.codec.Load()) }

// applyCodecLocked sets Badger's compression option to Codec, but to Snappy in place of zstd while a running compaction
// has dense input. Badger reads the option without a lock, once for each table. Go's memory model guarantees that such
// a read of a single word sees the old or the new value.
//
//go:norace
func (t *Tree) applyCodecLocked() {
	codec := t.Codec()
	for _, c := range t.parts.running {
		if c.dense {
			codec = min(codec, options.Snappy)
		}
	}
	t.options.Compression = codec
}

// SetBaseLevelSize sets the target size of the level that receives level 0. Badger reads this option without a lock,
// which is safe for the reason given at applyCodecLocked.
//
//go:norace
func (t *Tree) SetBaseLevelSize(bytes int64) { t.options.BaseLevelSize = bytes }

// plainSize is the size that a table has without compression, or its actual size if that is larger.
func plainSize(tb *table.Table) int64 {
	return max(tb.Size(), int64(tb.UncompressedSize())+int64(tb.IndexSize()))
}

// rewrittenSize estimates the size of a table after a compaction. Codecs are numbered from the weakest to the
// strongest.
func (t *Tree) rewrittenSize(tb *table.Table) int64 {
	if tb.CompressionType() > t.options.Compression { // unlike Codec, the option includes the fallback to Snappy
		return plainSize(tb)
	}
	return tb.Size()
}

// RewrittenBytes estimates the size of a level's tables after a compaction that drops nothing.
func (t *Tree) RewrittenBytes(level int) (bytes int64) {
	t.levels[level].each(func(tb *table.Table) { bytes += t.rewrittenSize(tb) })
	return bytes
}

// Sizes returns the bytes of all tables as they are stored, and without compression.
func (t *Tree) Sizes() (stored, plain int64) {
	for _, l := range t.levels {
		l.each(func(tb *table.Table) {
			stored += tb.Size()
			plain += plainSize(tb)
		})
	}
	return stored, plain
}
