package wasm

import (
	"context"
	"fmt"
	"slices"
	"time"

	wasm "github.com/tetratelabs/wazero/api"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/udf/internal/appbind"
)

// Definition returns Function.Definition of a module, which it interprets instead of compiling it.
func Definition(ctx context.Context, module []byte) (string, error) {
	r, err := NewRuntime(Options{Interpreter: true, CallTimeout: time.Minute})
	if err != nil {
		return "", err
	}
	defer r.Close()
	f, err := r.CompileFirst(ctx, module)
	if err != nil {
		return "", err
	}
	return f.Definition(), nil
}

// Definition returns the JSON with which the module defines an app, or "" if it defines none.
func (f *Function) Definition() string { return f.entry.App }

// App returns the binding of the function to its app. It is nil unless the function was compiled under a name such as
// "tickets:reserve".
func (f *Function) App() *appbind.Binding { return f.app }

// sharesInstances reports whether two functions can run on each other's instances. The functions of an app do, because
// hundreds of them could not each keep an instance.
func (f *Function) sharesInstances(other *Function) bool {
	return f.program == other.program && f.app.SameApp(other.app) &&
		f.entry.Limits.Memory == other.entry.Limits.Memory && f.hasFixedSeed() == other.hasFixedSeed()
}

// checkArgument refuses an argument in which the guest would not find the partition that the node has checked, for
// example {"Tenant":"acme"} for the field "tenant". The guest could then access its shared tables and counters on
// behalf of a default tenant, or of all tenants. Two kinds of function need no check: one that shares nothing is
// confined to the partition whatever it finds, and one that is written in Go ignores case, as the node does.
func (f *Function) checkArgument(argument []byte) error {
	if f.app == nil || len(f.app.Shared) == 0 || !f.app.Partition.Misspelled(argument) || f.isGo() {
		return nil
	}
	return &api.FunctionError{
		Function: f.name,
		Code:     400, // the code of a validator's error, so that a tenant may see the message
		Message:  fmt.Sprintf("invalid argument: the partition's field must be spelled %q", f.app.Partition.Name),
	}
}

// isGo recognizes Go's runtime by an import that the other SDKs do not have.
func (f *Function) isGo() bool {
	return slices.ContainsFunc(f.compiled.ImportedFunctions(), func(d wasm.FunctionDefinition) bool {
		_, name, _ := d.Import()
		return name == "sched_yield"
	})
}

// bind binds the function to the app in its name.
func (f *Function) bind(m *manifest) error {
	app, name, inApp := appfmt.Split(f.name)
	switch {
	case inApp && f.entry.App == "":
		return moduleError(`it defines no app: register it with "locus fn register", under names without a colon`)
	case !inApp && name != "" && f.entry.App != "":
		return moduleError(`it defines an app: deploy it with "locus deploy"`)
	case !inApp:
		return nil
	case name != f.entry.Name:
		return fmt.Errorf("the app has no function %q", name)
	}

	f.app = m.app.Sibling(app, name)
	if f.Kind().HasKeyspaces() {
		f.entry.Keyspaces = f.app.Keyspaces(f.Kind())
	}
	return nil
}
