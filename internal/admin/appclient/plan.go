package appclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/admin/queueclient"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
)

// maxFullName is the maximum length, in bytes, of the name of a function or a job, including the name of its app.
const maxFullName = 100

// plan compares what the code declares with what the cluster has, and replaces d.steps and d.Plan with the steps that
// remove the differences. It only reads from the cluster.
//
// The steps run by phase, and within a phase in the order in which they are planned here.
func (d *deploy) plan(ctx context.Context) (err error) {
	d.Plan = Plan{Steps: []string{}}
	d.steps = [phases][]step{}
	d.forecasts = nil
	d.outdated = nil

	d.App, err = Describe(ctx, d.db, d.name)
	if err == nil {
		d.migrations, err = Migrations(ctx, d.db, d.name)
	}
	if err != nil && !errors.Is(err, ErrNoApp) { // the app does not exist before its first deploy
		return err
	}

	d.previous, _ = appdef.Parse(d.Definition)
	if d.previous == nil { // the app is new, or its definition comes from a later release
		d.previous = new(appdef.App)
	}

	if err := d.planMigrations(); err != nil {
		return err
	}

	for _, t := range d.code.Tables {
		if err := d.planTable(t); err != nil {
			return fmt.Errorf("table %q: %w", t.Name, err)
		}
	}

	for _, name := range d.code.Queues {
		if !slices.ContainsFunc(d.Queues, func(q inventory.Queue) bool { return q.Name == name }) {
			d.add(adding, "create queue "+name, func(ctx context.Context) error {
				return queueclient.Create(ctx, d.db, d.name, name)
			})
		}
	}

	if d.activates() {
		d.add(activating, "activate the functions", d.activate)
	}
	for _, f := range d.code.Functions {
		if err := cmp.Or(d.checkFunction(f), d.planJob(f)); err != nil {
			return fmt.Errorf("function %q: %w", f.Name, err)
		}
	}

	d.planMoves()
	d.planUndeclaredCode()
	d.planUndeclaredData()
	if len(d.steps[pruning]) > 0 {
		// The check runs twice: here, so that a refused deploy changes nothing, and as a step, because the old code can
		// add work until the activation.
		if err := d.checkPending(ctx); err != nil {
			return err
		}
		d.add(verifying, "check for pending work", d.checkPending)
	}

	for _, s := range slices.Concat(d.steps[:]...) {
		d.Steps = append(d.Steps, s.text)
	}
	return nil
}

// activates reports whether the deploy changes the code, or finishes a deploy that has.
func (d *deploy) activates() bool {
	return d.Unfinished || d.Restoring || d.Hash != d.hash || slices.ContainsFunc(d.code.Functions, d.inactive)
}

func (d *deploy) inactive(f appdef.Function) bool { return !d.versionOf(f).Active }

// versionOf returns the version of a function that belongs to the module being deployed. It returns the zero value
// until that module is registered.
func (d *deploy) versionOf(f appdef.Function) client.FunctionInfo {
	for _, v := range d.Functions {
		if member(v.Name) == f.Name && v.Hash == d.hash {
			return v
		}
	}
	return client.FunctionInfo{}
}

// checkFunction refuses a function whose name is too long, or whose partition differs from that of a
// registered version.
func (d *deploy) checkFunction(f appdef.Function) error {
	if len(appfmt.Name(d.name, f.Name)) > maxFullName {
		return fmt.Errorf("name: with that of the app, it is longer than %d bytes", maxFullName)
	}

	declared := strings.TrimSuffix(f.Partition.String(), ":")
	for _, v := range d.Functions {
		if member(v.Name) == f.Name && v.Partition != declared {
			return fmt.Errorf(
				"partition: it cannot change from %s to %s, because a repeated call could then run twice; "+
					"give the function a new name",
				cmp.Or(v.Partition, "none"), cmp.Or(declared, "none"))
		}
	}
	return nil
}

// table returns the table of the app that has this name in the code. The table need not exist.
func (d *deploy) table(name string) *tables.Table {
	t, _ := tables.Open(appfmt.Name(d.name, name)) // both names are valid
	return t
}

// planTable plans the steps that create a declared table, or that bring the existing one in line with its declaration.
func (d *deploy) planTable(declared appdef.Table) error {
	name := declared.Name
	t := d.table(name)
	want := declared.Spec()
	has, exists := d.Tables[name]

	// An index from before the schema is kept unless it takes an optional field for zero.
	want.Indexes = slices.Clone(want.Indexes)
	for i, x := range want.Indexes {
		kept := slices.IndexFunc(has.Indexes, func(y tables.Index) bool { return y.Name == x.Name && x.Resembles(y) })
		if kept >= 0 && want.Schema != nil {
			if err := checkZeros(has.Indexes[kept], want.Schema); err != nil {
				return err
			}
			want.Indexes[i].Fields = has.Indexes[kept].Fields
		}
	}

	// define creates the table, or builds the indexes that it lacks.
	define := func(ctx context.Context) error {
		spec := want
		if exists {
			spec.TTL = has.TTL // Define refuses another TTL, and a later step changes it
		}
		warnings, err := tableclient.Define(ctx, d.db, d.run, t, spec)
		for _, w := range warnings {
			d.Warnings = append(d.Warnings, "table "+name+": "+w)
		}
		return err
	}

	switch {
	case !exists:
		d.add(adding, "create table "+name, define)
		return nil
	case has.Key == nil:
		return fmt.Errorf(`it is partly dropped; finish that with "locus table drop %s"`, t.Name())
	case !slices.Equal(has.Key, want.Key):
		return fmt.Errorf(
			"key: it cannot change from %v to %v; declare a table with a new name, and copy the rows by a migration",
			has.Key, want.Key)
	case has.Moving:
		// An interrupted move to partitions has left the table read-only, so it is finished in the first phase.
		d.planPartition(adding, name)
	case has.Colocated && !want.Colocated:
		d.planPartition(altering, name)
	case want.Colocated && !has.Colocated:
		d.Findings = append(d.Findings, "table "+name+" stays partitioned, although the code declares no partition")
	}

	d.planTTL(name, has.TTL, want.TTL)
	d.planRequired(name, has.Required, want.Required)
	d.planSchema(name, has, want)
	return d.planIndexes(t, has, want, define)
}

