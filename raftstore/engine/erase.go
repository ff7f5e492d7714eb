package engine

import (
	"context"
	"errors"

	"github.com/locuskv/locus/internal/ids"
)

// Eraser is an engine that can guarantee that dropped versions are gone from its files.
type Eraser interface {
	// Erase removes the dead entries from all files: the tombstones at or below seq, and the versions that another
	// version at or below seq has replaced. It returns nil once they are gone and a crash cannot bring them back. It
	// calls progress from time to time with the bytes that it has yet to check. After an error or a restart, another
	// call reads all files again, but rewrites only those that still have dead entries.
	//
	// It returns ErrEraseInterrupted if ctx ends, the engine is closing, or the disk is too full. Other errors are
	// fatal.
	//
	// REQUIRES: the discard sequence has reached seq, and neither Rewrite nor another Erase is running.
	Erase(ctx context.Context, seq ids.Seq, progress func(left int64)) error
}

// ErrEraseInterrupted reports that Erase has to be called again.
var ErrEraseInterrupted = errors.New("engine: the erasure was interrupted")
