package local

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/text/cron"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
	"github.com/locuskv/locus/udf/wasm"
)

// Options say which function to run, and on which records.
type Options struct {
	// Function is the function's name in the module's manifest. If the module has only one function, any valid name
	// selects it, and the default is its own.
	Function string
	// Key is the key that a read-only or read-write function is called on; the key is a group of its own. To call the
	// function on a group instead, set Group to the group's prefix. These kinds of functions need exactly one of
	// Key, Group and Keys, all other kinds none.
	Key, Group []byte
	// Keys are those of a call on several keys, up to 64, as with Keyspace.Keys of the client.
	Keys [][]byte
	// Argument is the function's argument, encoded in its codec. Nil means no argument, which is null in JSON.
	Argument []byte
	// Records are the data, in any order. If several have the same key, the last one counts.
	Records []Record
	// Expires maps keys to expiry times. Records that have expired by Now don't exist.
	Expires map[string]time.Time
	// Parts is the number of ranges that the records are divided into for a range function. Default 3. There
	// are never more parts than records.
	Parts int
	// CompiledDir is a directory in which the compiled module is cached for later runs. Default: no cache.
	CompiledDir string
	// Now is the call's timestamp. Default: the current time.
	Now time.Time
	// Home is the home key of a procedure. Other kinds of functions have none.
	Home []byte
	// Keyspaces takes the place of Records for a procedure, and has the records of each keyspace. All other keyspaces
	// exist and are empty.
	Keyspaces map[string][]Record
	// Tables are created for a procedure, by name, and Queues are opened for it.
	Tables map[string]Table
	Queues []Queue
	// Caller is the name of the user who calls a procedure. No grants are checked.
	Caller string

	app    *App           // has the data, if the function is in an app
	repeat *cron.Schedule // of a pending call of an app
	row    []byte         // the key for which a migration is called
	task   string         // the ID of a pending later call
}

// Report is the outcome of a run.
type Report struct {
	Function     string
	Kind         udf.Kind
	Codec        udf.Codec
	Capabilities udf.Capabilities
	Result       []byte   // empty for a map function, which has Outputs
	Outputs      [][]byte // the outputs of a map function
	Writes       []Write
	Sent         []Message // the calls that the function has sent to other keys, in order; they are not run
	Logs         []string
	// Records and Bytes count the records that a range or map function processed, and the bytes of their batches.
	Records, Bytes int
	// Fuel is the cost of the run: the number of WebAssembly instructions, plus the price of the host's work.
	Fuel uint64
}

// runner is one run.
type runner struct {
	o      Options
	f      *wasm.Function
	table  table
	report *Report
}

// Run compiles a module and runs one of its functions. The process keeps the last few compiled modules for later runs.
//
// The error is the one that a client of a cluster would get, or says what is wrong with the options. If it is not nil,
// the report's Result, Writes and Sent are empty; Logs and Fuel may still be set.
func Run(ctx context.Context, module []byte, o Options) (*Report, error) {
	report := &Report{}
	unnamed := o.Function == ""
	if unnamed {
		o.Function = "function"
	}
	o.Parts = cmp.Or(o.Parts, 3)
	if o.Now.IsZero() {
		o.Now = time.Now()
	}
	if err := host.CheckModule(o.Function, module); err != nil {
		return report, err
	}
	// Compiling a guest written in Go takes seconds, so all that needs no function is checked before.
	if err := o.check(); err != nil {
		return report, err
	}
	t, err := newTable(o)
	if err != nil {
		return report, err
	}
	o.Parts = max(1, min(o.Parts, len(t)))
	m, err := compiledModules.use(module, o.CompiledDir)
	if err != nil {
		return report, err
	}
	var f *wasm.Function
	defer func() { compiledModules.done(m, f) }()
	if f, err = m.runtime.Compile(ctx, o.Function, module); err != nil {
		return report, err
	}
	if own := f.Declared(); unnamed && own != o.Function {
		named, err := m.runtime.Compile(ctx, own, module) // its code is there already
		if err != nil {
			return report, err
		}
		f.Close()
		f = named
	}
	report.Function = f.Name()
	report.Kind = f.Kind()
	report.Codec = f.Codec()
	report.Capabilities = f.Capabilities()
	if err := o.checkFor(f); err != nil {
		return report, err
	}
	if f.Codec() == udf.CodecJSON && o.Argument == nil {
		o.Argument = []byte("null")
	}
	run := &runner{o: o, f: f, table: t, report: report}
	err = clientError(run.retry(ctx))
	if err == nil && f.Codec() == udf.CodecJSON && f.Kind() != udf.KindMap {
		err = checkJSON(report.Result)
	}
	if err != nil {
		report.Result = nil
		report.Writes = nil
		report.Sent = nil
	}
	return report, err
}

