package evidence

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/internal/base/lists"
)

// Read reads a directory that Run.Write has filled, or one of its files. An error in a file names the line.
func Read(path string) (*Run, error) {
	files := []string{path}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		files = []string{filepath.Join(path, ListsFile), filepath.Join(path, RegistersFile)}
	}
	r := &reader{transactions: make(map[int]history.Transaction), operations: make(map[int]history.Operation)}
	for _, name := range files {
		if err := r.readFile(name); err != nil {
			return nil, err
		}
	}
	r.run.Transactions, r.run.Operations = inOrder(r.transactions), inOrder(r.operations)
	return &r.run, nil
}

type reader struct {
	*lexer
	run          Run
	transactions map[int]history.Transaction // by id
	operations   map[int]history.Operation   // by id
	calls        map[string]history.Instant  // by process: when its open operation was invoked
}

func inOrder[T any](byID map[int]T) []T {
	return lists.Map(slices.Sorted(maps.Keys(byID)), func(id int) T { return byID[id] })
}

// line is one of Jepsen's operations.
type line struct {
	index, id, client, lasted int
	time                      history.Instant
	typ, process, f           string
	via, what                 string
	versioned                 bool
	steps                     []history.Step
	in                        history.Input // New is the :value of all but transactions
	out                       history.Output
}

func (r *reader) readFile(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	r.lexer, r.calls, r.run.Faults = newLexer(name, f), make(map[string]history.Instant), nil
	for last := (line{index: -1}); r.err == nil && last.f != ":end"; {
		l := r.line()
		r.require(l.index == last.index+1 && l.time >= last.time, "the :index or :time is out of order, so lines were lost or moved")
		r.add(l)
		last = l
	}
	r.require(len(r.calls) == 0, "the history ends before all operations have completed")
	r.require(r.token == "", "the file continues after the end of the history")
	return r.err
}

func (r *reader) line() (l line) {
	for r.expect("{"); r.err == nil && !r.take("}"); {
		switch key := r.next(); key {
		case ":index":
			l.index = r.count()
		case ":time":
			l.time = history.Instant(r.count())
		case ":type":
			l.typ = r.next()
		case ":process":
			l.process = r.next()
		case ":f":
			l.f = r.next()
		case ":value", ":observed":
			if l.f == ":txn" {
				l.steps = r.steps()
			} else if l.f == ":cas" {
				r.expect("[")
				l.in.Old, l.in.New = r.value(), r.value()
				r.expect("]")
			} else {
				l.in.New = r.value()
			}
		case ":id":
			l.id = r.count()
		case ":client":
			l.client = r.count()
		case ":via":
			l.via = r.text()
		case ":key":
			l.in.Key = r.text()
		case ":timestamp":
			l.out.Timestamp = r.number(64)
		case ":found":
			l.out.Value = r.value()
		case ":what":
			l.what = r.text()
		case ":lasted":
			l.lasted = r.count()
		case ":versioned":
			l.versioned = r.next() == "true"
		default:
			r.unexpected(key, "a key of an operation")
		}
	}
	return l
}

func (r *reader) steps() (steps []history.Step) {
	for r.expect("["); r.err == nil && !r.take("]"); r.expect("]") {
		r.expect("[")
		f, s := r.next(), history.Step{Key: r.text()}
		if f == ":append" {
			s.Append = r.number(64)
		} else if f == ":r" && !r.take("nil") {
			for r.expect("["); r.err == nil && !r.take("]"); {
				s.List = append(s.List, r.number(64))
			}
		}
		r.require(f == ":r" || s.Append != 0, "a step must be :r, or :append with a number above 0")
		steps = append(steps, s)
	}
	return steps
}

func (r *reader) value() history.Value {
	if r.take("nil") {
		return history.Value{}
	}
	return history.Of(r.text())
}

// add adds a line to the run.
func (r *reader) add(l line) {
	call, open := r.calls[l.process]
	switch {
	case l.f == ":start":
		r.run.Faults = append(r.run.Faults, Fault{l.in.New.Data, l.what, time.Duration(l.time), time.Duration(l.lasted)})
	case l.f == ":stop":
	case l.f == ":end":
		r.run.Error, r.run.Versioned = cmp.Or(r.run.Error, l.in.New.Data), l.versioned
	case l.typ == ":invoke":
		r.require(!open, "the process has not completed its previous operation")
		r.calls[l.process] = l.time
	default:
		r.require(open && slices.Contains(types, l.typ), "this is not the :ok, :fail or :info of an invoked operation")
		delete(r.calls, l.process)
		before := len(r.transactions) + len(r.operations)
		r.complete(l, call, history.Outcome(slices.Index(types, l.typ)))
		r.require(len(r.transactions)+len(r.operations) > before, "an earlier operation has the same :id")
	}
}

func (r *reader) complete(l line, call history.Instant, outcome history.Outcome) {
	o := history.Operation{Client: l.client, Input: l.in, Output: l.out, Call: call, Return: l.time}
	switch {
	case l.f == ":txn":
		r.transactions[l.id] = history.Transaction{Client: l.client, Steps: l.steps, Outcome: outcome, Call: call, Return: l.time, Via: l.via}
		return
	case l.f == ":read":
		o.Input.New, o.Output.Value = history.Value{}, l.in.New
	case l.f == ":cas":
		o.Input.Kind, o.Output.Failed = history.CompareAndSwap, outcome == history.Aborted
	case l.f == ":write" && l.in.New.Exists:
		o.Input.Kind = history.Put
	default:
		r.require(l.f == ":write", "the :f is none of :txn, :read, :write and :cas")
		o.Input.Kind = history.Delete
	}
	r.require(outcome != history.Aborted || o.Output.Failed, "only :txn and :cas can fail")
	if outcome == history.Indeterminate {
		o.Output.Unknown, o.Return = true, history.Never
	}
	r.operations[l.id] = o
}
