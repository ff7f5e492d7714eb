package engine

import (
	"errors"
	"fmt"

	"github.com/locuskv/locus/internal/ids"
)

// Why a directory could not be opened as an engine; wrapped in *OpenError.
var (
	// ErrUnusable: the directory cannot be created, listed or written, or the path is not a directory.
	ErrUnusable = errors.New("directory is not usable")
	// ErrLocked: another process has the directory open.
	ErrLocked = errors.New("directory is in use by another process")
	// ErrNewerFormat: the directory was written by a release with another format, usually a later release.
	ErrNewerFormat = errors.New("directory was written in another format")
	// ErrCorrupt: what the directory holds cannot be what an engine wrote.
	ErrCorrupt = errors.New("directory is damaged")
)

// ErrOpenIterators is returned by Close while iterators are open: closing would unmap the files that they read.
var ErrOpenIterators = errors.New("engine: it can't be closed while iterators are open")

// LimitError refuses a batch, before anything of the call is written.
type LimitError struct {
	What  string // what is too large: "batch bytes", "batch operations", "key bytes", "value bytes"
	Seq   ids.Seq
	Got   int64
	Limit int64
}

func (e *LimitError) Error() string {
	return fmt.Sprintf("engine: %s of the batch at sequence %d are %d, the limit is %d", e.What, e.Seq, e.Got, e.Limit)
}

// KeyError refuses a key that no engine can hold: an empty one, or one of the reserved prefix.
type KeyError struct {
	Key    []byte
	Reason string
}

func (e *KeyError) Error() string { return fmt.Sprintf("engine: key %q %s", e.Key, e.Reason) }

// SequenceError refuses a batch whose sequence is not above everything committed before.
type SequenceError struct {
	Seq  ids.Seq
	Last ids.Seq
}

func (e *SequenceError) Error() string {
	return fmt.Sprintf("engine: batch at sequence %d does not follow sequence %d", e.Seq, e.Last)
}

// DiscardedError refuses a read at a sequence whose versions may have been dropped. A reader that registers its
// sequence before the discard sequence is chosen never gets it.
type DiscardedError struct {
	Seq     ids.Seq
	Discard ids.Seq // the oldest sequence that can be read
}

func (e *DiscardedError) Error() string {
	return fmt.Sprintf("engine: read at sequence %d, but versions below %d may be gone", e.Seq, e.Discard)
}

// OpenError says why a directory could not be opened as an engine.
type OpenError struct {
	Dir    string
	Detail string // empty, or which process has it open, or which format versions were found and expected
	Err    error  // one of the sentinels above, or Badger's error
}

func (e *OpenError) Error() string {
	text := fmt.Sprintf("engine: open %s: %v", e.Dir, e.Err)
	if e.Detail != "" {
		text += ": " + e.Detail
	}
	return explainNoMemory(text)
}

func (e *OpenError) Unwrap() error { return e.Err }

// openError classifies an error that was met while the files of a directory were checked.
func openError(dir string, err error) *OpenError {
	if errors.Is(err, ErrCorrupt) {
		return &OpenError{Dir: dir, Detail: err.Error(), Err: ErrCorrupt}
	}
	return &OpenError{Dir: dir, Detail: err.Error(), Err: ErrUnusable}
}

// DamageError says that a file does not hold what the engine wrote. It matches ErrCorrupt. Once an open engine has found
// damage, all of its reads and writes fail with this error, and its directory does not open again.
type DamageError struct {
	File   string `json:"file"`   // path; empty if the damage could not be located
	Offset int64  `json:"offset"` // the damage is at or behind this byte
	Reason string `json:"reason"`
}

func (e *DamageError) Error() string {
	if e.File == "" {
		return "a table is damaged: " + e.Reason
	}
	return fmt.Sprintf("file %s is damaged at offset %d: %s", e.File, e.Offset, e.Reason)
}

// Unwrap returns ErrCorrupt.
func (e *DamageError) Unwrap() error { return ErrCorrupt }
