package appclient

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/namepattern"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
	"github.com/locuskv/locus/txn"
)

// Module is the WebAssembly of an app, with the definition in its manifest.
type Module struct {
	Code       []byte
	Definition string
}

// Options are the options of Deploy.
type Options struct {
	DryRun bool // only make the plan, and read the rows that it concerns
	Prune  bool // also remove the tables, queues and counters that the code does not declare
	// AllowUnmigrated activates the code although rows break its fields, if it has a migration for their table, and
	// although one of its migrations has missed the rows that other code has written.
	AllowUnmigrated bool

	OnStep func(string) // is called before each step; it may be nil
	// OnMigration is called when a migration of about so many rows runs. It may be nil. The deploy then reports how many
	// rows have been visited, and finally calls end.
	OnMigration func(name string, rows int64) (report func(visited int64, waitsFor string), end func())
}

// Plan describes a deploy in words for people. It has no steps if the app is up to date.
type Plan struct {
	Steps    []string `json:"steps"`
	Unused   []string `json:"unused,omitempty"` // the data that Options.Prune would remove
	Warnings []string `json:"warnings,omitempty"`
	// Findings and Obstacles are what a dry run has found in the rows. The deploy would fail at an obstacle.
	Findings  []string `json:"findings,omitempty"`
	Obstacles []string `json:"obstacles,omitempty"`
}

// The phases of a deploy, in their order.
const (
	checking   = iota // checks of the rows, which change nothing and need no lease
	pausing           // the pause of the migrations that run other code
	skipping          // the records of migrations on new tables
	adding            // changes that the old code does not notice
	altering          // changes that the new code needs; they wait until no build of a unique index can fail
	activating        // the switch of the functions to the new code
	releasing         // the end of constraints that only the old code needs
	switching         // the switch of triggers and schedules to the new code
	enforcing         // constraints that the old code may violate, and the removal of its functions
	migrating         // the migrations, one after another
	verifying         // steps that read all rows, or need the result of the migrations
	pruning           // the removal of the data that the new code does not declare
	phases            // the number of phases
)

// step is one action of a deploy, with its description for the user.
type step struct {
	text string
	do   func(context.Context) error
}

// deploy is one plan and its execution.
type deploy struct {
	Options
	App  // as the plan has found it; the steps keep its Record up to date
	Plan // the result

	db     *client.DB
	run    tables.Runner // its transactions commit only while this deploy holds the app's lease
	name   string
	module Module
	hash   string      // of module; Record.Hash is that of the recorded module
	code   *appdef.App // what module declares
	steps  [phases][]step

	previous   *appdef.App                   // what the recorded module declares
	migrations []Migration                   // as the plan has found them
	forecasts  []func(context.Context) error // the surveys of a dry run
	paused     []string                      // the migrations that this deploy has paused, and not resumed
	outdated   []*client.Job                 // the triggers and schedules that have to be paused to get the new code
	idle       atomic.Bool                   // the deploy only waits, so that another one may take its lease
}

// Deploy makes a module the code of an app, which it creates if necessary. If the definition is invalid or conflicts
// with the cluster, nothing changes. After a later error, the app serves either the old or the new code, and either can
// be deployed.
func Deploy(ctx context.Context, db *client.DB, app string, m Module, o Options) (_ Plan, err error) {
	d := &deploy{Options: o, db: db, name: app, module: m, hash: fmt.Sprintf("%x", sha256.Sum256(m.Code))}
	if m.Definition == "" {
		return Plan{}, errors.New(
			`the module is not that of an app: declare its tables in the code, or use "locus fn register"`)
	}
	if d.code, err = appdef.Parse(m.Definition); err != nil {
		return Plan{}, err
	}

	// The first plan needs no lease. It finds conflicts before anything changes, and is the result of a dry run.
	absent, err := d.checkCluster(ctx)
	if err != nil {
		return Plan{}, err
	}
	if err := d.plan(ctx); err != nil {
		return d.Plan, fmt.Errorf("%w%s", err, d.runningMigrations("; "))
	}
	if o.DryRun {
		err = d.dryRun(ctx)
	}
	if o.DryRun || len(d.Steps) == 0 {
		return d.Plan, err
	}

	if err := d.runPhase(ctx, checking); err != nil {
		return d.Plan, err
	}

	defer rawclient.Of(db).Audit(ctx, "deploy", "hash="+d.hash, app)(&err)
	for _, k := range absent {
		if k.ID == 0 {
			options := client.KeyspaceOptions{Protected: true, Group: k.Group}
			err = repeatIfAmbiguous(func() error { return db.CreateKeyspace(ctx, k.Name, options) })
		} else {
			err = db.AlterKeyspace(ctx, k.Name, client.KeyspaceChange{Protected: new(true)})
		}
		if err != nil && !errors.As(err, new(*client.KeyspaceExistsError)) {
			return d.Plan, err
		}
	}

	err = d.exclusively(ctx, d.apply)
	return d.Plan, err
}

