// Package tablemodel tests that a table gives the same answers through every API. It has only tests.
//
// A seed determines a definition and a list of steps, each of which is a transaction or a single operation
// (generate_test.go). A model in memory computes their results (model_test.go). It shares no code with Locus and parses
// no value: it takes the order of values, and which spellings are equal, from a list (values_test.go).
//
// TestModel sends the steps through HTTP, the Go client and a native procedure. The tests in languages_test.go send
// them through a TypeScript procedure and the TypeScript and Python clients, whose interpreters are in testdata.
// TestDerived has steps of its own, and compares a table with what its triggers derive from it. To run other seeds:
//
//	go test -tags integration ./internal/suites/tablemodel -first-seed 1000 -seeds 500
package tablemodel
