package httpdoor

import (
	"cmp"
	"context"
	"net/http"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/protocol/idempotency"
)

// activation is the answer to a change of the active version. Before is 0 if no version was active.
type activation struct {
	Version uint32 `json:"version"`
	Before  uint32 `json:"before"`
}

func listFunctions(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	all, err := db.Functions(r.Context())
	return respond(w, map[string]any{"functions": lists.Map(all, inventory.FunctionOf)}, err)
}

func showFunction(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	details, err := db.DescribeFunction(r.Context(), r.PathValue("function"))
	return respond(w, map[string]any{"versions": lists.Map(details.Versions, inventory.FunctionOf)}, err)
}

// register stores the body, a WebAssembly module, as a version of the function in the path, or else of all its functions.
func (d *Door) register(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	p := parametersOf(r)
	var opts []client.RegisterOption
	if p.flag("inactive") {
		opts = append(opts, client.Inactive())
	}
	if err := cmp.Or(p.end(), checkWhole(r.Header)); err != nil {
		return err
	}
	module, release, err := d.bodies.read(w, r, maxArgument)
	defer release()
	if err := cmp.Or(err, d.checkWanted(r)); err != nil {
		return err
	}
	if r.PathValue("function") == "" {
		all, err := db.RegisterModule(r.Context(), module, opts...)
		return respond(w, map[string]any{"functions": lists.Map(all, inventory.FunctionOf)}, err)
	}
	info, err := db.RegisterFunction(r.Context(), r.PathValue("function"), module, opts...)
	return respond(w, inventory.FunctionOf(info), err)
}

func (d *Door) activate(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	p := parametersOf(r)
	version := p.version()
	if version == 0 {
		p.fail("an activation needs the parameter version")
	}
	if err := cmp.Or(p.end(), d.checkWanted(r)); err != nil {
		return err
	}
	before, err := db.ActivateFunction(r.Context(), r.PathValue("function"), version)
	return respond(w, activation{version, before}, err)
}

func (d *Door) rollback(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	if err := cmp.Or(parametersOf(r).end(), d.checkWanted(r)); err != nil {
		return err
	}
	ctx, name := r.Context(), r.PathValue("function")
	var planned activation
	var err error
	if idempotency.From(ctx) != nil { // a second rollback would revert the first, so all copies activate one version
		planned, err = decideOnce(db, r, func() (activation, error) { return planRollback(ctx, db, name) })
	}
	switch {
	case err != nil:
	case planned.Version != 0:
		_, err = db.ActivateFunction(ctx, name, planned.Version)
	default:
		var now client.FunctionInfo
		now, planned.Before, err = db.RollbackFunction(ctx, name)
		planned.Version = now.Version
	}
	return respond(w, planned, err)
}

// planRollback returns the change that a rollback would make.
func planRollback(ctx context.Context, db *client.DB, name string) (planned activation, _ error) {
	details, err := db.DescribeFunction(ctx, name)
	for _, f := range details.Versions {
		if f.Active {
			planned.Before = f.Version
		} else if f.Previous {
			planned.Version = f.Version
		}
	}
	if err == nil && planned.Version == 0 {
		err = invalid("function %q has no earlier version to roll back to", name)
	}
	return planned, err
}

// remove removes a function, or one of its versions.
func (d *Door) remove(db *client.DB, w http.ResponseWriter, r *http.Request) error {
	p := parametersOf(r)
	name, version := r.PathValue("function"), p.version()
	if err := cmp.Or(p.end(), d.checkWanted(r)); err != nil {
		return err
	}
	if version != 0 {
		return noContent(w, db.RemoveFunctionVersion(r.Context(), name, version))
	}
	_, err := db.RemoveFunction(r.Context(), name)
	return noContent(w, err)
}
