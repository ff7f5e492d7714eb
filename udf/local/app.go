package local

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/internal/text/cron"
	"github.com/locuskv/locus/internal/text/duration"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/internal/memstore"
)

const (
	appName     = "app"
	maxDueCalls = 2000 // the calls in one step; it stops functions that cause each other's calls forever
)

// App is an app in memory, whose calls share data and a clock. The clock starts at 2030-01-01T00:00Z, and moves only
// on request.
type App struct {
	name        string
	module      []byte
	compiledDir string
	definition  *appdef.App
	tables      map[string]*tables.Table
	state       *memstore.Txn // holds the data, their expiries and the clock; it has no writes of its own
	calls       uint64
	pending     []Options // the calls of triggers and schedules, and later calls; Now is when each is due
}

// OpenApp checks the definition of a module's app, and creates its tables. It returns nil if the module has no app.
func OpenApp(ctx context.Context, module []byte, compiledDir string) (*App, error) {
	m, err := compiledModules.use(module, compiledDir)
	if err != nil {
		return nil, err
	}
	f, err := m.runtime.CompileFirst(ctx, module)
	defer compiledModules.done(m, f)
	if err != nil || f.Definition() == "" {
		return nil, err
	}

	a := &App{name: appName, module: module, compiledDir: compiledDir, tables: make(map[string]*tables.Table)}
	if a.definition, err = appdef.Parse(f.Definition()); err != nil {
		return nil, err
	}
	return a, a.reset()
}

// Rename gives the app the name that its errors show, in place of "app", and returns it to its initial state.
func (a *App) Rename(name string) error {
	if err := keys.CheckName(name + keys.IndexSuffix); err != nil {
		return fmt.Errorf("%q cannot be the name of an app: %w", name, err)
	}
	a.name = name
	return a.reset()
}

// reset returns the app to its initial state: empty tables, the initial time, and one pending call for each schedule.
func (a *App) reset() (err error) {
	tx := memstore.Keyspaces{}.Begin()
	tx.Now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	a.pending = nil
	a.calls = 0

	for _, t := range a.definition.Tables {
		a.tables[t.Name], _ = tables.Open(appfmt.Name(a.name, t.Name)) // Parse has checked the name
		createErr := a.tables[t.Name].Create(tx, t.Spec())
		err = cmp.Or(err, createErr)
	}

	for _, f := range a.definition.Functions {
		if schedule, bad := cron.Parse(f.Schedule); bad == nil {
			a.pending = append(a.pending, Options{Function: f.Name, Now: schedule.Next(tx.Now), repeat: schedule})
		} else if f.Schedule != "" {
			return fmt.Errorf("function %q: schedule: %w", f.Name, bad)
		}
	}

	commitErr := a.commit(tx, "")
	return cmp.Or(err, commitErr)
}

// Call is Run for a function of the app, and then makes the calls that are due. If one of those fails, so does Call.
func (a *App) Call(ctx context.Context, o Options) (*Report, error) {
	report, err := a.run(ctx, o)
	dueErr := a.advance(ctx, 0, report) // the due calls are made even if this call has failed
	return report, cmp.Or(err, dueErr)
}

func (a *App) run(ctx context.Context, o Options) (*Report, error) {
	a.calls++
	o.Function = appfmt.Name(a.name, o.Function)
	o.CompiledDir = a.compiledDir
	o.Now = a.state.Now
	o.app = a
	return Run(ctx, a.module, o)
}

// Step runs one of ".put TABLE RECORD...", ".rows TABLE", ".jobs QUEUE", ".advance DURATION",
// ".migrate MIGRATION RECORD..." and ".reset".
func (a *App) Step(ctx context.Context, step string, args ...string) (r *Report, err error) {
	r = &Report{Codec: udf.CodecJSON}
	all := strings.Join(args, " ")
	switch {
	case step == ".put" && len(args) > 1 && a.tables[args[0]] != nil:
		tx := a.state.Next(0)
		if err = fill(tx, a.tables[args[0]], args[1:]); err == nil {
			commitErr := a.commit(tx, "")
			dueErr := a.advance(ctx, 0, r)
			err = cmp.Or(commitErr, dueErr)
		}
	case step == ".rows" && a.tables[all] != nil:
		r.Result, err = a.values(a.tables[all].Owns)
	case step == ".jobs" && slices.Contains(a.definition.Queues, all):
		prefix := string(queuefmt.KeysInApp(all).Payloads())
		r.Result, err = a.values(func(key []byte) bool { return strings.HasPrefix(string(key), prefix) })
	case step == ".advance" && !strings.HasPrefix(all, "-"):
		d, err := duration.Parse(all)
		dueErr := a.advance(ctx, d, r) // after an error d is 0, so this makes only the calls that are already due
		return r, cmp.Or(err, dueErr)
	case step == ".migrate" && len(args) > 0 && a.definition.Migrates(args[0]):
		err = a.migrate(ctx, args[0], args[1:], r)
	case step == ".reset" && all == "":
		err = a.reset()
	default:
		err = fmt.Errorf("the steps are .put TABLE RECORD..., .rows TABLE, .jobs QUEUE, .advance DURATION, "+
			".migrate MIGRATION RECORD... and .reset; the tables are %q, and the queues %q",
			slices.Sorted(maps.Keys(a.tables)), a.definition.Queues)
	}
	return r, err
}

