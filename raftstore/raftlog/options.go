package raftlog

import (
	"cmp"
	"fmt"
	"log/slog"

	"github.com/locuskv/locus/internal/base/vfs"
)

// Options of a log. FS and Dir are required; the zero value of the rest is the default.
type Options struct {
	FS  vfs.FS
	Dir string
	// SegmentSize is a segment file's size in bytes. Space is freed in units of this size, and each segment begins with
	// a copy of the state of all groups. Default 64 MiB; at least 4 KiB, at most 1 GiB. A batch that does not fit gets
	// a larger segment of its own.
	SegmentSize int64
	// CacheBytes bounds the memory of the newest entries, which are read without file I/O. Default 32 MiB; negative: no
	// cache.
	CacheBytes int64
	// Logger receives messages about torn tails and dropped segments. Default: they are dropped.
	Logger *slog.Logger
}

const (
	defaultSegmentSize = 64 << 20
	minSegmentSize     = 4 << 10
	maxSegmentSize     = 1 << 30
	defaultCacheBytes  = 32 << 20
)

// Validate fills in the defaults, and returns an error for an invalid option.
func (o *Options) Validate() error {
	if o.FS == nil || o.Dir == "" {
		return fmt.Errorf("raftlog: options need a file system and a directory")
	}
	o.SegmentSize = cmp.Or(o.SegmentSize, defaultSegmentSize)
	if o.SegmentSize < minSegmentSize || o.SegmentSize > maxSegmentSize {
		return fmt.Errorf("raftlog: segment size %d is not within [%d, %d]", o.SegmentSize, minSegmentSize, maxSegmentSize)
	}
	o.CacheBytes = cmp.Or(o.CacheBytes, defaultCacheBytes)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return nil
}
