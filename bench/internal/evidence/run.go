// Package evidence saves the histories of a run of "locus check", reads them again, and draws them.
//
//	Run.Write ─▶ lists.edn      Jepsen's operations for Elle's list-append model ─┬─▶ Read ─▶ Run
//	          ├▶ views.edn      the same, with whole views, and serializable only ─┤
//	          └▶ registers.edn  the same for Knossos's cas-register, key by key  ─┘
//	Run.Check ─▶ Findings ─▶ Run.Draw ─▶ one HTML page without scripts or links
//
// A history that was read gets the same verdict, with the same numbers of transactions, as the one that was written.
// Read accepts only what Write has written; it is not a general reader of EDN.
package evidence

import (
	"slices"
	"time"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/internal/base/lists"
)

// The names of the files in a directory of evidence.
const (
	ListsFile     = "lists.edn"
	ViewsFile     = "views.edn"
	RegistersFile = "registers.edn"
	PageFile      = "report.html"
)

// Run is what a run has recorded.
type Run struct {
	Transactions []history.Transaction // on lists
	Operations   []history.Operation   // on registers
	Faults       []Fault
	// Views has those of Transactions that write, and the reads of each snapshot as one transaction. Of two concurrent
	// writes, a snapshot may have only the later one. So Views is checked regardless of real time, and Transactions,
	// which is checked against real time, has the reads of a snapshot as one transaction for each list.
	Views []history.Transaction
	// Versioned says that the cluster promises that a timestamp names one version of a register.
	Versioned bool
	// Error is the error with which the run ended, which may concern a workload whose history is not saved. It is empty
	// if the run passed.
	Error string
}

// Fault is a fault that was injected or observed.
type Fault struct {
	Kind, What string
	At, Lasted time.Duration // on the clock of the histories
}

// Findings are the results of the checks of a Run.
type Findings struct {
	Lists, Registers error
	// Transactions counts the transactions that committed, and Operations the operations that were answered. The others
	// prove nothing on their own.
	Transactions, Operations int
	// File names the file with the transactions to which the error in Lists refers.
	File string
}

// Check checks the lists and the registers.
func (r *Run) Check() Findings {
	f := Findings{
		File:         ListsFile,
		Lists:        history.CheckAppends(r.Transactions),
		Registers:    r.checkRegisters(),
		Transactions: lists.Count(r.Transactions, committed),
		Operations:   lists.Count(r.Operations, func(o history.Operation) bool { return !o.Output.Unknown }),
	}
	if f.Lists == nil {
		f.Lists = CheckViews(r.Views)
		f.File = ViewsFile
	}
	if len(r.Transactions) == 0 { // only ViewsFile was read
		f.Transactions = lists.Count(r.Views, committed)
	}
	return f
}

func committed(t history.Transaction) bool { return t.Outcome == history.Committed }

// CheckViews checks that Run.Views is serializable.
func CheckViews(views []history.Transaction) error {
	return history.CheckAppends(lists.Map(views, func(t history.Transaction) history.Transaction {
		// If all transactions overlap, real time puts no order on them.
		t.Call = 0
		t.Return = 1
		return t
	}))
}

func (r *Run) checkRegisters() error {
	err := history.CheckRegisters(r.Operations, "")
	if err == nil {
		err = history.CheckValues(r.Operations)
	}
	if err == nil && r.Versioned {
		err = history.CheckVersions(r.Operations)
	}
	if err == nil {
		err = history.CheckKeys(r.Operations)
	}
	return err
}

// end returns the last instant of the run.
func (r *Run) end() (end history.Instant) {
	for _, t := range slices.Concat(r.Transactions, r.Views) {
		end = max(end, t.Call, t.Return%history.Never) // Never counts as 0
	}
	for _, o := range r.Operations {
		end = max(end, o.Call, o.Return%history.Never)
	}
	for _, f := range r.Faults {
		end = max(end, history.Instant(f.At+f.Lasted))
	}
	return end
}
