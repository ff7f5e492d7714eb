// Package tablemodel tests that a table gives the same answers through every API. It has only tests.
//
// A seed determines a definition and a list of steps, each of which is a transaction or a single operation
// (generate_test.go). A model in memory computes their results (model_test.go). It shares no code with Locus and parses
// no value: it takes the order of values, and which spellings are equal, from a list (values_test.go).
//
// TestModel sends the steps through HTTP, the Go client and a native procedure, and TestModelInTheClients through the
// TypeScript and Python clients. The interpreters are in testdata.
//
// The tests named TestPathsOf… run the steps of scenario_test.go on each path: outside transactions, and in procedures
// and views, at home and away. Their guests are in Go and TypeScript, within and outside an app, and are built both by
// this tree and by the newest release. The paths must also agree on pages and on the messages of refusals.
//
// TestDerived has steps of its own, and compares a table with what its triggers derive from it. To run other seeds:
//
//	go test -tags integration ./internal/suites/tablemodel -first-seed 1000 -seeds 500
package tablemodel
