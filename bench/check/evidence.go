package check

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/bench/internal/evidence"
	"github.com/locuskv/locus/internal/base/lists"
)

// writeEvidence writes the histories of the lists and the registers to dir, and the page that shows them. result is the
// error with which the run ends, if any. Both histories are checked again for the page, because the run stops checking
// at its first violation.
// REQUIRES: the load has stopped.
func (l *Load) writeEvidence(dir string, faults []Incident, result error) (files []string, err error) {
	run := evidence.Run{Operations: l.clock.Operations(), Versioned: l.register.versioned}
	run.Faults = lists.Map(faults, func(i Incident) evidence.Fault {
		return evidence.Fault{Kind: string(i.Fault), What: i.What, At: i.At, Lasted: i.Lasted}
	})
	if l.transactions != nil {
		run.Transactions = l.transactions.recorded()
		run.Views = l.transactions.views()
	}
	if result != nil {
		run.Error = result.Error()
	}

	if err := run.Write(dir); err != nil {
		return nil, fmt.Errorf("writing the history: %w", err)
	}
	files = []string{
		filepath.Join(dir, evidence.ListsFile),
		filepath.Join(dir, evidence.ViewsFile),
		filepath.Join(dir, evidence.RegistersFile),
	}

	page := filepath.Join(dir, evidence.PageFile)
	if err := run.Draw(page, run.Check()); err != nil {
		return files, fmt.Errorf("writing the page: %w", err)
	}
	return append(files, page), nil
}

// HistorySummary describes a saved history.
type HistorySummary struct {
	Transactions int             `json:"transactions"`        // on lists, committed
	Operations   int             `json:"register_operations"` // answered
	Faults       int             `json:"faults"`
	Anomaly      history.Anomaly `json:"anomaly,omitempty"` // of the lists
	// RunError is the error with which the run ended. It may concern a workload whose history is not saved.
	RunError string `json:"run_error,omitempty"`
	Page     string `json:"page,omitempty"` // the page that was written
}

// Recheck checks a saved history without a cluster. path is the directory that a run has written, or one of its
// histories. Unless page is empty, the page is drawn again into that file. If the history violates a guarantee, the
// error is a *Violation. Any other error means that the check could not be made, or that there was nothing to check.
func Recheck(path, page string) (s HistorySummary, err error) {
	run, err := evidence.Read(path)
	if err != nil {
		return s, err
	}
	found := run.Check()
	s = HistorySummary{
		Transactions: found.Transactions,
		Operations:   found.Operations,
		Faults:       len(run.Faults),
		RunError:     run.Error,
	}

	switch anomaly, ok := errors.AsType[*history.AppendError](found.Lists); {
	case ok:
		s.Anomaly = anomaly.Anomaly
		err = &Violation{Key: anomaly.Key, Reason: errors.Join(anomaly, found.Registers)}
	case found.Registers != nil:
		err = &Violation{Reason: found.Registers}
	case s.Transactions+s.Operations == 0:
		err = fmt.Errorf("%s has no operation that succeeded, so nothing was checked", path)
	}
	err = cmp.Or(err, found.Lists) // the check of the lists may have failed without finding an anomaly

	if page != "" {
		if failed := run.Draw(page, found); failed != nil {
			return s, errors.Join(err, fmt.Errorf("writing the page: %w", failed))
		}
		s.Page = page
	}
	return s, err
}