// values returns a JSON array with the values of the selected keys. A value that is not JSON becomes a string.
func (a *App) values(selects func(key []byte) bool) ([]byte, error) {
	all := []any{}
	for r := range a.state.Scan(a.name, txn.Span{}) {
		if !selects(r.Key) {
			continue
		}
		if json.Valid(r.Value) {
			all = append(all, json.RawMessage(r.Value))
		} else {
			all = append(all, string(r.Value))
		}
	}
	return txops.Marshal(all)
}

// commit applies a transaction, and adds the calls that follow from it to a.pending.
func (a *App) commit(tx *memstore.Txn, caller string) error {
	for _, key := range slices.Sorted(maps.Keys(tx.Writes[a.name])) {
		a.trigger(udf.Change{Key: []byte(key), Value: tx.Writes[a.name][key]}, tx.Now)
	}

	// A message is a cancellation, a later call, or an enqueue from a partition.
	for _, m := range tx.Sent {
		if m.Cancel {
			a.pending = slices.DeleteFunc(a.pending, func(o Options) bool { return o.task == m.Task })
		} else if _, name, later := appfmt.Split(m.Function); later {
			call := Options{Function: name, Argument: m.Argument, Caller: caller, Now: tx.Now.Add(m.Delay), task: m.Task}
			a.pending = append(a.pending, call)
		} else if post, payload, err := queuefmt.Decode[queuefmt.Request](m.Argument); err == nil {
			_ = tx.Put(a.name, queuefmt.Keys(m.Key).Payload(post.ID), payload) // Commit returns its error
		}
	}

	err := tx.Commit()
	a.state = tx.Next(0)
	return err
}

// trigger adds the calls of the triggers to a.pending, for a change that is about to be applied.
func (a *App) trigger(c udf.Change, at time.Time) {
	c.Deleted = c.Value == nil
	c.Timestamp = udf.Timestamp(timestamp(at))
	for _, f := range a.definition.Functions {
		if f.Trigger != "" && a.tables[f.Trigger].Owns(c.Key) {
			c.Previous, _, _ = a.state.Get(a.name, c.Key)
			a.pending = append(a.pending, Options{Function: f.Name, Argument: c.AppendJSON(nil), Now: at})
		}
	}
}

// wait moves the clock until a call is due, but not beyond end, and reports whether a call is due. It moves from one
// expiry to the next, because an expiry can cause the call of a trigger.
func (a *App) wait(end time.Time) (due bool) {
	for {
		slices.SortStableFunc(a.pending, func(x, y Options) int { return x.Now.Compare(y.Now) })
		step := end.Sub(a.state.Now)
		due = len(a.pending) > 0 && !a.pending[0].Now.After(end)
		if due {
			step = a.pending[0].Now.Sub(a.state.Now)
		}
		if step <= 0 {
			return due
		}

		// Go no further than the earliest expiry, and run the triggers for the records that expire then.
		step = slices.Min(slices.AppendSeq([]time.Duration{step}, maps.Values(a.state.TTL)))
		at := a.state.Now.Add(step)
		for r := range a.state.Scan(a.name, txn.Span{}) {
			if a.state.TTL[memstore.ID{Keyspace: a.name, Key: string(r.Key)}] == step {
				a.trigger(udf.Change{Key: r.Key, Expires: udf.Timestamp(timestamp(at))}, at)
			}
		}
		a.state = a.state.Next(step)
	}
}

// advance moves the clock, and makes each pending call at its time. It adds their logs to a report.
func (a *App) advance(ctx context.Context, d time.Duration, r *Report) error {
	end := a.state.Now.Add(d)
	for range maxDueCalls {
		if !a.wait(end) {
			return nil
		}

		due := a.pending[0]
		a.pending = a.pending[1:]
		if due.repeat != nil {
			next := due.repeat.Next(due.Now)
			a.pending = append(a.pending, Options{Function: due.Function, Now: next, repeat: due.repeat})
		}

		report, err := a.run(ctx, due)
		r.Logs = append(r.Logs, report.Logs...)
		if err != nil {
			return err
		}
	}
	return fmt.Errorf("one step has caused %d calls: advance the clock by less, or end the cycle of calls", maxDueCalls)
}
