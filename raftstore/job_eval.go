package raftstore

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore/internal/entry"
	"github.com/locuskv/locus/raftstore/internal/keyrecord"
)

// evalContext is the only access that jobs, tasks, messages, triggers, windows and schedules have to the batch under
// evaluation. It is valid on the sequencer, for the duration of one command.
//
// Invariant: everything that a command writes through it becomes part of one Raft entry, so the effects of a call and
// the record of its progress commit atomically. Writes are never rolled back: a command must run every check that can
// reject it before it writes.
type evalContext interface {
	// reader returns the state of the range, including the writes of this batch and of entries in flight.
	reader() *view
	// mayScan and mayWrite return ErrLocked if the command has to wait before it accesses the keys.
	mayScan(keys.Span) error
	mayWrite(key []byte) error
	// invoke runs a function and returns its effects without adding them to the entry.
	invoke(invocation) (effects, error)
	// emit adds effects to the entry. Their messages are stored under the key from until they are delivered.
	emit(out effects, from []byte, by cause)
	setRecord(*keyrecord.Record)
	dropRecord(*keyrecord.Record)
	// size returns the approximate size of the entry in bytes.
	size() int
	// forceEntry makes the batch propose an entry even if it writes nothing, which puts its timestamp in the log.
	forceEntry()
	// closeIfUnchanged closes the entry's own timestamp and returns true if span cannot have a change after since.
	closeIfUnchanged(span keys.Span, since hlc.Timestamp) bool
	// fail returns err. Unless it is nil, it is a storage error that stops the store, and failure returns it too.
	fail(err error) error
	failure() error
}

// jobEval evaluates one command of a job, task, message, trigger, window or schedule.
type jobEval struct {
	evalContext
	r    *Replica
	desc *topology.Descriptor
	ts   hlc.Timestamp // of the entry
}

func (e jobEval) elapsed() time.Duration { return e.r.seq.timer.Elapsed() }
func (e jobEval) full() bool             { return e.size() >= e.r.store.opts.MaxEntryBytes }

// invocation is a function call that the range starts by itself.
type invocation struct {
	call    *locuspb.CallRequest
	id      *locuspb.Session // the source of Tx.CallID
	only    keys.Span        // if set, the only keys that the call may write
	known   record           // if set, a record that the caller has already read
	attempt *attempt         // if set, a finished optimistic run, which is validated instead of running the function
	own     bool             // selects the limit for its messages; see Replica.roomFor
}

// effects are the writes and messages of a successful call.
type effects struct {
	writes []entry.DataWrite
	sent   []*locuspb.Message
}

// size estimates the bytes that the effects add to an entry, with their messages stored under the key from.
func (f effects) size(from []byte) (size int) {
	for _, w := range f.writes {
		size += w.Size()
	}
	for _, m := range f.sent {
		size += len(from) + proto.Size(m) + keys.WriteOverhead
	}
	return size
}
