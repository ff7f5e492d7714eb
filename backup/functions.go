package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/hlc"
)

// maxModule is the greatest size of a WebAssembly module, in bytes.
const maxModule = 64 << 20

// activeFunctions returns the active functions that have modules, without files. Native functions are part of the nodes'
// program. Only administrators may fetch modules, so a backup by another user names them instead.
// In place of the functions of apps, it returns the modules of those among some keyspaces, whose records it reads with at.
func activeFunctions(
	ctx context.Context, db *client.DB, all []client.FunctionInfo, restricted bool, keyspaces []keyspace, at ...client.ReadOption,
) (active []function, omitted []Omission, _ error) {
	for _, k := range keyspaces {
		if k.Elements != 1 {
			continue
		}
		modules, err := appModules(ctx, db, k.Name, all, at...)
		active = append(active, modules...)
		if errors.As(err, new(*client.DeniedError)) {
			omitted = append(omitted, Omission{Kind: "function", Keyspace: k.Name, Reason: "only an administrator of the app can back up its code"})
		} else if err != nil && !errors.Is(err, appclient.ErrNoApp) {
			return nil, nil, err
		}
	}
	for _, f := range all {
		switch {
		case !f.Active || f.Hash == "" || strings.Contains(f.Name, ":"):
		case restricted:
			omitted = append(omitted, Omission{Kind: "function", Name: f.Name, Reason: "only an administrator of the cluster can back up its code"})
		default:
			active = append(active, function{Name: f.Name, Hash: f.Hash, Registered: client.Timestamp(hlc.FromTime(f.Registered))})
		}
	}
	return active, omitted, nil
}

// functions saves the modules of the active functions.
func (c *creator) functions(ctx context.Context) (saved []function, omitted []Omission, err error) {
	all, err := c.db.Functions(ctx)
	if err == nil {
		at := client.AtTimestamp(client.Timestamp(c.plan.Timestamp))
		saved, omitted, err = activeFunctions(ctx, c.db, all, c.restricted, c.plan.Keyspaces, at)
	}
	for i := 0; i < len(saved) && err == nil; i++ {
		saved[i], err = c.repo.saveModule(ctx, c.db, c.place.folder(), fmt.Sprintf("%d-%s", i, c.process), saved[i])
	}
	return saved, omitted, err
}

// saveModule stores the module of a function among those of a folder, and returns the function with its file.
func (r *Repository) saveModule(ctx context.Context, db *client.DB, folder, name string, f function) (function, error) {
	module, err := db.FunctionModule(ctx, f.Hash)
	if err != nil {
		return f, fmt.Errorf("function %q: %w", f.Name, err)
	}
	f.File = functionFolder + "/" + name
	name = folder + "/" + f.File
	file := r.codec.encode(nil, functionFile, name, module)
	f.stored = describe(file)
	return f, r.wrong(name, r.files.Put(ctx, name, file))
}
