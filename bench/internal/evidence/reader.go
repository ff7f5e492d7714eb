package evidence

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"text/scanner"
	"time"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/internal/base/lists"
)

// Read reads a directory that Run.Write has filled, or one of its files. An error in a file names the line.
func Read(path string) (*Run, error) {
	files := []string{path}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		files = []string{
			filepath.Join(path, ListsFile),
			filepath.Join(path, ViewsFile),
			filepath.Join(path, RegistersFile),
		}
	}

	r := &reader{transactions: make(map[int]history.Transaction), operations: make(map[int]history.Operation)}
	for _, name := range files {
		if err := r.readFile(name); err != nil {
			return nil, err
		}
		// The last line of a file says to which history its transactions belong.
		if r.line[":views"] == keyword("true") {
			r.run.Views = inOrder(r.transactions)
		} else {
			r.run.Transactions = append(r.run.Transactions, inOrder(r.transactions)...)
		}
		clear(r.transactions)
	}
	r.run.Operations = inOrder(r.operations)
	return &r.run, nil
}

func inOrder[T any](byID map[int]T) []T {
	return lists.Map(slices.Sorted(maps.Keys(byID)), func(id int) T { return byID[id] })
}

// reader builds a Run from the lines of its files.
type reader struct {
	*parser
	line         map[keyword]any
	now          history.Instant         // of line
	calls        map[int]history.Instant // by process: when its open operation was invoked
	run          Run
	transactions map[int]history.Transaction // by id
	operations   map[int]history.Operation   // by id
}

func (r *reader) readFile(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()

	r.parser = newParser(name, f)
	r.line = nil
	r.now = 0
	r.calls = make(map[int]history.Instant)
	r.run.Faults = nil // each file has all faults

	for index := 0; r.err == nil && r.line[":f"] != keyword(":end"); index++ {
		r.line = as[map[keyword]any](r.parser, r.parse(r.source.Scan(), 1), "operation")
		now := history.Instant(r.count(":time"))
		r.require(r.count(":index") == index && now >= r.now,
			"the :index or :time is out of order, so lines were lost or moved")
		r.now = now
		r.add()
	}

	r.require(len(r.calls) == 0, "the history ends before all operations have completed")
	r.require(r.source.Scan() == scanner.EOF, "the file continues after the end of the history")
	return r.err
}

// add adds the current line to the run.
func (r *reader) add() {
	switch f := field[keyword](r, ":f"); f {
	case ":start":
		r.run.Faults = append(r.run.Faults, Fault{
			Kind:   field[string](r, ":value"),
			What:   field[string](r, ":what"),
			At:     time.Duration(r.now),
			Lasted: time.Duration(r.count(":lasted")),
		})
	case ":stop": // the :start of the fault has its duration already
	case ":end":
		r.run.Error = field[string](r, ":value")
		r.run.Versioned = r.line[":versioned"] == keyword("true")
	default:
		process := r.count(":process")
		typ := field[keyword](r, ":type")
		call, open := r.calls[process]
		if typ == ":invoke" {
			r.require(!open, "the process has not completed its previous operation")
			r.calls[process] = r.now
			return
		}

		// The line completes the open operation of its process.
		delete(r.calls, process)
		outcome := history.Outcome(slices.Index(types, string(typ)))
		before := len(r.transactions) + len(r.operations)
		r.require(open && outcome >= 0, "this is not the :ok, :fail or :info of an invoked operation")
		if f == ":txn" {
			r.transactions[r.count(":id")] = r.transaction(call, outcome)
		} else {
			r.operations[r.count(":id")] = r.operation(f, call, outcome)
		}
		r.require(len(r.transactions)+len(r.operations) > before, "an earlier operation has the same :id")
	}
}

// transaction returns the transaction on lists that the current line completes.
func (r *reader) transaction(call history.Instant, outcome history.Outcome) history.Transaction {
	t := history.Transaction{
		Client:  r.count(":client"),
		Outcome: outcome,
		Call:    call,
		Return:  r.now,
		Via:     field[string](r, ":via"),
	}

	steps := keyword(":value")
	if outcome != history.Committed {
		steps = ":observed"
	}
	for _, item := range field[[]any](r, steps) {
		step := r.tuple(item, 3)
		s := history.Step{Key: as[string](r.parser, step[1], "key of a step")}
		if step[0] == keyword(":r") {
			for _, n := range as[[]any](r.parser, step[2], "list of a read") {
				s.List = append(s.List, as[uint64](r.parser, n, "number in a list"))
			}
		} else {
			s.Append, _ = step[2].(uint64)
			r.require(step[0] == keyword(":append") && s.Append != 0,
				"a step must be :r, or :append with a number above 0")
		}
		t.Steps = append(t.Steps, s)
	}

	// Only a committed transaction must have steps, because a view that has failed has read nothing.
	r.require(len(t.Steps) > 0 || outcome != history.Committed, "a committed transaction has no steps")
	return t
}

// operation returns the operation on a register that the current line completes. f is the :f of the line.
func (r *reader) operation(f keyword, call history.Instant, outcome history.Outcome) history.Operation {
	in := history.Input{Key: field[string](r, ":key")}
	out := history.Output{Unknown: outcome == history.Indeterminate, Timestamp: field[uint64](r, ":timestamp")}
	readOrWrite := f == ":read" || f == ":write"
	switch v := r.line[":value"]; {
	case f == ":cas":
		pair := r.tuple(v, 2)
		in.Kind = history.CompareAndSwap
		in.Old = r.value(pair[0])
		in.New = r.value(pair[1])
		out.Failed = outcome == history.Aborted
		out.Value = r.value(r.line[":found"])
	case outcome == history.Aborted || !readOrWrite:
		r.require(false, "an operation must be a :txn or :cas, or a :read or :write that did not fail")
	case f == ":read":
		out.Value = r.value(v)
	case v == nil:
		in.Kind = history.Delete
	default:
		in.Kind = history.Put
		in.New = r.value(v)
	}

	o := history.Operation{Client: r.count(":client"), Input: in, Output: out, Call: call, Return: r.now}
	if out.Unknown {
		o.Return = history.Never
	}
	return o
}

func field[T any](r *reader, key keyword) T { return as[T](r.parser, r.line[key], key) }

// count returns a numeric field. It requires a number below 2^62, so that the sum of two does not overflow.
func (r *reader) count(key keyword) int {
	n := field[uint64](r, key)
	r.require(n < 1<<62, "a number is too large")
	return int(n)
}

// tuple returns the elements of a vector, which must have n of them. The result has that length even after an error.
// REQUIRES: n is at most 3.
func (r *reader) tuple(v any, n int) []any {
	items, _ := v.([]any)
	r.require(len(items) == n, "a step needs three elements, and the :value of a :cas two")
	return append(items, nil, nil, nil)[:n]
}

func (r *reader) value(v any) history.Value {
	if v == nil {
		return history.Value{}
	}
	return history.Of(as[string](r.parser, v, "value of a register"))
}
