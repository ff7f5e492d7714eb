package wasm

import (
	"context"
	"time"

	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/udf/internal/appbind"
	"github.com/locuskv/locus/udf/internal/shape"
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

// App returns what binds the function to its app, or nil unless it was compiled under a name such as "tickets:reserve".
func (f *Function) App() *appbind.Binding { return f.app }

// bind binds the function to the app in its name.
func (f *Function) bind(entries []shape.Entry) (err error) {
	app, name, inApp := appfmt.Split(f.name)
	switch {
	case inApp && f.entry.App == "":
		return moduleError(`it defines no app: register it with "locus fn register", under names without a colon`)
	case !inApp && name != "" && f.entry.App != "":
		return moduleError(`it defines an app: deploy it with "locus deploy"`)
	case f.entry.App == "":
		return nil
	case !inApp: // CompileFirst only checks the definition
		_, err = appbind.Bind("", f.entry.Name, entries)
		return err
	}
	if f.app, err = appbind.Bind(app, name, entries); err == nil && f.Kind().HasKeyspaces() {
		f.entry.Keyspaces = f.app.Keyspaces(f.Kind())
	}
	return err
}
