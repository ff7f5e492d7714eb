package jobeval

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/raftstore/internal/entry"
)

// Eval evaluates one command on a range's sequencer. It is valid for the duration of that command.
//
// Invariant: everything that a command writes to the Entry becomes part of one Raft entry, so the effects of a call and
// the record of its progress commit atomically. Writes are never rolled back: a command must run every check that can
// reject it before it writes.
type Eval struct {
	// Reader shows the range with the writes of this entry and of the entries in flight.
	Reader
	Locks
	Entry
	Range
	Span keys.Span     // of the range
	TS   hlc.Timestamp // of the entry
	// MaxEntryBytes is the size from which an entry takes no more work. MaxCommandBytes bounds the writes of one command.
	MaxEntryBytes, MaxCommandBytes int
	// Windows is nil if the store does not support window jobs.
	Windows Windows
}

// Full reports whether the entry has reached its size limit.
func (e Eval) Full() bool { return e.Size() >= e.MaxEntryBytes }

// Reader reads one state of a range. Its errors are those of the storage.
type Reader interface {
	// Scan calls f with the live records of span in key order, until f returns false. Key and Value are valid only during
	// the call.
	Scan(span keys.Span, f func(Record) bool) error
	// Record returns a key record, or nil if there is none.
	Record(kind keyrecord.Kind, key, id []byte) (*keyrecord.Record, error)
	// Records calls f with the key records of one kind that belong to keys in span, in order, until f returns false.
	Records(kind keyrecord.Kind, span keys.Span, f func(*keyrecord.Record) bool) error
}

// Locks returns ErrLocked if the command has to wait before it accesses keys.
type Locks interface {
	MayScan(keys.Span) error
	MayWrite(key []byte) error
}

// ErrLocked stops a command at a key that it can't access yet. If the command returns it, the sequencer evaluates the
// command again when the key is free.
var ErrLocked = &api.RetryError{Reason: "a transaction has locked a key"}

// Entry is the Raft entry that the sequencer is building.
type Entry interface {
	// Emit adds effects to the entry. Their messages are stored under the key from until they are delivered.
	Emit(out Effects, from []byte, by Cause)
	SetRecord(*keyrecord.Record)
	DropRecord(*keyrecord.Record)
	// Size returns the approximate size of the entry in bytes.
	Size() int
	// CloseIfUnchanged closes the entry's own timestamp and returns true if span cannot have a change after since.
	CloseIfUnchanged(span keys.Span, since hlc.Timestamp) bool
	// Fail returns err. Unless it is nil, it is a storage error that stops the store, and Failure returns it too.
	Fail(err error) error
	Failure() error
}

// Range is the leaseholder on which a command is evaluated.
type Range interface {
	// Invoke runs a function and returns its effects without adding them to the entry.
	Invoke(Invocation) (Effects, error)
	// Elapsed reads a monotonic clock.
	Elapsed() time.Duration
	// RoomFor returns an error if the range has no room for another task or message of a client or job (rule Q4).
	RoomFor() error
	// RoomForParts returns an error if too many parts of a window job are undelivered.
	RoomForParts(job []byte) error
	// RoomOnDisk returns an error if a nearly full disk takes no new data at a key (rule A9).
	RoomOnDisk(key []byte) error
	// MayBypass returns an error if only tables may write a key (rule A12). Invoke asks that for the writes of a function.
	MayBypass(key []byte) error
	// Misrouted returns the error for a command whose keys are in another range.
	Misrouted() error
}

// Record is a user's record.
type Record struct {
	Key     []byte
	Value   []byte
	TS      hlc.Timestamp
	Expires hlc.Timestamp
}

// CallIDLen is the length of the id of a call, and so of the id of a task or a message.
const CallIDLen = 24

// Invocation is a function call that the range starts by itself.
type Invocation struct {
	Call  *locuspb.CallRequest
	ID    []byte    // what Tx.CallID returns
	Only  keys.Span // if set, the only keys that the call may write
	Known Record    // if set, a record that the caller has already read
	Own   bool      // it is the call of a message, and has a higher limit for its own (rule Q4)
	Depth uint32    // of that message (rule Q8)
}

// Effects are the writes and messages of a successful call.
type Effects struct {
	Writes []entry.DataWrite
	Sent   []*locuspb.Message
}

// AddData reports whether the effects put a record or send a message.
func (f Effects) AddData() bool {
	return len(f.Sent) > 0 || slices.ContainsFunc(f.Writes, func(w entry.DataWrite) bool { return !w.Delete })
}

// Size estimates the bytes that the effects add to an entry, with their messages stored under the key from.
func (f Effects) Size(from []byte) (size int) {
	for _, w := range f.Writes {
		size += w.Size()
	}
	for _, m := range f.Sent {
		size += len(from) + proto.Size(m) + keys.WriteOverhead
	}
	return size
}

// Cause says why a key was written. The zero value is that of a client's command.
//
// Rule Y6: A change records its cause.
// For each key written by a trigger, task or message, the entry records the job and the length of the chain of calls
// that led to it. A trigger skips its own writes unless it is Recursive. The 17th call in a chain becomes a dead task.
//
// Without it: a trigger that updates each changed record loops forever.
//
// Tests: TestY6ChainsEnd, TestTriggerLoopsEnd; simulation.
type Cause struct {
	Job   string // the trigger whose function has written the key
	Depth uint32 // the number of calls that led to it, by triggers and messages
}

// MaxDepth bounds chains of triggers and messages. A call beyond it becomes a dead task.
const MaxDepth = 16
