package appclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/admin/queueclient"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/txn"
)

// maxFullName bounds the name of a function or a job, including that of its app.
const maxFullName = 100

// plan compares the code with the cluster. It only reads.
func (d *deploy) plan(ctx context.Context) (err error) {
	d.Plan = Plan{Steps: []string{}}
	d.steps = [phases][]step{}
	if d.App, err = Describe(ctx, d.db, d.name); err != nil && !errors.Is(err, ErrNoApp) {
		return err
	}
	for _, t := range d.code.Tables {
		if err := d.planTable(t); err != nil {
			return fmt.Errorf("table %q: %w", t.Name, err)
		}
	}
	for _, name := range d.code.Queues {
		if !slices.ContainsFunc(d.Queues, func(q inventory.Queue) bool { return q.Name == name }) {
			d.add(adding, "create queue "+name, func(ctx context.Context) error { return queueclient.Create(ctx, d.db, d.name, name) })
		}
	}
	inactive := func(f appdef.Function) bool { return !d.versionOf(f).Active }
	if d.Unfinished || d.Restoring || d.Hash != d.hash || slices.ContainsFunc(d.code.Functions, inactive) {
		d.add(activating, "activate the functions", d.activate)
	}
	for _, f := range d.code.Functions {
		if err := cmp.Or(d.checkFunction(f), d.planJob(f)); err != nil {
			return fmt.Errorf("function %q: %w", f.Name, err)
		}
	}
	d.planUnused()
	if len(d.steps[pruning]) > 0 {
		if err := d.checkPending(ctx); err != nil {
			return err
		}
		d.add(enforcing, "check for pending work", d.checkPending) // the old code can add some until the activation
	}
	for _, s := range slices.Concat(d.steps[:]...) {
		d.Steps = append(d.Steps, s.text)
	}
	return nil
}

// versionOf returns the module's version of a function, or the zero value until that is registered.
func (d *deploy) versionOf(f appdef.Function) client.FunctionInfo {
	for _, v := range d.Functions {
		if member(v.Name) == f.Name && v.Hash == d.hash {
			return v
		}
	}
	return client.FunctionInfo{}
}

func (d *deploy) checkFunction(f appdef.Function) error {
	if len(appfmt.Name(d.name, f.Name)) > maxFullName {
		return fmt.Errorf("name: with that of the app, it is longer than %d bytes", maxFullName)
	}
	for _, v := range d.Functions {
		if now := strings.TrimSuffix(f.Partition.String(), ":"); member(v.Name) == f.Name && v.Partition != now {
			return fmt.Errorf("partition: it cannot change from %s to %s, because a repeated call could then run twice; "+
				"give the function a new name", cmp.Or(v.Partition, "none"), cmp.Or(now, "none"))
		}
	}
	return nil
}

func (d *deploy) table(name string) *tables.Table {
	t, _ := tables.Open(appfmt.Name(d.name, name)) // both names are valid
	return t
}

