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

// Options are those of Deploy.
type Options struct {
	DryRun bool         // only make the plan
	Prune  bool         // remove what the code does not declare
	OnStep func(string) // is called before each step; it may be nil
}

// Plan describes a deploy in words for people. It has no steps if the app is up to date.
type Plan struct {
	Steps    []string `json:"steps"`
	Unused   []string `json:"unused,omitempty"` // what the code does not declare, and Options.Prune would remove
	Warnings []string `json:"warnings,omitempty"`
}

// The phases of a deploy, in their order.
const (
	adding   = iota // what the old code does not notice
	altering        // what the new code needs, once no unique index can fail any more
	activating
	enforcing // what the old code may violate
	pruning
	phases
)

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
	run    tables.Runner // its transactions need the lease
	name   string
	module Module
	hash   string
	code   *appdef.App
	steps  [phases][]step
}

// Deploy makes a module the code of an app, which it creates if necessary. A definition that is invalid or conflicts with
// the cluster changes nothing. After a later error the app serves the old or the new code, and either can be deployed.
func Deploy(ctx context.Context, db *client.DB, app string, m Module, o Options) (_ Plan, err error) {
	d := &deploy{Options: o, db: db, name: app, module: m, hash: fmt.Sprintf("%x", sha256.Sum256(m.Code))}
	if m.Definition == "" {
		return Plan{}, errors.New(`the module is not that of an app: declare its tables in the code, or use "locus fn register"`)
	}
	if d.code, err = appdef.Parse(m.Definition); err != nil {
		return Plan{}, err
	}
	absent, err := d.checkCluster(ctx)
	if err == nil {
		err = d.plan(ctx)
	}
	if err != nil || o.DryRun || len(d.Steps) == 0 {
		return d.Plan, err
	}
	defer rawclient.Of(db).Audit(ctx, "deploy", "hash="+d.hash, app)(&err)
	for _, k := range absent {
		if k.ID == 0 {
			err = db.CreateKeyspace(ctx, k.Name, client.KeyspaceOptions{Protected: true, Group: k.Group})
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

// checkCluster refuses a name, a user or a cluster that cannot have the app. It returns the keyspaces to create, in order.
// One with an ID only has to be protected.
func (d *deploy) checkCluster(ctx context.Context) (absent []client.KeyspaceInfo, _ error) {
	if d.name == "" || keys.CheckName(d.name+tables.IndexSuffix) != nil || strings.HasSuffix(d.name, tables.IndexSuffix) {
		return nil, fmt.Errorf("the app name %q must have 1 to %d letters, digits, '-', '_' or '.', and not end with %q",
			d.name, keys.MaxNameLen-len(tables.IndexSuffix), tables.IndexSuffix)
	}
	status, err := d.db.Status(ctx)
	if err != nil {
		return nil, err
	}
	var gate version.Gate
	gate.Raise(version.Number(status.Upgrade.Version))
	for _, want := range []client.KeyspaceInfo{{Name: d.name + tables.IndexSuffix}, {Name: d.name, Group: groups}} {
		switch k, failed := d.db.Keyspace(want.Name).Info(ctx); {
		case missing(failed):
			absent = append(absent, want)
		case failed != nil:
			err = failed
		case k.Group == groups && k.Name == d.name && d.prepared(ctx, k):
			absent = append(absent, k)
		case k.Group != want.Group || k.Partition != client.PartitionRange || !k.Protected:
			err = fmt.Errorf("the keyspace %s exists, and is not the protected keyspace of an app; choose another name, "+
				"or an empty keyspace with placement rules and --group-elements 1", k.Name)
		case len(absent) > 0:
			err = fmt.Errorf("the keyspace %s is missing; restore it, or drop the app", absent[0].Name)
		}
	}
	return absent, cmp.Or(gate.Refuse(version.Apps), CheckGrants(ctx, d.db, d.name), err)
}

// prepared reports whether a keyspace was created ahead of its app: it has placement rules, and is unprotected and empty.
func (d *deploy) prepared(ctx context.Context, k client.KeyspaceInfo) bool {
	if k.Protected || k.Partition != client.PartitionRange || k.Regions() == nil && k.Zones() == nil && k.LeaseRegion+k.LeaseZone == "" {
		return false
	}
	ks := d.db.Keyspace(k.Name)
	for range ks.Scan(ctx, ks.All(), client.Limit(1)) {
		return false
	}
	return true
}

// CheckGrants returns a *client.DeniedError unless the user administers an app.
func CheckGrants(ctx context.Context, db *client.DB, app string) error {
	id, err := db.Auth().WhoAmI(ctx)
	for _, name := range []string{app, app + tables.IndexSuffix} {
		if id.Enabled && !slices.ContainsFunc(id.User.Grants, func(g client.Grant) bool {
			return g.Permission == client.PermissionAdmin && len(g.Prefix) == 0 && namepattern.Match(g.Keyspace, name)
		}) {
			cure := fmt.Sprintf("locus grant admin --app %s --to %s", app, id.User.Name)
			return &client.DeniedError{User: id.User.Name, Reason: "only the app's administrators may change it: " + cure}
		}
	}
	return err
}

func (d *deploy) add(phase int, text string, do func(context.Context) error) {
	d.steps[phase] = append(d.steps[phase], step{text, do})
}

// apply plans again, because another deploy may have ended since, and runs the steps. REQUIRES: the lease.
func (d *deploy) apply(ctx context.Context) error {
	if err := d.plan(ctx); err != nil {
		return err
	}
	if err := d.register(ctx, client.Inactive()); err != nil {
		return err
	}
	d.Unfinished = true
	// After an interrupted restore, the record's module is the only one that may run, so it stays until the activation.
	active := slices.ContainsFunc(d.Functions, func(f client.FunctionInfo) bool { return f.Active && f.Hash == d.Hash })
	if !active && !d.Restoring {
		// the cluster does not keep a module that has never been active
		d.Hash = d.hash
		d.Definition = d.module.Definition
	}
	for _, s := range slices.Concat(d.steps[:]...) {
		if d.OnStep != nil {
			d.OnStep(s.text)
		}
		err := d.save(ctx)
		if err == nil {
			err = s.do(ctx)
		}
		if err != nil {
			return fmt.Errorf("the deploy has stopped at %q, and the next one continues there: %w", s.text, err)
		}
	}
	d.Unfinished = false
	return d.save(ctx)
}

// save writes the record, and so also checks the lease.
func (d *deploy) save(ctx context.Context) error { return d.run.Transact(ctx, d.store) }

func (d *deploy) store(tx txn.Tx) error {
	value, _ := json.Marshal(d.Record) // strings always have an encoding
	return cmp.Or(d.set(value, appfmt.Deploys)(tx), d.set([]byte{}, appfmt.Mark)(tx))
}

func (d *deploy) register(ctx context.Context, opts ...client.RegisterOption) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute) // compiling can take longer than the client's timeout
	defer cancel()
	registered, err := d.db.RegisterApp(ctx, d.name, d.module.Code, opts...)
	d.Functions = append(d.Functions, registered...)
	return err
}

func (d *deploy) activate(ctx context.Context) error {
	d.Hash = d.hash
	d.Definition = d.module.Definition
	d.Counters = with(d.Counters, d.code.Counters...)
	if err := d.save(ctx); err != nil {
		return err
	}
	d.Restoring = false // the next save follows the activation
	return d.register(ctx)
}
