// Command guest has the five transactions of the TPC-C benchmark as WebAssembly procedures and views.
package main

import (
	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/udf/guest"
)

func init() {
	unknownItem := guest.Error(app.CodeUnknownItem, app.ErrUnknownItem.Error())
	for _, kind := range app.Kinds {
		name := "tpcc-guest-" + string(kind)
		grouped := "tpcc-grouped-guest-" + string(kind)
		if kind.ReadOnly() {
			guest.View(name, app.View(), guest.Raw(), guest.Keyspaces(app.Keyspaces...))
			guest.View(grouped, app.GroupedView(), guest.Raw(), guest.Keyspaces(app.Groups))
		} else {
			guest.Procedure(name, app.Procedure(unknownItem), guest.Raw(), guest.Keyspaces(app.Keyspaces...))
			guest.Procedure(grouped, app.GroupedProcedure(unknownItem), guest.Raw(), guest.Keyspaces(app.Groups))
		}
	}
}

// main is never called: the host runs init functions only.
func main() {}
