package functions

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/appdef"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/wasm"
)

// InApp reports whether a name is that of an app's function.
func InApp(name string) bool { return strings.Contains(name, ":") }

// Declaration returns what the definition of its app says about a function, or nil if it belongs to no app.
func Declaration(r udf.Runnable) *appdef.Function {
	if f, ok := r.(*wasm.Function); ok && f.App() != nil {
		return f.App().Function
	}
	return nil
}

// CheckKey refuses a function of an app on a global key outside that app. REQUIRES: the node knows the key's keyspace.
func (f *Manager) CheckKey(name string, key []byte) error {
	id, _ := keys.KeyspaceOf(key)
	if app, _, ok := appfmt.Split(name); ok && app != f.Map.NameOf(id) {
		return &api.InvalidArgumentError{
			Reason: fmt.Sprintf("function %q runs only on the keys of its app, and not in another keyspace", name),
		}
	}
	return nil
}

// CheckHome is CheckKey for the home of a procedure or a view. In an app, the home must also be the one that the
// argument names. Otherwise a repeated call would not find its outcome, and a caller could name a partition on which it
// has no grant.
func (f *Manager) CheckHome(r udf.Runnable, key, argument []byte) error {
	declared := Declaration(r)
	if declared == nil {
		return nil
	}

	home, err := appdef.Home(declared.Partition, argument)
	if err == nil && !bytes.Equal(key[keys.Layout{}.HeaderLen():], home) {
		err = errors.New("its home follows from its argument, and is not this key: call it on its app, without a key")
	}
	if err != nil {
		return &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q: %v", r.Name(), err)}
	}
	return f.CheckKey(r.Name(), key)
}

// CheckMessage is CheckKey for a message that is being sent. It also checks the fields with which a message
// asks for a later call, or cancels one.
func (f *Manager) CheckMessage(m *locuspb.Message) error {
	if m.Cancel {
		return f.Gate.Refuse(version.Cancels)
	}
	if !m.Later && m.DelayMs == 0 && !InApp(m.Function) {
		return nil
	}
	return cmp.Or(message.CheckLater(m), f.Gate.Refuse(version.Apps), f.CheckKey(m.Function, m.Key))
}

// AskedActive is a key of a request's context. It says that the call has named no version, and that the check of the
// caller's grants has set the active one.
type AskedActive struct{}

// MayCommit reports whether a call of the function may commit, as far as the node can tell without waiting.
//
// Rule U32: A call of an app's active version commits only while that version is active.
// A call checks this after its reads. A deploy rewrites the definition of a table between the activation and a
// migration, so a call that has passed the check, and writes the table, commits before the migration or has a conflict.
// A refused call is repeated with the new version.
//
// Without it: a call that has waited for a key inserts a row in the old form, where the migration has already passed.
//
// Tests: TestU32….
func (f Function) MayCommit() bool {
	if !f.Active || f.owner == nil || !InApp(f.Runnable.Name()) {
		return true
	}
	active, _ := Choose(f.owner.Map.FunctionVersions(f.Runnable.Name()), f.Runnable.Name(), 0)
	return f.owner.Lease.Current() && active.GetVersion() == f.Version
}

// CheckCommit is MayCommit for a caller that can wait for the node's lease. Its error makes a client repeat the call.
func (f Function) CheckCommit(ctx context.Context) error {
	if f.MayCommit() || f.owner.Lease.await(ctx) == nil && f.MayCommit() {
		return nil
	}
	return &api.UnavailableError{Reason: fmt.Sprintf("function %q may have been replaced during the call", f.Runnable.Name())}
}

// Localize redirects the stored call of an app's function to the active version in the app that has the call's key.
// That differs from the app in the stored name if the key is in a restored copy.
func (f *Manager) Localize(call *locuspb.CallRequest) {
	if _, name, ok := appfmt.Split(call.Function); ok {
		id, _ := keys.KeyspaceOf(call.Key)
		call.Function = appfmt.Name(f.Map.NameOf(id), name)
		call.Version = 0
	}
}

// checkPartition returns an error if the version that was just added changes the partition of its function's calls.
func (g *registry) checkPartition(added *locuspb.FunctionInfo) error {
	for _, other := range g.versions[added.Name] {
		if other.Partition != added.Partition { // a retry must go to the same home as the first attempt (rule B8)
			return &api.InvalidArgumentError{Reason: fmt.Sprintf(
				"the partition of function %q cannot change from %q to %q, "+
					"because a repeated call could then run twice: give the function a new name",
				added.Name, other.Partition, added.Partition)}
		}
	}
	return nil
}

// checkApp returns an error if the app of a function is over a limit. Teams deploy without an administrator, so
// each app may use an eighth of the cluster's limits, and all apps together must leave an eighth free.
func (g *registry) checkApp(name string) error {
	app, _, ok := appfmt.Split(name)
	if !ok {
		return nil
	}
	if err := g.checkShare(appfmt.Name(app, ""), "the app "+app, 1); err != nil {
		return err
	}
	return g.checkShare("", "all apps", 7)
}

// checkShare returns an error if the functions of apps whose names have a prefix use more than the given number of
// eighths of one of the cluster's limits. whose names their owner in the error.
func (g *registry) checkShare(prefix, whose string, eighths int64) error {
	var names int64
	var versions []*locuspb.FunctionInfo
	for name := range g.heads {
		if InApp(name) && strings.HasPrefix(name, prefix) {
			names++
			versions = slices.AppendSeq(versions, maps.Values(g.versions[name]))
		}
	}

	const advice = "a deploy removes the functions that its code does not declare, and locus fn remove any others"
	for _, e := range []api.LimitError{
		{What: "versions of the functions", Limit: maxVersions, Got: int64(len(versions)), Advice: advice},
		{What: "size of the modules", Limit: maxStoredBytes, Got: moduleBytes(versions), Advice: advice},
		{What: "names of present and removed functions", Limit: maxNames, Got: names},
	} {
		e.Limit = e.Limit / 8 * eighths
		if e.Got > e.Limit {
			e.What += " of " + whose
			return &e
		}
	}
	return nil
}