func (d *deploy) planTable(declared appdef.Table) error {
	name := declared.Name
	t := d.table(declared.Name)
	want := declared.Spec()
	has, exists := d.Tables[name]
	define := func(ctx context.Context) error {
		spec := want
		if exists {
			spec.TTL = has.TTL
		}
		warnings, err := tableclient.Define(ctx, d.db, d.run, t, spec)
		for _, w := range warnings {
			d.Warnings = append(d.Warnings, "table "+name+": "+w)
		}
		return err
	}
	partition := func(phase int) {
		// Calls that write the table would fail meanwhile. Its own triggers go on, because their changes in the new ranges
		// wait for those in the old one (rule Y9).
		for i, j := range d.Jobs {
			if !strings.HasPrefix(j.Where, t.Condition()) {
				d.planPause(phase, &d.Jobs[i])
			}
		}
		d.add(phase, "partition table "+name, func(ctx context.Context) error { return tableclient.Partition(ctx, d.db, t) })
	}
	switch {
	case !exists:
		d.add(adding, "create table "+name, define)
		return nil
	case has.Key == nil:
		return fmt.Errorf(`it is partly dropped; finish that with "locus table drop %s"`, t.Name())
	case !slices.Equal(has.Key, want.Key):
		return fmt.Errorf("key: it cannot change from %v to %v; declare a table with a new name, and copy the records", has.Key, want.Key)
	case has.Moving:
		partition(adding)
	case has.Colocated && !want.Colocated:
		partition(altering)
	case want.Colocated && !has.Colocated:
		d.Warnings = append(d.Warnings, "table "+name+" stays partitioned, although the code declares no partition")
	}
	ttl := want.TTL
	if ttl == "" && has.TTL != "" {
		ttl = tables.PerRecord
	}
	if ttl != has.TTL {
		d.add(altering, "set the ttl of "+name+" to "+ttl, func(ctx context.Context) error {
			return t.Alter(ctx, d.run, func(s *tables.Spec) { s.TTL = ttl })
		})
		d.Warnings = append(d.Warnings, "the existing rows of "+name+" "+expiriesAfter(has.TTL, ttl))
	}
	require := func(fields []string) func(context.Context) error {
		return func(ctx context.Context) error { return t.Require(ctx, d.run, fields) }
	}
	// An interrupted deploy can leave unchecked requirements, and outdated copies of the definition. Require clears both.
	if dropped := without(has.Required, want.Required...); len(dropped) > 0 || d.Unfinished {
		text := "renew the definition of " + name
		if len(dropped) > 0 {
			text = fmt.Sprintf("stop requiring %v in %s", dropped, name)
		}
		d.add(altering, text, require(without(has.Required, dropped...)))
	}
	if added := without(want.Required, has.Required...); len(added) > 0 {
		d.add(enforcing, fmt.Sprintf("require %v in %s", added, name), require(want.Required))
	}
	return d.planIndexes(t, has, want, define)
}

// expiriesAfter says what becomes of a table's rows when its TTL changes.
func expiriesAfter(old, ttl string) string {
	switch {
	case old == "":
		return "do not expire until they are written again with a ttl"
	case ttl == tables.PerRecord:
		return "keep their expiry times, also in an update, and then vanish; to keep a row, put it again"
	}
	return "keep their expiry times until they are written again"
}

func (d *deploy) planIndexes(t *tables.Table, has, want tables.Spec, define func(context.Context) error) error {
	cure := fmt.Sprintf(`first remove the old index with "locus table drop-index %s NAME"`, t.Name())
	var lacking []string
	for _, x := range want.Indexes {
		lacking = append(lacking, x.Name)
	}
	for _, x := range has.Indexes {
		what := "index " + x.Name + " of " + member(t.Name())
		drop := func(ctx context.Context) error { return t.DropIndex(ctx, d.run, x.Name) }
		i := slices.IndexFunc(want.Indexes, func(y tables.Index) bool { return y.Name == x.Name })
		switch same := i >= 0 && want.Indexes[i].Shape() == x.Shape(); {
		case x.State == tables.Dropping, x.State == tables.Building && !same:
			d.add(adding, "remove the unfinished "+what, drop)
		case i < 0:
			want.Indexes = append(want.Indexes, x)
			d.unused(what, drop)
			if x.Unique && !d.Prune {
				d.Warnings = append(d.Warnings, fmt.Sprintf(`the unique %s is not in the code, but refuses duplicates, also of a missing `+
					`field, until "locus table drop-index %s %s"`, what, t.Name(), x.Name))
			}
		case !same:
			return fmt.Errorf("index %q: it cannot change from %s to %s; give it a new name, or %s",
				x.Name, x.Shape(), want.Indexes[i].Shape(), cure)
		case x.State == tables.Ready:
			lacking = without(lacking, x.Name)
		}
	}
	if err := t.Validate(want); err != nil {
		return fmt.Errorf("indexes: they conflict with one that the code does not declare (%w); %s", err, cure)
	}
	if len(lacking) > 0 {
		d.add(adding, "build index "+strings.Join(lacking, ", ")+" of "+member(t.Name()), define)
	}
	return nil
}

