// Package appclient deploys, describes and drops apps. A deploy compares a module's definition with the cluster, so it
// needs no log of its progress: the next deploy plans whatever an interrupted one has left undone. Start reading at
// Deploy.
package appclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/tables"
)

// ErrNoApp says that nothing has been deployed under a name.
var ErrNoApp = errors.New("there is no such app")

// groups is the group rule of an app's keyspace: keys with the same first tuple element form a partition.
var groups = client.GroupRule{Elements: 1}

// Record is the value of the key appfmt.Deploys. It does not contain the app's name, which a restore can change.
type Record struct {
	Hash       string `json:"hash"` // of the module, as in client.FunctionInfo
	Definition string `json:"definition"`
	// Unfinished says that a deploy is under way or has stopped early. The module is stored, but may not be active.
	Unfinished bool `json:"unfinished,omitempty"`
	// Restoring says that a restore has replaced the app, and may not have activated this module yet. Meanwhile, nodes
	// make calls of other modules' functions wait.
	Restoring bool `json:"restoring,omitempty"`
	// Held names the triggers and schedules that deploys have paused. A deploy resumes only these.
	Held     []string `json:"held,omitempty"`
	Counters []string `json:"counters,omitempty"` // the counters that were declared and have not been pruned
	// RemovedTriggers names the triggers that deploys have removed, and that no later code has declared.
	RemovedTriggers []string `json:"removed_triggers,omitempty"`
	// Departures has, for each migration that has left the code, a time before the code without it became active.
	Departures map[string]client.Timestamp `json:"departures,omitempty"`
}

// Read returns the record of an app, or an error that wraps ErrNoApp.
func Read(ctx context.Context, db *client.DB, app string, opts ...client.ReadOption) (r Record, _ error) {
	item, err := db.Keyspace(app).Get(ctx, []byte(appfmt.Deploys), opts...)
	if errors.Is(err, client.ErrNotFound) || missing(err) {
		return r, fmt.Errorf("%w: %q", ErrNoApp, app)
	}
	if err == nil {
		err = json.Unmarshal(item.Value, &r)
	}
	return r, err
}

// missing reports whether err says that a keyspace does not exist.
func missing(err error) bool { return errors.As(err, new(*client.KeyspaceNotFoundError)) }

// List returns the records of the apps that the user may read, by name.
func List(ctx context.Context, db *client.DB) (map[string]Record, error) {
	const atOnce = 32
	keyspaces, err := db.Keyspaces(ctx)
	if err != nil {
		return nil, err
	}
	keyspaces = slices.DeleteFunc(keyspaces, func(k client.KeyspaceInfo) bool { return k.Group != groups })

	var mu sync.Mutex
	apps := make(map[string]Record)
	return apps, parallel.Limited(ctx, len(keyspaces), atOnce, func(ctx context.Context, i int) error {
		r, err := Read(ctx, db, keyspaces[i].Name)
		if errors.Is(err, ErrNoApp) || errors.As(err, new(*client.DeniedError)) {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		apps[keyspaces[i].Name] = r
		return err
	})
}

// App is the state of an app in the cluster, including the parts that its code does not declare.
type App struct {
	Record
	Tables    map[string]tables.Spec // by their names in the code; a Spec is empty while its table is being dropped
	Queues    []inventory.Queue
	Functions []client.FunctionInfo // all versions
	Jobs      []client.JobStatus    // all unfinished jobs in the keyspace
}

// Describe returns the state of an app. If the error is ErrNoApp, the result still has whatever exists under the name.
func Describe(ctx context.Context, db *client.DB, app string) (a App, err error) {
	if a.Functions, err = db.Functions(ctx); err != nil {
		return a, err
	}
	a.Functions = slices.DeleteFunc(a.Functions, func(f client.FunctionInfo) bool {
		return !strings.HasPrefix(f.Name, app+":")
	})

	if a.Jobs, err = db.ListJobs(ctx, client.JobFilter{Unfinished: true, Brief: true}); err != nil {
		return a, err
	}
	a.Jobs = slices.DeleteFunc(a.Jobs, func(j client.JobStatus) bool { return j.Keyspace != app })

	// After an error, listed is empty and the later steps are skipped. The exception is a missing keyspace, which Read
	// turns into ErrNoApp.
	a.Tables = make(map[string]tables.Spec)
	listed, err := tables.PartitionedTables(tableclient.Reader(ctx, db), app)
	for _, t := range listed {
		spec, err := t.Describe(nil)
		if err != nil && !errors.Is(err, tables.ErrNotCreated) {
			return a, err
		}
		a.Tables[member(t.Name())] = spec
	}
	if err == nil {
		a.Queues, _, err = inventory.Queues(ctx, db, inventory.Filter{Keyspace: app, Limit: inventory.MaxListed})
	}
	if err == nil || missing(err) {
		a.Record, err = Read(ctx, db, app)
	}
	return a, err
}

// member returns the part of a name after the app, such as "seats" for "tickets:seats".
func member(name string) string { return name[strings.IndexByte(name, ':')+1:] }

// Drop deletes an app with its data, functions and jobs. After an error, call it again to continue.
func Drop(ctx context.Context, db *client.DB, app string) (err error) {
	d := &deploy{db: db, name: app}
	d.App, err = Describe(ctx, db, app)
	onlyFunctionsLeft := errors.Is(err, ErrNoApp) && len(d.Functions) > 0
	if err != nil && !onlyFunctionsLeft {
		return err
	}
	if err := CheckGrants(ctx, d.db, d.name); err != nil {
		return err
	}

	// drop tries all jobs and functions even after an error, but deletes the data only once they are all gone.
	drop := func(ctx context.Context) (err error) {
		for _, j := range d.Jobs {
			err = cmp.Or(err, db.Job(j.ID).Cancel(ctx))
		}
		for _, name := range d.functionNames() {
			err = cmp.Or(err, errorOf(db.RemoveFunction(ctx, name)))
		}
		if err != nil || d.Hash == "" {
			return err
		}
		return tableclient.DropNamed(ctx, db, app+":*")
	}

	if d.Hash == "" { // only functions are left, so there is no lease to take
		return drop(ctx)
	}
	return d.exclusively(ctx, drop)
}

// functionNames returns the full names of the app's functions, sorted and each once.
func (a *App) functionNames() (names []string) {
	for _, f := range a.Functions {
		names = with(names, f.Name)
	}
	return names
}

// with returns the union of two sets, sorted.
func with(set []string, more ...string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(set, more))))
}

// without returns a copy of a set that lacks the other elements.
func without(set []string, others ...string) []string {
	return slices.DeleteFunc(slices.Clone(set), func(s string) bool { return slices.Contains(others, s) })
}

func errorOf[T any](_ T, err error) error { return err }