// checkJSON refuses a result that the client library could not decode, with the client library's error.
func checkJSON(result []byte) error {
	if err := json.Unmarshal(result, new(json.RawMessage)); err != nil {
		return fmt.Errorf("locus: the function's result can't be decoded: %w", err)
	}
	return nil
}

// check returns an error if the options fit no function.
func (o Options) check() error {
	switch {
	case len(o.Key) > 0 && len(o.Group) > 0:
		return &api.InvalidArgumentError{Reason: "a function is called on a key or on a group, not on both"}
	case len(o.Keys) > 0 && len(o.Key)+len(o.Group) > 0:
		return &api.InvalidArgumentError{Reason: "a function that is called on several keys can't also be given a single key or a group"}
	case len(o.Keys) > api.MaxCallKeys:
		return &api.LimitError{What: "keys of one call", Limit: api.MaxCallKeys, Got: int64(len(o.Keys))}
	case o.Parts < 1:
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("the number of parts is %d; it must be at least 1", o.Parts)}
	}
	return nil
}

// checkFor returns an error if the options don't fit the kind and codec of the function.
func (o Options) checkFor(f *wasm.Function) error {
	kind := f.Kind()
	onKey := kind == udf.KindReadOnly || kind == udf.KindReadWrite
	switch named := len(o.Key)+len(o.Group)+len(o.Keys) > 0; {
	case o.app != nil && kind.HasKeyspaces() && len(o.Home)+len(o.Records)+len(o.Tables)+len(o.Queues) > 0:
		return &api.InvalidArgumentError{Reason: `a function of an app takes no home, tables, queues or data; add records with ".put" in tests.txt`}
	case o.app == nil && kind == udf.KindProcedure && (named || len(o.Home) == 0):
		return &api.InvalidArgumentError{Reason: "the function is a procedure: it needs a home key, and no other key or group"}
	case kind.HasKeyspaces() && len(o.Records) > 0:
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("the function is a %s: its records belong in Options.Keyspaces", kind)}
	case !kind.HasKeyspaces() && len(o.Home)+len(o.Keyspaces)+len(o.Tables)+len(o.Queues)+len(o.Caller) > 0:
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("the function is %s: only a procedure or a view has a home key, keyspaces, tables, queues and a caller", kind)}
	case onKey && !named:
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("the function is %s: it is called on a key or on a group, and needs one of them", kind)}
	case !onKey && named:
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("the function is %s: it must be called without a key", kind)}
	case f.Codec() == udf.CodecJSON && o.Argument != nil && !json.Valid(o.Argument):
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("argument %q is not JSON; a string needs quotes, as in '\"text\"'", o.Argument)}
	}
	return nil
}

// maxAttempts bounds the runs of a guest that a busy machine keeps from running.
const maxAttempts = 10

// retry repeats a run for which the machine was too busy, as a client would.
func (r *runner) retry(ctx context.Context) (err error) {
	blank := *r.report
	for range maxAttempts {
		*r.report = blank
		if err = r.run(ctx); !errors.As(err, new(*api.OverloadedError)) {
			break
		}
	}
	return err
}

func (r *runner) run(ctx context.Context) error {
	switch r.f.Kind() {
	case udf.KindRange:
		return r.fold(ctx)
	case udf.KindMap:
		return r.mapAll(ctx)
	case udf.KindProcedure, udf.KindView:
		return r.procedure(ctx)
	case udf.KindPure:
		ctx, done := r.log(ctx)
		defer done()
		out, err := r.f.CallPure(ctx, r.f.Codec(), r.o.Argument)
		r.report.Result, r.report.Fuel = out.Result, out.Fuel
		return err
	}
	return r.call(ctx)
}

