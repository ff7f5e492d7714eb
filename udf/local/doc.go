// Package local runs a WebAssembly function without a node, on records that the caller supplies. It lets authors of
// functions test a module before they register it ("locus fn test" uses it). The runtime, its limits and the
// enforcement of the function's capabilities are those of a node. The store is a sorted list in memory.
//
//	report, err := local.Run(ctx, module, local.Options{Key: []byte("visits"), Argument: []byte("1"), Records: records})
//	// report.Result, report.Writes, report.Logs, report.Fuel
//
// What it guarantees: a call sees only the keys of its group or those that it names, as on a node, and the report has
// its writes only if it succeeded. A range function runs over several parts of the records, whose accumulators are then
// merged, so that a faulty merge shows.
//
// What it never does: it does not modify the given records, and does not simulate a cluster: there are no leader
// changes, splits or concurrent calls.
//
// Start reading at Run, or at App for calls that share data and a clock.
package local
