package evidence

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/internal/base/lists"
)

// types are Jepsen's types of completions, by history.Outcome.
var types = []string{history.Committed: ":ok", history.Aborted: ":fail", history.Indeterminate: ":info"}

// event is one line of a history: an invocation, a completion, or the start or end of a fault.
type event struct {
	time       history.Instant
	completes  int // 1 for a completion or the end of a fault, otherwise 0
	id, client int // the client of a fault is nemesis
	outcome    history.Outcome
}

// nemesis is the client of the events of faults. It is Jepsen's name for the process that injects them.
const nemesis = -1

// Write writes ListsFile, ViewsFile and RegistersFile to dir, even if they have no operations. Each has all faults.
func (r *Run) Write(dir string) error {
	end := r.end()
	var faults, onLists, onViews, onRegisters []event
	// add appends an invocation and its completion. An operation without an answer completes at the end of the run.
	add := func(to *[]event, id, client int, call, answer history.Instant, o history.Outcome) {
		*to = append(*to, event{call, 0, id, client, o}, event{max(call, min(answer, end)), 1, id, client, o})
	}

	for i, f := range r.Faults {
		add(&faults, i, nemesis, history.Instant(f.At), history.Instant(f.At+f.Lasted), history.Indeterminate)
	}
	for i, t := range r.Transactions {
		add(&onLists, i, t.Client, t.Call, t.Return, t.Outcome)
	}
	for i, t := range r.Views {
		add(&onViews, i, t.Client, t.Call, t.Return, t.Outcome)
	}
	for i, o := range r.Operations {
		outcome := history.Committed
		if o.Output.Unknown {
			outcome = history.Indeterminate
		} else if o.Output.Failed {
			outcome = history.Aborted
		}
		add(&onRegisters, i, o.Client, o.Call, o.Return, outcome)
	}

	return errors.Join(
		r.writeEvents(filepath.Join(dir, ListsFile), append(onLists, faults...), transactions(r.Transactions).fields),
		r.writeEvents(filepath.Join(dir, ViewsFile), append(onViews, faults...), transactions(r.Views).fields),
		r.writeEvents(filepath.Join(dir, RegistersFile), append(onRegisters, faults...), r.registerFields))
}

// writeEvents writes events in the order of time, from which Elle takes the real-time dependencies. At equal times,
// invocations come first, because such operations are concurrent for our checks too.
//
// A process of Jepsen has one operation at a time, and none after an unknown outcome. A client has several, such as a
// transaction and its discarded runs. So each invocation takes an idle process of its client, or a new one.
//
// The last line has the result of the run, and shows that the file is complete. Elle ignores it, like the faults.
func (r *Run) writeEvents(path string, events []event, fields func(event) string) error {
	slices.SortFunc(events, func(a, b event) int {
		return cmp.Or(cmp.Compare(a.time, b.time), a.completes-b.completes, a.id-b.id)
	})

	return writeFile(path, func(w io.Writer) error {
		const line = "{:index %d, :time %d, :type %s, :process %v, %s}\n"
		idle := make(map[int][]int)  // the idle processes of each client
		running := make(map[int]int) // the process of each open operation, by the operation's id
		processes := 0
		for i, e := range events {
			free := idle[e.client]
			switch {
			case e.client == nemesis:
				f := r.Faults[e.id]
				fault := fmt.Sprintf(":f %s, :value %s, :what %s, :lasted %d",
					[...]string{":start", ":stop"}[e.completes], quote(f.Kind), quote(f.What), f.Lasted)
				fmt.Fprintf(w, line, i, e.time, ":info", ":nemesis", fault)
			case e.completes == 0:
				if len(free) == 0 {
					free = []int{processes}
					processes++
				}
				running[e.id] = free[0]
				idle[e.client] = free[1:]
				fmt.Fprintf(w, line, i, e.time, ":invoke", free[0], fields(e))
			default:
				completion := fmt.Sprintf("%s, :id %d, :client %d", fields(e), e.id, e.client)
				fmt.Fprintf(w, line, i, e.time, types[e.outcome], running[e.id], completion)
				if e.outcome != history.Indeterminate {
					idle[e.client] = append(free, running[e.id])
				}
				delete(running, e.id)
			}
		}

		result := fmt.Sprintf(":f :end, :value %s, :versioned %t, :views %t",
			quote(r.Error), r.Versioned, filepath.Base(path) == ViewsFile)
		// w is a bufio.Writer, so the last write also returns the error of any earlier one.
		_, err := fmt.Fprintf(w, line, len(events), r.end(), ":info", ":nemesis", result)
		return err
	})
}

type transactions []history.Transaction

// fields formats a transaction. Elle believes every read in :value, but the reads of a transaction of unknown outcome
// count only if it turns out to have committed. So :value has the results of reads only in an :ok line. Other
// completions have them in :observed.
func (ts transactions) fields(e event) string {
	t := ts[e.id]
	switch {
	case e.completes == 0:
		return fmt.Sprintf(":f :txn, :value %v", lists.Map(t.Steps, requested))
	case t.Outcome == history.Committed:
		return fmt.Sprintf(":f :txn, :value %v, :via %s", lists.Map(t.Steps, observed), quote(t.Via))
	default:
		return fmt.Sprintf(":f :txn, :value %v, :observed %v, :via %s",
			lists.Map(t.Steps, requested), lists.Map(t.Steps, observed), quote(t.Via))
	}
}

// requested formats a step without the result of a read.
func requested(s history.Step) string {
	if s.Append == 0 {
		return fmt.Sprintf("[:r %s nil]", quote(s.Key))
	}
	return fmt.Sprintf("[:append %s %d]", quote(s.Key), s.Append)
}

// observed formats a step with the result of a read.
func observed(s history.Step) string {
	if s.Append == 0 {
		return fmt.Sprintf("[:r %s %v]", quote(s.Key), s.List)
	}
	return requested(s)
}

// registerFields formats an operation on a register. A delete is a write of nil.
func (r *Run) registerFields(e event) string {
	in := r.Operations[e.id].Input
	out := r.Operations[e.id].Output
	var answer string
	if e.completes == 0 {
		out = history.Output{}
	} else {
		answer = fmt.Sprintf(", :timestamp %d", out.Timestamp)
		if out.Failed {
			answer += ", :found " + value(out.Value)
		}
	}

	request := ":write, :value " + value(in.New)
	switch in.Kind {
	case history.Get:
		request = ":read, :value " + value(out.Value)
	case history.CompareAndSwap:
		request = fmt.Sprintf(":cas, :value [%s %s]", value(in.Old), value(in.New))
	}
	return fmt.Sprintf(":key %s, :f %s%s", quote(in.Key), request, answer)
}

func value(v history.Value) string {
	if !v.Exists {
		return "nil"
	}
	return quote(v.Data)
}

// quote returns a string literal. Both Clojure and Go read the escapes of JSON, whereas Clojure lacks some of Go's.
func quote(s string) string {
	literal, _ := json.Marshal(s) // never fails for a string
	return string(literal)
}

// writeFile creates or replaces a file with what write produces.
func writeFile(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(f, 1<<16)
	writeErr := write(w)
	flushErr := w.Flush() // it repeats the error of a failed write
	return errors.Join(cmp.Or(writeErr, flushErr), f.Close())
}
