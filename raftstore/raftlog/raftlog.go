package raftlog

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/locuskv/locus/internal/ids"
)

// Write is what one group adds to the log in one frame. All parts are optional; together they are atomic. They take
// effect in the order of the fields. Create and Reset create a group, and Truncate and Destroy ignore a missing one;
// every other part of a Write to a missing group is an InvariantError, because a late write must not bring back a
// destroyed group.
type Write struct {
	Group ids.RangeID
	// Create creates a group that the log does not hold. If the log already holds state of the group, whatever it is,
	// Create is ignored: that happens when a split is replayed (rule E2). The other parts of the
	// Write take effect all the same, so anything that belongs only to the group's beginning must be in Create.
	Create *Create
	// Reset replaces the group's whole log, because a snapshot was applied: the log then begins after Index at Term,
	// and everything up to Index is committed. It creates the group if there is none. It is ignored if the log begins
	// at exactly that position already; any other position at or below the commit index is an InvariantError.
	Reset *Position
	// Entries have consecutive indexes, and replace whatever the group had at and after the first one's index. A gap,
	// an index at or below the truncated position, or one that is already committed is an InvariantError. The log keeps
	// the entries in its cache, so the caller must not change them afterwards.
	Entries []*raftpb.Entry
	// HardState, when not nil, replaces the group's. A term that falls or a second vote in one term is an
	// InvariantError; a lower commit index is ignored.
	HardState *raftpb.HardState
	// Commit is the group's commit index. Every Write with Entries repeats it (rule E3). The log keeps the highest.
	Commit ids.Index
	// Truncate drops the entries at and below Index; it must name the term of the entry at Index. The dropped entries
	// count as committed. It is ignored if the log is already truncated there, or has no such group.
	Truncate *Position
	// Meta is a record of the group that is kept until it is replaced. nil leaves it as it is, an empty value removes
	// it.
	Meta []byte
	// Destroy removes the group: entries, hard state, meta.
	Destroy bool
}

// Position is a place in a group's log.
type Position struct {
	Index ids.Index
	Term  ids.Term
}

// Create is the state with which a group begins: its log begins after Index at Term, its commit index is Index, and its
// hard state has the term Term and no vote.
type Create struct {
	Position
	Meta []byte
}

// StoreRecord is a record of the store as a whole. The log keeps the newest value of each kind and key.
type StoreRecord struct {
	Kind  byte
	Key   uint64
	Value []byte // empty removes it
}

// Batch is written as one frame: after a crash it is there whole or not at all.
type Batch struct {
	Groups []Write // in this order; a group may appear more than once
	Store  []StoreRecord
}

// Log is the log of all Raft groups of one store.
//
// Append, Sync, MarkEnd and Compact are called by one goroutine at a time (the store's log writer); all reads may run
// concurrently with them. An error of Append or Sync is fatal to the store: after a failed write or sync the content of
// the disk is unknown, so every later call fails with the same error (ErrFailed). Only an InvariantError, and the
// error about a batch that is larger than a frame, leave the log usable and unchanged.
type Log interface {
	// Append writes a frame and updates the in-memory index. Reads see it at once, but until Sync returns a crash may
	// lose it.
	Append(b *Batch) error
	// Sync makes everything appended so far durable.
	Sync() error
	// MarkEnd syncs, and then writes and syncs an empty frame that says so. From then on damage to anything appended
	// before can be told from a torn tail (rule E6). The store calls it when it has been idle for a moment. It does
	// nothing if nothing was appended since the last call.
	MarkEnd() error
	// Group is a group's state; ok is false where the log has none.
	Group(id ids.RangeID) (g GroupState, ok bool)
	// Bounds are a group's Before.Index and Last; both 0 where the log has none.
	Bounds(id ids.RangeID) (before, last ids.Index)
	// Groups lists the ids of all groups, ascending.
	Groups() []ids.RangeID
	// Entries reads [lo, hi): at most maxBytes, but at least one entry. It returns raft.ErrCompacted and
	// raft.ErrUnavailable as raft.Storage does, ErrNoGroup, or a *CorruptionError. Entries are immutable.
	Entries(id ids.RangeID, lo, hi ids.Index, maxBytes uint64) ([]*raftpb.Entry, error)
	// Term returns the term of an entry, or of the position before the first one. Its errors are those of Entries.
	Term(id ids.RangeID, i ids.Index) (ids.Term, error)
	// StoreRecords lists the current records of a kind, by ascending key.
	StoreRecords(kind byte) []StoreRecord
	// Size is the bytes of all segments; GroupSize the bytes of a group's entries.
	Size() int64
	GroupSize(id ids.RangeID) int64
	// Newest is the index before a group's newest entries: as many as take at most maxBytes, and at least one.
	Newest(id ids.RangeID, maxBytes int64) ids.Index
	// Compact drops or rewrites segments that hold mostly dead entries. It may append and sync. The work of one
	// call is bounded; the next call goes on. A writer that must not wait for it uses Compactor instead.
	Compact() error
	// Close marks the end and closes the files. The log can't be used afterwards.
	Close() error
}

// GroupState is what the log holds of a group, without its entries.
type GroupState struct {
	// HardState is the caller's own copy, never nil. Its commit index is the highest that any frame named.
	HardState *raftpb.HardState
	// Before is the position before the first entry.
	Before Position
	Last   ids.Index
	Meta   []byte // not to be changed
}
