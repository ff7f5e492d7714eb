package history

import (
	"errors"
	"fmt"

	"github.com/locuskv/locus/internal/ophistory"
)

// Step is one operation of a transaction on a key that holds a list of numbers. Every list begins empty.
type Step struct {
	Key string
	// Append is the number that is appended, which no other step of the history appends. 0: the step is a read.
	Append uint64
	// List is what a read saw, the transaction's own earlier appends included. The checker does not modify it, so
	// steps may share its memory.
	List []uint64
}

func (s Step) String() string { return ophistory.Step(s).String() }

// Outcome is what a client knows about its transaction.
type Outcome int

// The outcomes.
const (
	Committed = Outcome(ophistory.Committed)
	// Aborted says that the transaction had no effect. Its reads are ignored, because they were never validated.
	Aborted = Outcome(ophistory.Aborted)
	// Indeterminate says that the transaction may commit at any time after its call, or never. Its Return is ignored.
	// If another transaction has read one of its appends, it has committed, and its reads count. So a read whose result
	// is unknown must be left out of its steps.
	Indeterminate = Outcome(ophistory.Indeterminate)
)

func (o Outcome) String() string { return ophistory.Outcome(o).String() }

// Transaction is one transaction of a client. A single get or a snapshot is a transaction that only reads.
type Transaction struct {
	Client       int
	Steps        []Step
	Outcome      Outcome
	Call, Return Instant
}

func (t Transaction) String() string { return t.shared().String() }

func (t Transaction) shared() ophistory.Transaction {
	steps := make([]ophistory.Step, len(t.Steps))
	for i, s := range t.Steps {
		steps[i] = ophistory.Step(s)
	}
	return ophistory.Transaction{
		Client: t.Client, Steps: steps, Outcome: ophistory.Outcome(t.Outcome),
		Call: ophistory.Instant(t.Call), Return: ophistory.Instant(t.Return),
	}
}

// Anomaly is a way in which a history fails to be strictly serializable. The names with a G are from Adya's thesis,
// "Weak Consistency" (1999).
type Anomaly string

// The anomalies.
const (
	GarbageRead           = Anomaly(ophistory.GarbageRead)
	DuplicateAppend       = Anomaly(ophistory.DuplicateAppend)
	AbortedRead           = Anomaly(ophistory.AbortedRead)
	IntermediateRead      = Anomaly(ophistory.IntermediateRead)
	IncompatibleOrders    = Anomaly(ophistory.IncompatibleOrders)
	InternalInconsistency = Anomaly(ophistory.InternalInconsistency)
	LostUpdate            = Anomaly(ophistory.LostUpdate)
	WriteCycle            = Anomaly(ophistory.WriteCycle)
	CircularFlow          = Anomaly(ophistory.CircularFlow)
	ReadSkew              = Anomaly(ophistory.ReadSkew)
	WriteSkew             = Anomaly(ophistory.WriteSkew)
	StaleRead             = Anomaly(ophistory.StaleRead)
	RealTimeOrder         = Anomaly(ophistory.RealTimeOrder)
)

// AppendError reports an anomaly. Its text calls the transaction with index i "Ti".
type AppendError struct {
	Anomaly Anomaly
	Key     string // a key that is involved
	// Transactions are the indexes of the transactions that are involved; of a cycle, in its order.
	Transactions []int
	// Reason explains the anomaly, and then lists the transactions, one on each line.
	Reason string
}

func (e *AppendError) Error() string { return fmt.Sprintf("history: %s: %s", e.Anomaly, e.Reason) }

// CheckAppends checks that transactions on lists are strictly serializable. An anomaly is reported as *AppendError;
// any other error means that the history is malformed. The result depends only on ts.
//
// The time is linear in the steps and in the lengths of the lists read, plus one sort of the transactions. A history
// should end with a read of every key: a lost append shows only in a later read.
func CheckAppends(ts []Transaction) error {
	shared := make([]ophistory.Transaction, len(ts))
	for i, t := range ts {
		shared[i] = t.shared()
	}
	err := ophistory.CheckAppends(shared)
	if e, ok := errors.AsType[*ophistory.AppendError](err); ok {
		return &AppendError{Anomaly: Anomaly(e.Anomaly), Key: e.Key, Transactions: e.Transactions, Reason: e.Reason}
	}
	return err
}
