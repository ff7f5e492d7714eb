package appclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/queueclient"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// This file plans what becomes of the parts of an app that its code does not declare. Every deploy removes such
// functions, triggers and schedules, and planIndexes removes such indexes. Whatever holds data stays until it is pruned.

// unused handles data that the code does not declare. With Options.Prune it plans the removal, and otherwise it lists
// the data in Plan.Unused.
func (d *deploy) unused(what string, remove func(context.Context) error) {
	if d.Prune {
		d.add(pruning, "remove "+what, remove)
	} else {
		d.Unused = append(d.Unused, what)
	}
}

// planUndeclaredCode plans the removal of triggers, schedules and functions. The later calls of a removed function are
// data, so they stay. They wait until a deploy declares the function again (rule Q1).
func (d *deploy) planUndeclaredCode() {
	for _, j := range d.Jobs {
		f := d.code.Function(member(j.Work))
		declared := f != nil && kindOf(*f) != ""
		if declared || !d.manages(j) {
			continue
		}

		d.Held = without(d.Held, member(j.Work))
		if j.Kind == client.JobTrigger {
			d.RemovedTriggers = with(d.RemovedTriggers, member(j.Work))
		}
		text := "remove " + titleOf(j)
		if j.Kind == client.JobTrigger && j.State == client.JobPaused {
			text += ", which is paused, without running it for its waiting changes"
		}
		d.add(switching, text, func(ctx context.Context) error {
			job := d.db.Job(j.ID)
			if j.State == client.JobRunning { // a trigger first handles the changes of the previous code
				if err := d.catchUp(ctx, job, untilDone); err != nil {
					return err
				}
			}
			return job.Cancel(ctx)
		})
	}

	for _, name := range d.functionNames() {
		if d.dropsFunction(name) {
			d.add(enforcing, "remove function "+member(name), func(ctx context.Context) error {
				return d.removeFunction(ctx, name)
			})
		}
	}
}

// StrandedCalls counts the later calls that wait for a function which the app does not have, by the function's name.
func (a *App) StrandedCalls(ctx context.Context, ks *client.Keyspace) (map[string]int, error) {
	present := a.functionNames()
	calls := make(map[string]int)
	for t, err := range ks.Tasks(ctx, false) {
		if err != nil {
			return nil, err
		}
		// In a restored copy, a task still names the app from which it comes.
		_, name, inApp := appfmt.Split(t.Function)
		if inApp && t.State == client.TaskWaiting && !slices.Contains(present, appfmt.Name(ks.Name(), name)) {
			calls[t.Function]++
		}
	}
	return calls, nil
}

// planUndeclaredData finds the queues, tables and counters that the code does not declare.
func (d *deploy) planUndeclaredData() {
	for _, q := range d.Queues {
		if !slices.Contains(d.code.Queues, q.Name) {
			d.unused("queue "+q.Name, func(ctx context.Context) error {
				return queueclient.Drop(ctx, d.db, d.name, q.Name)
			})
		}
	}
	for _, name := range d.droppedTables() {
		d.unused("table "+name, func(ctx context.Context) error { return d.table(name).Drop(ctx, d.run) })
		if d.Tables[name].Key != nil {
			d.forecastPrune(name)
		}
	}
	for _, name := range without(d.Counters, d.code.Counters...) {
		d.unused("counter "+name, func(ctx context.Context) error { return d.removeCounter(ctx, name) })
	}
}

// dropsFunction reports whether a full name is that of a function of this app that the code does not declare.
func (d *deploy) dropsFunction(name string) bool {
	return strings.HasPrefix(name, d.name+":") && d.code.Function(member(name)) == nil
}

// droppedTables returns the sorted names of the app's tables that the code does not declare.
func (d *deploy) droppedTables() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.Tables)), func(name string) bool {
		return d.code.Table(name) != nil
	})
}

// removeCounter deletes the keys of a counter in batches, and removes its name from the app's record.
func (d *deploy) removeCounter(ctx context.Context, name string) error {
	const batchKeys = 200
	span := txn.Prefix(append([]byte(appfmt.Counters), tuple.MustPack(name)...))

	var batch []string
	for r, err := range tableclient.Reader(ctx, d.db).Scan(d.name, span) {
		if err != nil {
			return err
		}
		batch = append(batch, string(r.Key))
		if len(batch) == batchKeys {
			if err := d.run.Transact(ctx, d.set(nil, batch...)); err != nil {
				return err
			}
			batch = nil
		}
	}

	d.Counters = without(d.Counters, name)
	return d.run.Transact(ctx, d.set(nil, batch...))
}

// checkPending refuses to prune while a queued job, a task or a user's own job needs what would be removed.
func (d *deploy) checkPending(ctx context.Context) error {
	current, err := Describe(ctx, d.db, d.name)
	if err != nil && !errors.Is(err, ErrNoApp) {
		return err
	}

	for _, q := range current.Queues {
		if q.Ready+q.Delayed+q.InFlight+q.Dead > 0 && !slices.Contains(d.code.Queues, q.Name) {
			return fmt.Errorf(
				`cannot prune: the queue %s has jobs; finish them, or run "locus queue purge -k %s %[1]s"`,
				q.Name, d.name)
		}
	}

	for _, j := range current.Jobs {
		migrates := slices.ContainsFunc(d.migrations, func(m Migration) bool { return appfmt.Name(d.name, m.Name) == j.Work })
		if d.manages(j) || migrates { // the deploy itself updates or cancels this job
			continue
		}
		reads := func(table string) bool { return strings.Contains(j.Where, d.table(table).Condition()) }
		if d.dropsFunction(j.Work) || slices.ContainsFunc(d.droppedTables(), reads) {
			return fmt.Errorf(
				"cannot prune: the job %s uses a function or table that the code does not declare; cancel it first",
				j.ID)
		}
	}

	for t, err := range d.db.Keyspace(d.name).Tasks(ctx, false) {
		if err != nil && !missing(err) {
			return err
		}
		if t.State != client.TaskDone && d.dropsFunction(t.Function) {
			return fmt.Errorf(`cannot prune: a %s task calls %s; see "locus task list -k %s"`,
				t.State, t.Function, d.name)
		}
	}
	return nil
}
