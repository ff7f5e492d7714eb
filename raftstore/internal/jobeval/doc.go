// Package jobeval evaluates the steps of jobs, triggers, schedules and window jobs on a range's sequencer. It decides
// what a step writes, and keeps each job's progress in key records. Package raftstore queues the steps, proposes their
// entries, and runs the tasks and delivers the messages that they leave.
//
// The package sees the range only through the interfaces in an [Eval]. It has no goroutine, lock or clock of its own.
package jobeval
