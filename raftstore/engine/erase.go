package engine

import (
	"context"
	"errors"

	"github.com/locuskv/locus/internal/ids"
)

// Eraser is an engine that can prove that dropped versions have left its files.
type Eraser interface {
	// Erase returns nil when no file has a tombstone at or below seq, or a version that another one at or below seq has
	// replaced, and a crash cannot bring them back. It calls progress from time to time with the bytes that it has yet to
	// check. After an error or a restart, another call reads all files again, but rewrites only those that still need it.
	//
	// It returns ErrEraseInterrupted if ctx ends, the engine is closing, or the disk is too full. Other errors are fatal.
	//
	// REQUIRES: the discard sequence has reached seq, and neither Rewrite nor another Erase is running.
	Erase(ctx context.Context, seq ids.Seq, progress func(left int64)) error
}

// ErrEraseInterrupted reports that Erase has to be called again.
var ErrEraseInterrupted = errors.New("engine: the erasure was interrupted")