// checkZeros refuses an index that takes a field for zero where it is missing, although a schema makes it optional.
func checkZeros(x tables.Index, schema tables.Schema) error {
	for _, f := range x.Fields {
		c := schema.Column(f.Name)
		asZero := f.Missing == tables.Zero && !f.Array && !x.Sparse
		if asZero && c != nil && c.Optional {
			return fmt.Errorf("index %q: it lists a missing %q as zero; give it a new name to list that as null",
				x.Name, f.Name)
		}
	}
	return nil
}

// planPartition plans the move of a colocated table's rows into partitions.
func (d *deploy) planPartition(phase int, name string) {
	t := d.table(name)

	// The table is read-only during the move, so a call that writes it would fail. The app's schedules and the triggers
	// on other tables therefore pause. The table's own triggers keep running, because the changes in the new ranges are
	// handled only after those in the old range (rule Y9).
	for i, j := range d.Jobs {
		if !strings.HasPrefix(j.Where, t.Condition()) {
			d.planPause(phase, &d.Jobs[i])
		}
	}

	d.add(phase, "partition table "+name, func(ctx context.Context) error {
		return tableclient.Partition(ctx, d.db, t)
	})
}

// planTTL plans the change of a table's TTL, if there is one.
func (d *deploy) planTTL(name, has, want string) {
	// If the code drops the TTL, new rows get no expiry time by default, but the existing rows keep theirs.
	if want == "" && has != "" {
		want = tables.PerRecord
	}
	if want == has {
		return
	}

	d.add(altering, "set the ttl of "+name+" to "+want, func(ctx context.Context) error {
		return d.table(name).Alter(ctx, d.run, func(s *tables.Spec) { s.TTL = want })
	})
	d.Warnings = append(d.Warnings, "the existing rows of "+name+" "+expiriesAfter(has, want))
}

// planRequired plans the changes of a table's required fields. A requirement is dropped before the activation, because
// the new code may omit the field. It is added after the activation, because the old code may omit the field.
func (d *deploy) planRequired(name string, has, want []string) {
	require := func(fields []string) func(context.Context) error {
		return func(ctx context.Context) error { return d.table(name).Require(ctx, d.run, fields) }
	}

	// An interrupted deploy can leave unchecked requirements and outdated copies of the definition. Require clears
	// both, so after such a deploy it runs even if no field is dropped.
	if dropped := without(has, want...); len(dropped) > 0 || d.Unfinished {
		text := "renew the definition of " + name
		if len(dropped) > 0 {
			text = fmt.Sprintf("stop requiring %v in %s", dropped, name)
		}
		d.add(altering, text, require(without(has, dropped...)))
	}

	if added := without(want, has...); len(added) > 0 {
		d.add(verifying, fmt.Sprintf("require %v in %s", added, name), require(want))
	}
}

// expiriesAfter returns the end of a warning that says what becomes of a table's rows when its TTL changes.
func expiriesAfter(old, ttl string) string {
	switch {
	case old == "":
		return "do not expire until they are written again with a ttl"
	case ttl == tables.PerRecord:
		return "keep their expiry times, also in an update, and then vanish; to keep a row, put it again"
	}
	return "keep their expiry times until they are written again"
}

// planIndexes plans the changes of the indexes of an existing table. define is the step that builds the declared
// indexes that are not ready.
func (d *deploy) planIndexes(t *tables.Table, has, want tables.Spec, define func(context.Context) error) error {
	cure := fmt.Sprintf(`first remove the old index with "locus table drop-index %s NAME"`, t.Name())

	// Each declared index counts as lacking until the next loop finds it ready.
	var lacking []string
	for _, x := range want.Indexes {
		lacking = append(lacking, x.Name)
	}

	for _, x := range has.Indexes {
		what := "index " + x.Name + " of " + member(t.Name())
		drop := func(ctx context.Context) error { return t.DropIndex(ctx, d.run, x.Name) }
		i := slices.IndexFunc(want.Indexes, func(y tables.Index) bool { return y.Name == x.Name })
		same := i >= 0 && want.Indexes[i].Shape() == x.Shape()
		abandoned := x.State == tables.Building && !same

		switch {
		case x.State == tables.Dropping, abandoned:
			d.add(adding, "remove the unfinished "+what, drop)
		case i < 0:
			// An undeclared index stays until after the activation, so it is validated with the declared ones.
			want.Indexes = append(want.Indexes, x)
			d.add(releasing, "stop "+what, func(ctx context.Context) error { return t.StopIndex(ctx, d.run, x.Name) })
			d.add(verifying, "remove "+what, drop)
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
		d.forecastIndexes(member(t.Name()), slices.DeleteFunc(slices.Clone(want.Indexes), func(x tables.Index) bool {
			return !slices.Contains(lacking, x.Name)
		}))
	}
	return nil
}