func (d *deploy) unused(what string, remove func(context.Context) error) {
	if d.Prune {
		d.add(pruning, "remove "+what, remove)
	} else {
		d.Unused = append(d.Unused, what)
	}
}

// planUnused finds what the code does not declare. Jobs and functions come before the data that they use.
func (d *deploy) planUnused() {
	for i, j := range d.Jobs {
		if f := d.code.Function(member(j.Work)); d.manages(j) && (f == nil || kindOf(*f) == "") {
			d.planPause(activating, &d.Jobs[i])
			d.unused(titleOf(j), d.db.Job(j.ID).Cancel)
		}
	}
	for _, name := range d.functionNames() {
		if d.dropsFunction(name) {
			d.unused("function "+member(name), func(ctx context.Context) error { return errorOf(d.db.RemoveFunction(ctx, name)) })
		}
	}
	for _, q := range d.Queues {
		if !slices.Contains(d.code.Queues, q.Name) {
			d.unused("queue "+q.Name, func(ctx context.Context) error { return queueclient.Drop(ctx, d.db, d.name, q.Name) })
		}
	}
	for _, name := range d.droppedTables() {
		d.unused("table "+name, func(ctx context.Context) error { return d.table(name).Drop(ctx, d.run) })
	}
	for _, name := range without(d.Counters, d.code.Counters...) {
		d.unused("counter "+name, func(ctx context.Context) error { return d.removeCounter(ctx, name) })
	}
}

func (d *deploy) dropsFunction(name string) bool {
	return strings.HasPrefix(name, d.name+":") && d.code.Function(member(name)) == nil
}

func (d *deploy) droppedTables() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(d.Tables)), func(name string) bool { return d.code.Table(name) != nil })
}

func (d *deploy) removeCounter(ctx context.Context, name string) error {
	const batchKeys = 200
	var batch []string
	for r, err := range tableclient.Reader(ctx, d.db).Scan(d.name, txn.Prefix(append([]byte(appfmt.Counters), tuple.MustPack(name)...))) {
		if batch = append(batch, string(r.Key)); err == nil && len(batch) == batchKeys {
			batch, err = nil, d.run.Transact(ctx, d.set(nil, batch...))
		}
		if err != nil {
			return err
		}
	}
	d.Counters = without(d.Counters, name)
	return d.run.Transact(ctx, d.set(nil, batch...))
}

// checkPending refuses to prune while a queued job, a task or a user's own job needs what would be removed.
func (d *deploy) checkPending(ctx context.Context) error {
	now, err := Describe(ctx, d.db, d.name)
	if err != nil && !errors.Is(err, ErrNoApp) {
		return err
	}
	for _, q := range now.Queues {
		if q.Ready+q.Delayed+q.InFlight+q.Dead > 0 && !slices.Contains(d.code.Queues, q.Name) {
			return fmt.Errorf(`cannot prune: the queue %s has jobs; finish them, or run "locus queue purge -k %s %[1]s"`, q.Name, d.name)
		}
	}
	for _, j := range now.Jobs {
		reads := func(table string) bool { return strings.Contains(j.Where, d.table(table).Condition()) }
		if !d.manages(j) && (d.dropsFunction(j.Work) || slices.ContainsFunc(d.droppedTables(), reads)) {
			return fmt.Errorf("cannot prune: the job %s uses a function or table that the code does not declare; cancel it first", j.ID)
		}
	}
	for t, err := range d.db.Keyspace(d.name).Tasks(ctx, false) {
		if err != nil && !missing(err) {
			return err
		} else if t.State != client.TaskDone && d.dropsFunction(t.Function) {
			return fmt.Errorf(`cannot prune: a %s task calls %s; see "locus task list -k %s"`, t.State, t.Function, d.name)
		}
	}
	return nil
}
