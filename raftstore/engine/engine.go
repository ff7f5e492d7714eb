package engine

import (
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Op is one write of a batch.
type Op struct {
	Key    []byte
	Value  []byte // ignored for a delete
	Delete bool
}

// Batch is a set of writes at one sequence. A key stands in it at most once.
type Batch struct {
	Seq ids.Seq // above every sequence committed before; assigned by the caller
	Ops []Op
}

// Limits bound one batch; a larger one is refused by Apply with *LimitError before anything is written.
// MaxKeyLen and MaxValueLen bound its parts in the same way.
type Limits struct {
	MaxBatchBytes int64 // as Batch.Bytes counts
	MaxBatchOps   int64
}

// Engine is versioned ordered storage: a version of a key is the apply sequence of the batch that wrote it.
//
// Apply is called by one goroutine at a time; everything else is safe for concurrent use. Any error of
// Apply, Sync or an iterator is fatal to the store: the caller stops, it never retries.
type Engine interface {
	// Apply commits the batches in order and returns when all of them are visible. Until it returns, a reader at or
	// above their sequences may see a part of a batch, so readers choose only sequences that Apply has returned for.
	// The caller may reuse keys and values afterwards.
	//
	// What Apply wrote is durable only after Sync. Of the batches applied since the last Sync, a crash keeps an
	// arbitrary set: see Undo. Badger keeps each one whole, but behind a write buffer it may keep parts of them.
	Apply(batches []Batch) error
	// Get reads the newest version of key at or below seq. The value is a copy that the caller owns.
	// found is false for a missing key and for a tombstone; version is then the tombstone's, or 0.
	// A seq below the discard sequence is refused with *DiscardedError, here and by iterators.
	Get(key []byte, seq ids.Seq) (value []byte, version ids.Seq, found bool, err error)
	// NewIterator iterates over span as of seq. Close it.
	NewIterator(o IterOptions) Iterator
	// Versions calls f with each version of the keys of span that is above after and at most upTo, tombstones too, until f
	// returns false. Keys come in order, and the versions of a key newest first. A Record is valid until f returns. An
	// after below the discard sequence is refused with *DiscardedError.
	Versions(span keys.Span, after, upTo ids.Seq, f func(Record) bool) error
	// Sync makes everything that Apply returned for durable (files and directory).
	Sync() error
	// Undo restores every key to its state at seq. It writes batches at new sequences, above every sequence in the
	// engine, and returns the last one that it used. Call it after a crash, before anything else. The sequences above
	// seq, up to and including last, are then an undone interval: no reader may choose one of them. Versions at and
	// below seq stay. Undo may be interrupted anywhere and run again. In that case, and after another crash before the
	// next checkpoint, the new interval replaces the earlier one that began at the same seq.
	Undo(seq ids.Seq) (last ids.Seq, err error)
	// MaxSeq is the highest sequence that the engine holds. After a reopening it may be lower than what was applied:
	// the batch was empty or lost in the crash, or it was a tombstone at or below the discard sequence and has been dropped.
	MaxSeq() ids.Seq
	// SetDiscard sets the discard sequence. Of each key the engine keeps the versions above seq and the newest one at
	// or below it, unless that one is a tombstone; it may drop all others. After an open nothing is dropped before the
	// first call. The discard sequence never falls: a lower seq is ignored. It must not pass the checkpoint, because
	// Undo needs the versions that were there.
	SetDiscard(seq ids.Seq)
	// Reclaim frees the space of versions and tombstones that may be dropped, as far as they are in files. It may take
	// as long as rewriting all of the store's files, and everything else goes on meanwhile. Under a heavy write load it
	// may return early: the compactions that those writes cause free the rest.
	Reclaim() error
	// Limits of a batch.
	Limits() Limits
	// Size estimates the bytes on disk.
	Size() int64
	// Close is an orderly stop; nothing may be called afterwards. It returns ErrOpenIterators while iterators are open.
	Close() error
}

// IterOptions choose which versions an iterator returns.
type IterOptions struct {
	Span    keys.Span // engine keys
	Seq     ids.Seq   // newer versions are not visible
	Reverse bool
	// Tombstones: deleted keys are returned too, with Deleted() true.
	Tombstones bool
	// Since: only keys whose visible version is above it are returned. 0: all.
	Since ids.Seq
}

// Record is the iterator's current record. Key and Value are valid until the iterator's next call; Value is set only if
// the record is not deleted.
type Record struct {
	Key, Value []byte
	Version    ids.Seq
	Deleted    bool
}

// Iterator is positioned on the first key when it is created. Key and Value are valid until the next call.
type Iterator interface {
	Valid() bool
	Key() []byte
	Value() []byte
	Version() ids.Seq
	Deleted() bool
	// Record returns all of the above in one call, which is cheaper for callers that need them for many records.
	Record() Record
	Next()
	Seek(key []byte) // forward: first key >= key; reverse: last key < key
	// Later returns the lowest version above Seq that the iterator has walked over since the last call, of any key,
	// visible or not; 0 if there was none. For a key with many versions the result may be lower than the real one.
	// Versions that are applied after the iterator has passed their place may be missing.
	Later() ids.Seq
	Err() error
	Close()
}
