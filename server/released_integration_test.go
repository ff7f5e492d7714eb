//go:build integration

package server

import "testing"

// TestOpensReleased opens data directories that the released version has written (testdata/released/make.sh). All
// records and functions are there, and the node can write and finish the upgrade. One of the directories is from a node
// that was killed, so its log is replayed. format2 is that of a node at cluster version 2, with a job that is paused and a
// message that has arrived. format3 also has a schedule, a trigger with a dead task, and a window that has a result.
// format4 also has the rules of a keyspace, and a store that has left. format5 has instead the job of a query, and
// format6 transactions that were under way. format7 has records that expire, format8 a procedure, format9 merged
// ranges, format10 a user, and format11 and format12 jobs with the extended query language. format13
// has a quota, owners and a pattern, and format14 a partitioned table, a queue and the task of a procedure. format15
// has a retention window, the position of a backup, and a restored keyspace with pending work. format16 has jobs that use
// the types of a table, format17 a view and an index on an array, format18 an app, and format19 placement rules.
// format20 has compressed tables, an audited keyspace and erasures. format21 has bundles of outcomes, and inline
// payloads. format22 has an unconfined grant, and a hold without a deadline.
func TestOpensReleased(t *testing.T) {
	t.Parallel()
	testOpens(t,
		"released/stopped", "released/killed", "format2/killed", "format3/killed", "format4/killed", "format5/killed", "format6/killed",
		"format7/killed", "format8/killed", "format9/killed", "format10/killed", "format11/killed", "format11/4295ca58",
		"format12/killed", "format13/killed", "format14/killed", "format15/killed", "format14/dd860307", "format15/dd860307",
		"format16/killed", "format17/killed", "format18/killed", "format19/killed", "format20/killed", "format21/killed",
		"format16/fd907e0f", "format17/fd907e0f", "format18/fd907e0f", "format19/fd907e0f", "format20/fd907e0f",
		"format21/c1aa586b", "format22/killed",
	)
}
