package functions

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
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

// checkApp refuses the registry if the version that was just added has changed the home of its function's calls, or if its
// app has too much. Teams deploy without an administrator, so each app has an eighth of the cluster's limits, and all
// apps together leave an eighth free.
func (g *registry) checkApp(added *locuspb.FunctionInfo) error {
	app, _, ok := appfmt.Split(added.Name)
	if !ok {
		return nil
	}
	for _, i := range g.versions[added.Name] {
		if i.Partition != added.Partition { // rule B8
			return &api.InvalidArgumentError{Reason: fmt.Sprintf("the partition of function %q cannot change from %q to %q, "+
				"because a repeated call could then run twice: give the function a new name", added.Name, i.Partition, added.Partition)}
		}
	}
	return cmp.Or(g.checkShare(appfmt.Name(app, ""), "the app "+app, 1), g.checkShare("", "all apps", 7))
}

// checkShare limits the apps' functions whose names have a prefix to some eighths of the cluster's limits.
func (g *registry) checkShare(prefix, whose string, eighths int64) error {
	var names int64
	var versions []*locuspb.FunctionInfo
	for name := range g.heads {
		if InApp(name) && strings.HasPrefix(name, prefix) {
			names, versions = names+1, slices.AppendSeq(versions, maps.Values(g.versions[name]))
		}
	}
	const advice = "locus deploy --prune removes the functions that the code no longer has, and locus fn remove any others"
	for _, e := range []api.LimitError{
		{What: "versions of the functions", Limit: maxVersions, Got: int64(len(versions)), Advice: advice},
		{What: "size of the modules", Limit: maxStoredBytes, Got: moduleBytes(versions), Advice: advice},
		{What: "names of present and removed functions", Limit: maxNames, Got: names},
	} {
		if e.Limit = e.Limit / 8 * eighths; e.Got > e.Limit {
			e.What += " of " + whose
			return &e
		}
	}
	return nil
}
