package functions

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/udf/host"
)

// Inspect compiles a module that is to be registered, and describes it. A module that can't run is never stored. If another
// node has done so already, checked is its description, and nothing is compiled.
func (f *Manager) Inspect(ctx context.Context, name string, module []byte, checked *locuspb.FunctionInfo) (*locuspb.FunctionInfo, error) {
	return f.inspect(ctx, name, module, HashOf(module), checked)
}

func (f *Manager) inspect(
	ctx context.Context, name string, module []byte, hash string, checked *locuspb.FunctionInfo,
) (*locuspb.FunctionInfo, error) {
	if err := host.CheckModule(name, module); err != nil {
		return nil, err
	}
	if _, ok := f.Native.Lookup(name); ok {
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("function %q is native on this node; choose another name", name)}
	}
	info := &locuspb.FunctionInfo{Name: name, Runtime: "wasm", Hash: hash, Size: uint64(len(module))}
	if checked != nil {
		info.Kind = checked.Kind
		info.Codec = checked.Codec
		info.AsCaller = checked.AsCaller
		return info, nil
	}
	fn, ok := f.cached(info)
	if !ok {
		var err error
		if fn, err = f.load(ctx, info, module); err != nil {
			return nil, err
		}
	}
	defer fn.Release()
	if m, ok := fn.Runnable.(interface {
		Sends() bool
		HasColumns() bool
		HasProcedures() bool
		NeedsApplications() bool
		HasViews() bool
		IsLargeApp() bool
	}); ok {
		needs := map[version.Number]bool{
			version.Records: m.Sends(), version.Columns: m.HasColumns(), version.Procedures: m.HasProcedures(),
			version.Applications: m.NeedsApplications(), version.Views: m.HasViews(), version.Apps: InApp(name),
			version.LargeApps: m.IsLargeApp(),
		}
		for v := range version.Supported + 1 {
			if err := f.Gate.Refuse(v); needs[v] && err != nil {
				return nil, err
			}
		}
	}
	info.Kind = fn.Runnable.Kind().String()
	info.Codec = fn.Runnable.Codec().String()
	info.AsCaller = AsCaller(fn.Runnable)
	if d := Declaration(fn.Runnable); d != nil {
		info.Confined, info.Internal = d.Confined(), d.Internal
		if d.Partition.Name != "" {
			info.Partition = d.Partition.String()
		}
	}
	return info, nil
}

// InspectAll is Inspect for all functions that a module declares, ordered by name. They share one compilation. app may be empty.
func (f *Manager) InspectAll(ctx context.Context, app string, module []byte) (all []*locuspb.NewVersion, err error) {
	if app != "" && (keys.CheckName(app+keys.IndexSuffix) != nil || strings.HasSuffix(app, keys.IndexSuffix)) {
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("%.64q cannot be the name of an app's keyspace", app)}
	}
	if len(module) == 0 {
		return nil, &api.InvalidArgumentError{Reason: "the module was refused: it is empty"}
	}
	first, err := f.load(ctx, &locuspb.FunctionInfo{Hash: HashOf(module)}, module)
	if err != nil {
		return nil, err
	}
	defer first.Release()        // until then, it keeps the machine code for the others
	first.compiled.used.Store(0) // nothing can call it without a name, so it is evicted first
	names := first.Runnable.(interface{ AllDeclared() []string }).AllDeclared()
	for _, name := range slices.Sorted(slices.Values(names)) {
		if app != "" {
			name = appfmt.Name(app, name)
		}
		info, err := f.inspect(ctx, name, module, first.Hash, nil)
		if err != nil {
			return nil, err
		}
		all = append(all, &locuspb.NewVersion{Info: info})
	}
	return all, nil
}