// checkCluster returns an error if the name is invalid, the user may not change the app, or the cluster cannot hold it.
// Otherwise it returns the keyspaces to create, in order. A keyspace with an ID exists, and only has to be protected.
func (d *deploy) checkCluster(ctx context.Context) (absent []client.KeyspaceInfo, _ error) {
	validName := d.name != "" &&
		keys.CheckName(d.name+tables.IndexSuffix) == nil &&
		!strings.HasSuffix(d.name, tables.IndexSuffix)
	if !validName {
		return nil, fmt.Errorf(
			"the app name %q must have 1 to %d letters, digits, '-', '_' or '.', and not end with %q",
			d.name, keys.MaxNameLen-len(tables.IndexSuffix), tables.IndexSuffix)
	}

	status, err := d.db.Status(ctx)
	if err != nil {
		return nil, err
	}
	var gate version.Gate
	gate.Raise(version.Number(status.Upgrade.Version))

	var keyspaceErr error
	for _, want := range []client.KeyspaceInfo{{Name: d.name + tables.IndexSuffix}, {Name: d.name, Group: groups}} {
		k, err := d.db.Keyspace(want.Name).Info(ctx)
		switch {
		case missing(err):
			absent = append(absent, want)
		case err != nil:
			keyspaceErr = err
		case k.Group == groups && k.Name == d.name && d.prepared(ctx, k):
			absent = append(absent, k)
		case k.Group != want.Group || k.Partition != client.PartitionRange || !k.Protected:
			keyspaceErr = fmt.Errorf("the keyspace %s exists, and is not the protected keyspace of an app; "+
				"choose another name, or an empty keyspace with placement rules and --group-elements 1", k.Name)
		case len(absent) > 0: // the app's keyspace exists, but that of its indexes does not
			keyspaceErr = fmt.Errorf("the keyspace %s is missing; restore it, or drop the app", absent[0].Name)
		}
	}

	// A cluster version without apps and a missing grant take precedence over a problem with the keyspaces.
	needed := version.Apps
	hasSchema := slices.ContainsFunc(d.code.Tables, func(t appdef.Table) bool { return t.Fields != nil })
	if hasSchema || len(d.code.Migrations) > 0 {
		needed = version.Schemas
	}
	return absent, cmp.Or(gate.Refuse(needed), CheckGrants(ctx, d.db, d.name), keyspaceErr)
}

// prepared reports whether a keyspace was created ahead of its app: it has placement rules, and is unprotected and
// empty.
func (d *deploy) prepared(ctx context.Context, k client.KeyspaceInfo) bool {
	hasRules := k.Regions() != nil || k.Zones() != nil || k.LeaseRegion+k.LeaseZone != ""
	if k.Protected || k.Partition != client.PartitionRange || !hasRules {
		return false
	}

	ks := d.db.Keyspace(k.Name)
	for range ks.Scan(ctx, ks.All(), client.Limit(1)) {
		return false // the scan has yielded a record or an error
	}
	return true
}

// CheckGrants returns a *client.DeniedError unless the user administers an app.
func CheckGrants(ctx context.Context, db *client.DB, app string) error {
	id, err := db.Auth().WhoAmI(ctx)
	if err != nil || !id.Enabled {
		return err
	}

	for _, name := range []string{app, app + tables.IndexSuffix} {
		administers := func(g client.Grant) bool {
			return g.Permission == client.PermissionAdmin && len(g.Prefix) == 0 && namepattern.Match(g.Keyspace, name)
		}
		if !slices.ContainsFunc(id.User.Grants, administers) {
			cure := fmt.Sprintf("locus grant admin --app %s --to %s", app, id.User.Name)
			return &client.DeniedError{
				User:   id.User.Name,
				Reason: "only the app's administrators may change it: " + cure,
			}
		}
	}
	return nil
}

// add appends a step to a phase.
func (d *deploy) add(phase int, text string, do func(context.Context) error) {
	d.steps[phase] = append(d.steps[phase], step{text, do})
}

