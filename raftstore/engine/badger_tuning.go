package engine

import (
	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"
)

// badgerOptions sets the options that differ from Badger's defaults.
func badgerOptions(o BadgerOptions, log badger.Logger) badger.Options {
	const (
		maxThreshold   = 1 << 20 // Badger's upper bound of ValueThreshold
		batchShare     = 15      // percent of a memtable that one transaction may fill, in Badger
		minVlogBytes   = 1 << 20 // the value log stays empty; Badger maps twice this size
		numGoroutines  = 2       // used only by Badger's streams, which are not used here
		fewestCompacts = 2       // Badger refuses one; more would take CPU time from requests on two cores
	)
	b := badger.DefaultOptions(o.Dir).WithLogger(log)

	// The Raft log is what makes writes durable (see Sync).
	b.SyncWrites = false
	// The caller orders all writes, so there are no conflicts.
	b.DetectConflicts = false
	b.NumVersionsToKeep = 1 // at and below the discard sequence

	b.MemTableSize = o.MemTableBytes
	b.NumMemtables = o.MemTables
	t := o.Tuning.withDefaults()
	b.NumLevelZeroTables, b.NumLevelZeroTablesStall = t.Level0Tables, stallDebt*t.Level0Tables
	b.BaseLevelSize = int64(t.BaseMemTables) * o.MemTableBytes
	// Tables have the same size in all levels, because that size bounds the memory of compactions.
	b.BaseTableSize, b.TableSizeMultiplier = t.TableBytes, 1
	// Twice Badger's default halves the indexes, which are read at each open and should stay in the page cache.
	b.BlockSize = 8 << 10
	if o.Compression == Snappy {
		// A get decodes a whole block. With 8 KiB it takes three times the CPU time of a plain get, and saves a tenth of the space.
		b.BlockSize = 4 << 10
	}
	b.NumCompactors = fewestCompacts // compactionGuard.onCompacted relies on there being two
	b.NumGoroutines = numGoroutines
	// No value goes to the value log: its garbage collection has lost and resurrected data before, and reads
	// do not follow pointers into it.
	b.ValueThreshold = min(maxThreshold, o.MemTableBytes*batchShare/100)
	b.ValueLogFileSize = minVlogBytes
	b.CompactL0OnClose = false

	// Badger checks each block when it reads it. verifyTables checks whole tables at open, because Badger's own check
	// panics when it finds damage.
	b.ChecksumVerificationMode = options.OnBlockRead
	b.VerifyValueChecksum = true
	b.Compression = options.None // until StartCompression
	// No block cache. A block of an uncompressed table is a sub-slice of the mapped file, and Badger 4.9.6 counts its
	// capacity, which reaches to the end of the file: some megabytes for a block of 4 KiB. So a cache of 64 MiB held
	// ten blocks.
	b.BlockCacheSize = 0
	if o.watchReads {
		b.BlockCacheSize = 1 // holds nothing, and exists for lsm.Tree.WatchReads
	}
	b.MetricsEnabled = false

	b.ExternalMagicVersion = FormatVersion
	b.BypassLockGuard = true // dirLock holds the same lock, with a clearer error
	return b
}
