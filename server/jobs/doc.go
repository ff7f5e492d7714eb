// Package jobs coordinates jobs: work on every key of a span, exactly once, in any number of ranges.
//
// The record of a job says what is wanted, and what the job has come to. It is all that a coordinator needs, so any node
// can go on after another, and users change a job by changing its record:
//
//	user ──wanted: paused──▶ record ◀──state: paused── Coordinator ──orders──▶ nodes ──steps──▶ their ranges
//
// A Coordinator decides, without I/O, what to do next: write the record, or send an order to all nodes. The Host runs
// coordinators for the jobs whose records lie on this node, and does the I/O through a Cluster.
//
// # Guarantees
//
// Nodes take steps under a grant, which ends at the deadline in the record. So a job that is paused or canceled stands
// still everywhere once its record says so: either all nodes have confirmed it, or the deadline has passed (rule R12).
// The steps of an app's job have a deadline of only seconds (rule J8).
// The progress in the ranges is removed only after the last deadline (rule R13), and counted before (rule J3). The
// grant of an idle job is not renewed until a node asks for it (rule J4).
//
// The package never touches data, and does not know how a step works. Package raftstore/internal/jobeval does, and its
// comment describes the whole protocol.
//
// Start reading at coordinator.go.
package jobs
