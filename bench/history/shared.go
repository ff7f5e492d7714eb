package history

import "github.com/locuskv/locus/internal/testutil/ophistory"

// Operations on registers. "go doc github.com/locuskv/locus/internal/testutil/ophistory" describes their fields.
type (
	// Operation is one operation of a client.
	Operation = ophistory.Operation
	// Input is the request of an operation.
	Input = ophistory.Input
	// Output is the answer to an operation.
	Output = ophistory.Output
	// Kind is the kind of an operation.
	Kind = ophistory.Kind
	// Value is the content of a register. The zero value means that the key does not exist.
	Value = ophistory.Value
	// Instant is a time on the recorder's monotonic clock, in nanoseconds.
	Instant = ophistory.Instant
	// LinearizabilityError reports that the history of one key is not linearizable, or could not be decided.
	LinearizabilityError = ophistory.LinearizabilityError
	// ValueError reports that a read returned a value that was never written, or that has another timestamp than its
	// writer was told.
	ValueError = ophistory.ValueError
)

// Never is the return time of an operation of unknown outcome.
const Never = ophistory.Never

// The kinds.
const (
	Get            = ophistory.Get
	Put            = ophistory.Put
	CompareAndSwap = ophistory.CompareAndSwap
	Delete         = ophistory.Delete
)

// RegisterModel is a register that begins without a value.
var RegisterModel = ophistory.RegisterModel

// Of returns an existing value.
func Of(data string) Value { return ophistory.Of(data) }

// Describe formats an operation as one line.
func Describe(in Input, out Output) string { return ophistory.Describe(in, out) }

// CheckRegisters checks the histories of all keys. Its verdict depends only on the histories, because the search is
// limited by steps and not by time. If a history is wrong, its visualization is written to the file picture, unless
// that is empty. The check is fast if no value is written to a key twice.
func CheckRegisters(ops []Operation, picture string) error {
	return ophistory.CheckRegisters(ops, picture)
}

// CheckVersions checks that a timestamp names one version of a key: all operations that report it have written or found
// the same value, and at most one has written. The error is a *ValueError.
func CheckVersions(ops []Operation) error { return ophistory.CheckVersions(ops) }

// Transactions on lists.
type (
	// Transaction is one transaction of a client. A single get or a snapshot is a transaction that only reads.
	Transaction = ophistory.Transaction
	// Step is one operation of a transaction on a key that holds a list of numbers. Every list begins empty.
	Step = ophistory.Step
	// Outcome is what a client knows about its transaction.
	Outcome = ophistory.Outcome
	// Anomaly is a way in which a history fails to be strictly serializable.
	Anomaly = ophistory.Anomaly
	// AppendError reports an anomaly. Its text calls the transaction with index i "Ti".
	AppendError = ophistory.AppendError
	// Dependency is a reason why one transaction must precede another.
	Dependency = ophistory.Dependency
)

// The outcomes.
const (
	Committed     = ophistory.Committed
	Aborted       = ophistory.Aborted
	Indeterminate = ophistory.Indeterminate
)

// The anomalies.
const (
	GarbageRead           = ophistory.GarbageRead
	DuplicateAppend       = ophistory.DuplicateAppend
	AbortedRead           = ophistory.AbortedRead
	IntermediateRead      = ophistory.IntermediateRead
	IncompatibleOrders    = ophistory.IncompatibleOrders
	InternalInconsistency = ophistory.InternalInconsistency
	LostUpdate            = ophistory.LostUpdate
	WriteCycle            = ophistory.WriteCycle
	CircularFlow          = ophistory.CircularFlow
	ReadSkew              = ophistory.ReadSkew
	WriteSkew             = ophistory.WriteSkew
	StaleRead             = ophistory.StaleRead
	RealTimeOrder         = ophistory.RealTimeOrder
)

// CheckAppends checks that transactions on lists are strictly serializable. An anomaly is reported as *AppendError;
// any other error means that the history is malformed. A history should end with a read of every key, because a lost
// append shows only in a later read.
func CheckAppends(ts []Transaction) error { return ophistory.CheckAppends(ts) }
