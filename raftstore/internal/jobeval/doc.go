// Package jobeval evaluates the steps of jobs, triggers, schedules and window jobs on a range's sequencer. It decides
// what a step writes, and keeps each job's progress. Package raftstore queues the steps, proposes their entries, and
// runs the tasks and delivers the messages that they leave.
//
// The package sees the range only through the interfaces in an [Eval]. It has no goroutine, lock or clock of its own.
// Start with eval.go and step.go.
//
// # Jobs
//
// Job progress, tasks, messages, receipts and windows are key records (package keyrecord): internal records that are
// attached to a key and move with it. A job runs in steps, each a batch of calls in one range, under a time-limited job
// lease from its coordinator. The protocol and this code call that lease a grant.
//
//	coordinator --grant--> node's worker --Step--> range: one entry with the effects and the new progress
//	(server/jobs)          (server/internal/compute/jobhost)
//
// Each key is visited exactly once, because a step is one entry (rule R11) that is conditional on the progress's
// revision (rule R8), and a split divides the progress (rule R7). A job stops when its grant ends (rule R12), and only
// then is its progress deleted (rule R13). Rules J1 to J3 say what a job may write and how it counts. Rules R9, R10 and
// Q1 to Q5, in package raftstore, are about tasks and messages.
//
// If the function is a procedure, it runs outside the sequencer, and the step rides on its commit (procedure.go, rule T33).
//
// # Triggers, schedules and windows
//
// Triggers and window jobs consume the change feed inside each range, and store their progress there as a frontier.
// Package server/events reads the changes and prepares the steps. Rules Y1, Y2, Y4 and Y5 apply to both kinds, rules Y3
// and Y6 to triggers, rule Y7 to schedules, and rule Y8 to restored jobs.
//
// A window job aggregates puts into parts (partial aggregates), and sends them as messages to the keys of its results:
//
//	range of the puts:    frontier, parts --message (rule V1)--> range of the result: window, and later its result
//	all ranges of puts:   watermarks (rule V2) --minimum (rule V3)--> the result is put, the window deleted (rule V4)
package jobeval
