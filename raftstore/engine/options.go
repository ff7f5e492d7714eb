package engine

import (
	"cmp"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/locuskv/locus/internal/base/vfs"
)

// BadgerOptions configure OpenBadger. The zero value of each field is its documented default.
type BadgerOptions struct {
	// Dir holds the engine's files and nothing else. It is created if it is missing. Required.
	Dir string
	// MemTableBytes is the size of one in-memory table, of which up to MemTables+1 are held. 15% of it is the
	// largest batch. Larger: fewer, larger flushes, and more memory. Default 64 MiB, at least 4 MiB.
	MemTableBytes int64
	// MemTables is how many full tables may wait to be flushed before Apply blocks. Default 2.
	MemTables int
	// MinBatchBytes is the batch size that the engine must accept, or it does not open. Entries are formed up to this
	// size, and an entry that no replica can apply would stop its range for ever. Default 4 MiB.
	MinBatchBytes int64
	// SkipVerify turns off the checks of tables that nobody reads: that of the newest tables at open, and the scrub.
	// Reads and compactions still notice damage (see doc.go).
	SkipVerify bool
	// Compression is the codec of new tables. Tables of every codec are readable, so it may change from one open to the
	// next. Default: none.
	Compression Compression
	// DeferCompression leaves new tables uncompressed until StartCompression is called.
	DeferCompression bool
	// Tuning adjusts how the engine uses memory and the disk.
	Tuning Tuning
	// Reserve is space on the engine's disk that is released when the disk is full. Default: none.
	Reserve *vfs.Reserve
	// Logger receives Badger's log messages. Default: they are dropped.
	Logger *slog.Logger

	tableTimeout time.Duration // set by tests only
	watchReads   bool          // there are compressed tables, or will be
}

const (
	defaultMemTableBytes = 64 << 20
	minMemTableBytes     = 4 << 20
	maxMemTableBytes     = 512 << 20
	defaultMemTables     = 2
)

// withDefaults fills what is zero.
func (o BadgerOptions) withDefaults() BadgerOptions {
	o.MemTableBytes = cmp.Or(o.MemTableBytes, defaultMemTableBytes)
	o.MemTables = cmp.Or(o.MemTables, defaultMemTables)
	o.MinBatchBytes = cmp.Or(o.MinBatchBytes, MinBatchBytes)
	if o.Reserve == nil {
		o.Reserve = vfs.NewReserve(filepath.Join(o.Dir, "none"), 0)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

// Validate names the first field that is out of its bounds.
func (o BadgerOptions) Validate() error {
	d := o.withDefaults()
	switch {
	case d.Dir == "":
		return fmt.Errorf("engine: Dir is required")
	case d.MemTableBytes < minMemTableBytes || d.MemTableBytes > maxMemTableBytes:
		return fmt.Errorf("engine: MemTableBytes %d must be between %d and %d", d.MemTableBytes, minMemTableBytes, maxMemTableBytes)
	case d.MemTables < 1 || d.MemTables > 16:
		return fmt.Errorf("engine: MemTables %d must be between 1 and 16", d.MemTables)
	case d.MinBatchBytes < 0:
		return fmt.Errorf("engine: MinBatchBytes %d must not be negative", d.MinBatchBytes)
	case !d.Compression.Valid():
		return fmt.Errorf("engine: Compression %q must be none, snappy or zstd", d.Compression)
	}
	return nil
}