// apply plans again, because another deploy may have ended since the first plan, and runs the steps.
//
// REQUIRES: the caller holds the app's lease.
func (d *deploy) apply(ctx context.Context) error {
	if err := d.plan(ctx); err != nil {
		return err
	}
	if len(d.steps[pausing]) > 0 { // a migration has changed rows since they were checked
		err := d.runPhase(ctx, pausing)
		if err == nil {
			err = d.runPhase(ctx, checking)
		}
		if err != nil {
			return err
		}
	}
	if err := d.register(ctx, client.Inactive()); err != nil {
		return d.stoppedAt(adding, "store the module", err)
	}

	// If the record's module is not active, the new module replaces it at once, because the cluster does not keep a
	// module that has never been active. After an interrupted restore, however, the record's module is the only one
	// that may run, so it stays until the activation.
	d.Unfinished = true
	active := slices.ContainsFunc(d.Functions, func(f client.FunctionInfo) bool { return f.Active && f.Hash == d.Hash })
	if !active && !d.Restoring {
		d.Hash = d.hash
		d.Definition = d.module.Definition
	}

	for phase := pausing + 1; phase < phases; phase++ {
		if err := d.runPhase(ctx, phase); err != nil {
			return err
		}
	}

	d.Unfinished = false
	if err := d.save(ctx); err != nil {
		return d.stoppedAt(phases, "record its end", err)
	}
	return nil
}

// runPhase runs the steps of a phase. From the first change on, it saves the app's record before each.
func (d *deploy) runPhase(ctx context.Context, phase int) (err error) {
	for _, s := range d.steps[phase] {
		if d.OnStep != nil {
			d.OnStep(s.text)
		}
		if phase > pausing {
			err = d.save(ctx)
		}
		if err == nil {
			err = s.do(ctx)
		}
		if err != nil {
			return d.stoppedAt(phase, s.text, err)
		}
	}
	return nil
}

// stoppedAt returns the error of a deploy that has failed at a step, with the state in which that leaves the app.
func (d *deploy) stoppedAt(phase int, step string, err error) error {
	state := "The code from before this deploy is still active"
	switch {
	case phase > activating || d.Hash == d.hash && !slices.ContainsFunc(d.code.Functions, d.inactive):
		state = fmt.Sprintf("The new code is active (module %.12s)", d.hash)
	case phase == activating:
		state = "The new or the previous code is active"
	case !slices.ContainsFunc(d.Functions, func(f client.FunctionInfo) bool { return f.Active }):
		state = "No code is active yet"
	}

	advice := "Remove the cause and deploy again, which continues there, or deploy the previous code"
	if len(d.paused) > 0 {
		state += ", and migration " + strings.Join(d.paused, ", ") + " is paused until a deploy of its code"
	}
	if phase <= pausing {
		state += d.runningMigrations(", and ")
	}
	if phase == checking {
		advice = "Remove the cause, and deploy again"
	}
	return fmt.Errorf("the deploy has stopped at %q: %w\n%s. %s", step, err, state, advice)
}

// save writes the app's record. It fails if this deploy has lost the lease.
func (d *deploy) save(ctx context.Context) error { return d.run.Transact(ctx, d.store) }

// store writes the app's record in a transaction, together with the key that marks the keyspace as that of an app.
func (d *deploy) store(tx txn.Tx) error {
	value, _ := json.Marshal(d.Record) // strings always have an encoding
	return cmp.Or(d.set(value, appfmt.Deploys)(tx), d.set([]byte{}, appfmt.Mark)(tx))
}

// register registers the module's functions, and adds their versions to d.Functions.
func (d *deploy) register(ctx context.Context, opts ...client.RegisterOption) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute) // compiling can take longer than the client's timeout
	defer cancel()
	registered, err := d.db.RegisterApp(ctx, d.name, d.module.Code, opts...)
	d.Functions = append(d.Functions, registered...)
	return err
}

// removeFunction removes all versions of a function, if it has any.
func (d *deploy) removeFunction(ctx context.Context, name string) error {
	err := repeatIfAmbiguous(func() error { return errorOf(d.db.RemoveFunction(ctx, name)) })
	if errors.As(err, new(*client.FunctionNotFoundError)) {
		return nil
	}
	return err
}

// repeatIfAmbiguous makes a request a second time if its node has failed before it answered.
func repeatIfAmbiguous(request func() error) error {
	if err := request(); !errors.As(err, new(*client.AmbiguousError)) {
		return err
	}
	return request()
}

// activate makes the module's functions the active versions. It saves the record first, because nodes activate only
// the module that the record names.
func (d *deploy) activate(ctx context.Context) error {
	if err := d.noteDepartures(ctx); err != nil {
		return err
	}

	d.Hash = d.hash
	d.Definition = d.module.Definition
	d.Counters = with(d.Counters, d.code.Counters...)
	if err := d.save(ctx); err != nil {
		return err
	}

	d.Restoring = false // this is saved only after the activation
	return d.register(ctx)
}
