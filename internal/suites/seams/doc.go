// Package seams has only a test. It checks that the promises of Locus hold where two features meet.
//
// The test is a table. Its rows are things that live long, such as a sink or the holder of a lock, and its columns are
// things that happen to them, such as a restore or a full disk. In each cell the feature keeps its promise and goes on,
// or ends with an error that names the true cause. It never goes on wrongly, stops silently or hangs.
//
//	go test -tags integration ./internal/suites/seams                                  # the whole table
//	go test -tags integration ./internal/suites/seams -run Table/restore -rows sink -v # one cell; -log adds the logs of the nodes
//
// Each column has one cluster in fake time. All rows live in it at once, each with its own goroutine, keyspace, user and
// client:
//
//	rows:    start and prove that they work |       | meanwhile |     | check, and return the outcome
//	column:                                 | begin |           | end |
//
// Protection and partitions meet the features in tests of their own, in protection_test.go and partition_test.go.
//
// # What a cell may expect
//
//   - A keyspace is addressed by name. When another keyspace takes the name, whatever only waits goes on in the new one.
//     Whatever has a position in the old one ends or pauses, and says that the keyspace was replaced.
//   - Anything long-lived waits visibly through a passing refusal, and goes on when that is lifted.
//   - A revoked grant or an expired token ends a client's work with that error.
//   - A client that reaches another cluster at its address says so.
//
// If a feature does something else, fix the feature. Do not write its behaviour down as the expectation.
//
// # Adding a row
//
// Declare a row in a file of its own, as trigger_test.go does, and list it in table_test.go. Its function starts the
// feature, calls cell.event once, and compares what the feature has done with a model of its promise. It returns nil if
// the feature went on, and otherwise the error that a user would see. The row needs an expectation for every column:
// goesOn, endsWith or senseless.
//
// # Adding a column
//
// Declare a column in columns_test.go, list it in table_test.go, and give every row an expectation for it. Running
// nodes and waiting clients cost seconds of CPU for each fake hour, so move the clocks to let a long time pass.
package seams
