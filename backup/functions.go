package backup

import (
	"context"
	"fmt"

	"github.com/locuskv/locus/client"
)

// maxModule is the greatest size of a WebAssembly module, in bytes.
const maxModule = 64 << 20

// functions saves the modules of the active functions. Native functions are part of the nodes' program. Only
// administrators may fetch modules, so a backup by another user names them instead.
func (c *creator) functions(ctx context.Context) (saved []function, omitted []Omission, err error) {
	all, err := c.db.Functions(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range all {
		if !f.Active || f.Hash == "" {
			continue
		}
		if c.restricted {
			omitted = append(omitted, Omission{Kind: "function", Name: f.Name, Reason: "only an administrator of the cluster can back up its code"})
			continue
		}
		one, err := c.function(ctx, f, len(saved))
		if err != nil {
			return nil, nil, err
		}
		saved = append(saved, one)
	}
	return saved, omitted, nil
}

func (c *creator) function(ctx context.Context, f client.FunctionInfo, n int) (function, error) {
	module, err := c.db.FunctionModule(ctx, f.Hash)
	if err != nil {
		return function{}, fmt.Errorf("function %q: %w", f.Name, err)
	}
	one := function{Name: f.Name, File: fmt.Sprintf("%s/%d-%s", functionFolder, n, c.process)}
	name := c.place.file(one.File)
	file := c.repo.codec.encode(nil, functionFile, name, module)
	one.stored = describe(file)
	return one, c.repo.wrong(name, c.repo.files.Put(ctx, name, file))
}
