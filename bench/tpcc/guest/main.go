// Command guest has the five transactions of the TPC-C benchmark as WebAssembly procedures.
package main

import (
	"github.com/locuskv/locus/bench/tpcc/app"
	"github.com/locuskv/locus/udf/guest"
)

func init() {
	unknownItem := guest.Error(app.CodeUnknownItem, app.ErrUnknownItem.Error())
	for _, kind := range app.Kinds {
		access := guest.Keyspaces
		if kind.ReadOnly() {
			access = guest.ReadKeyspaces
		}
		guest.Procedure("tpcc-guest-"+string(kind), app.Procedure(unknownItem), guest.Raw(), access(app.Keyspaces...))
		guest.Procedure("tpcc-grouped-guest-"+string(kind), app.GroupedProcedure(unknownItem), guest.Raw(), access(app.Groups))
	}
}

// main is never called: the host runs init functions only.
func main() {}
