package raftstore

import (
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// Transport sends messages to other stores. Its methods never block and report no result. Messages that can't be
// delivered are dropped.
type Transport interface {
	// Send sends messages to one store. The transport owns the envelopes from then on.
	Send(to ids.StoreID, envelopes []*locuspb.RaftEnvelope)
	// SendSnapshot streams a range's state. It calls done exactly once, with nil when the receiver has the snapshot on
	// disk and has accepted it. The transport closes r.
	SendSnapshot(to ids.StoreID, header *locuspb.SnapshotHeader, r SnapshotReader, done func(error))
}

// SnapshotReader yields the packed records of a snapshot in chunks.
type SnapshotReader interface {
	// Next returns the next chunk, and io.EOF after the last one. The caller owns the chunk.
	Next() ([]byte, error)
	Close() error
}

// SnapshotSink receives the chunks of an incoming snapshot (Store.BeginSnapshot).
type SnapshotSink interface {
	Write(chunk []byte) error
	// Finish makes the file durable and passes it to the replica. The snapshot is accepted once Finish returns nil.
	Finish() error
	Abort()
}

// Evaluator runs function calls: ordinary ones on the sequencer, optimistic and read-only ones beside it. The
// implementation must bound the time of a call.
type Evaluator interface {
	Evaluate(call *locuspb.CallRequest, tx Tx) (result *locuspb.CallResponse, err error)
}

// Tx is the data that a call can access: the range's state at the evaluation, overlaid with the call's own writes. Keys
// are global. Access to a key outside the range returns api.ErrNotOneGroup.
//
// REQUIRES: the Evaluator confines a call to the keys of its group. The store checks only the range's span.
type Tx interface {
	Get(key []byte) (value []byte, found bool, err error)
	// Scan calls f with packed batches of at most about 64 KiB, in key order, until f returns false. The batches leave
	// out the first strip bytes of each key.
	Scan(span keys.Span, strip int, f func(batch []byte) bool) error
	Put(key, value []byte, ttlMillis int64) error
	// Rewrite writes a value like Put, and keeps the expiry of the record that it replaces.
	Rewrite(key, value []byte) error
	Delete(key []byte) error
	Timestamp() hlc.Timestamp
	// CallID identifies the command uniquely and permanently: it consists of the session and the command's number.
	CallID() [24]byte
	// Range returns the id of the range that evaluates the call.
	Range() ids.RangeID
}

// View is a consistent snapshot of a range at one timestamp, for range functions. The caller must close it.
type View interface {
	Timestamp() hlc.Timestamp
	Get(key []byte) (value []byte, found bool, err error)
	// Scan calls f like Tx.Scan does. A batch is valid until f returns and must not be modified, because the scan cache
	// shows the same bytes to other readers.
	Scan(span keys.Span, strip int, f func(Batch) bool) error
	// Cells reads a span piece by piece, for functions whose results are remembered.
	Cells(span keys.Span, strip int, name string) (*Cells, error)
	Close()
}

// RangeInfo describes one replica as its store knows it.
type RangeInfo struct {
	Descriptor *topology.Descriptor
	Replica    ids.ReplicaID
	Leader     ids.StoreID // 0: not known
	Term       ids.Term
	// Leaseholder: this replica leads the range and has applied an entry of its own term.
	Leaseholder bool
	// LeaseUntil is the end of the lease on the store's monotonic clock; 0 if there is none. Until then the store may
	// answer reads without asking a quorum, and no other replica can be elected.
	LeaseUntil time.Duration
	Applied    ids.Index
	LastIndex  ids.Index
	Bytes      uint64 // approximate, of user keys and values
	Records    uint64 // approximate
	Closed     hlc.Timestamp
	// Sessions is the used fraction of the range's session table after its last command, or of its half for long
	// commands if that is fuller (rule B3). It may exceed 1 a little. It is set on the leaseholder only, and 0 until
	// that has evaluated a command.
	Sessions float64
	// Crowded: sessions that have not ended use about half of the table or more. Commands that may be retried for more
	// than two minutes may be refused soon. Set on the leaseholder only.
	Crowded bool
	// DeadTasks is the number of tasks that have failed too often, as of the last count (job_deadtasks.go). Set on the
	// leaseholder only.
	DeadTasks uint64
	// Settled: replicas that were removed from Descriptor are not needed as voters any more (see replica_retire.go).
	Settled bool
	// Damaged: a check has found that this replica differs from a majority of the voters. It serves nothing (rule O12).
	Damaged bool
	// LastWrite is a timestamp above which the range's data, locks, tasks and messages have not changed.
	LastWrite hlc.Timestamp
	// Merge is the merge attempt in which the range takes part. Merging says that there is one, and Frozen that the range
	// is its right side and serves no commands.
	Merge           MergeState
	Merging, Frozen bool
	// Progress has an element for each replica. It is set on the leader only.
	Progress []ReplicaProgress
}

// ReplicaProgress is what the leader knows of one replica.
type ReplicaProgress struct {
	Replica ids.ReplicaID
	Match   ids.Index
	Active  bool
	// Snapshotting: a snapshot is being sent to the replica.
	Snapshotting bool
	// Learner: the replica has no vote in the applied Raft configuration, which follows the descriptor.
	Learner bool
}