// log returns a context with a log of its own for one part of a run, as on a node. done adds the log's lines to the
// report.
func (r *runner) log(ctx context.Context) (_ context.Context, done func()) {
	l := &host.Log{Context: ctx}
	return l, func() { r.report.Logs = append(r.report.Logs, l.Lines()...) }
}

func (r *runner) now() hlc.Timestamp { return timestamp(r.o.Now) }

// call runs a function on a key, a group or several keys as a node does. Its layout is that of a keyspace in which each key
// is a group of its own or, if Options.Group is set, the prefix is a group.
func (r *runner) call(ctx context.Context) error {
	key, l := r.o.Key, keys.Layout{}
	if len(r.o.Keys) > 0 {
		key = r.o.Keys[0]
	} else if len(key) == 0 {
		key, l.Group.Length = r.o.Group, len(r.o.Group)
	}
	global := l.Encode(key)
	if err := cmp.Or(l.CheckGlobalKey(global), keys.CheckCall(global, r.o.Argument)); err != nil {
		return err
	}
	t := &tx{layout: l, records: r.table, writes: make(map[string]Write), now: r.now()}
	c := &host.Call{Function: r.f, Store: t, Layout: l, Key: global, Codec: r.f.Codec(), Argument: r.o.Argument, Post: t}
	for _, key := range r.o.Keys {
		if err := l.CheckUserKey(key); err != nil {
			return err
		}
		c.Keys = append(c.Keys, l.Encode(key))
	}
	out, err := c.Run(ctx)
	r.report.Result = out.Result
	r.report.Fuel = out.Fuel
	r.report.Logs = c.Log.Lines()
	if err == nil {
		r.report.Writes, r.report.Sent = t.list(), t.sent
	}
	return err
}

// fold runs a range function over parts of the records and merges the accumulators, in reverse order of the keys: a
// function must not rely on the order of merges.
func (r *runner) fold(ctx context.Context) error {
	var accs [][]byte
	for i := range r.o.Parts {
		acc, err := r.part(ctx, len(r.table)*i/r.o.Parts, len(r.table)*(i+1)/r.o.Parts)
		if err != nil {
			return err
		}
		accs = append([][]byte{acc}, accs...)
	}
	ctx, done := r.log(ctx)
	defer done()
	codec, arg := r.f.Codec(), r.o.Argument
	some := len(accs) / 2
	merged, err := r.f.Merge(ctx, codec, arg, accs[:some])
	r.report.Fuel += merged.Fuel
	if err != nil {
		return err
	}
	out, err := r.f.Result(ctx, codec, arg, append([][]byte{merged.Result}, accs[some:]...))
	r.report.Fuel += out.Fuel
	r.report.Result = out.Result
	return err
}

func (r *runner) part(ctx context.Context, from, to int) (encoded []byte, err error) {
	ctx, done := r.log(ctx)
	defer done()
	acc, err := r.f.NewAccumulator(ctx, r.f.Codec(), r.o.Argument)
	if err != nil {
		return nil, err
	}
	defer acc.Close()
	defer func() { r.report.Fuel += acc.Fuel() }()
	if err := r.each(ctx, from, to, func(batch []byte) error { return acc.Add(ctx, batch) }); err != nil {
		return nil, err
	}
	return acc.Encode(ctx)
}

func (r *runner) mapAll(ctx context.Context) error {
	ctx, done := r.log(ctx)
	defer done()
	m, err := r.f.NewMapping(ctx, r.f.Codec(), r.o.Argument)
	if err != nil {
		return err
	}
	defer m.Close()
	err = r.each(ctx, 0, len(r.table), func(batch []byte) error {
		outputs, err := m.Map(ctx, batch)
		r.report.Outputs = append(r.report.Outputs, outputs...)
		return err
	})
	r.report.Fuel = m.Fuel()
	return err
}

// each calls f with batches of the records and counts them in the report.
func (r *runner) each(ctx context.Context, from, to int, f func(batch []byte) error) error {
	for from < to {
		batch, next := r.table.batch(from, to, r.now()-1<<16)
		if err := f(batch); err != nil {
			host.LogFailedBatch(ctx, batch)
			return err
		}
		r.report.Records += next - from
		r.report.Bytes += len(batch)
		from = next
	}
	return nil
}
