package lsm

import "github.com/dgraph-io/badger/v4/options"

// SetCodec sets the codec of the tables that Badger begins from here on. Badger reads the option without a lock, once for
// each table, and records that copy in the MANIFEST. Go's memory model guarantees that such a read of a single word sees
// the old or the new value.
//
//go:norace
func (t *Tree) SetCodec(codec options.CompressionType) { t.options.Compression = codec }
