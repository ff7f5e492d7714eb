// Package jobstate saves and restores what triggers, window jobs and schedules need to continue exactly once (rule Y8).
//
// A job's progress at the restored moment says up to which timestamp it had handled the changes of each piece of its span.
// The later changes are its backlog:
//
//	      frontier         base                 moment         beginning
//	---------|---------------|--------------------|--- ... --------|------------->
//	          full backup     continuous log       the restore's    the feed of the
//	          (Unread.Save)                        own writes       restored keyspace
//
// Job.Restore writes the backlog as the job would have seen it: with its condition applied, without its own writes, and
// with the previous values and expiry events that it asks for. So the nodes only have to hand the changes to the job.
//
// The package does not create or resume jobs, and does not decide which keyspaces belong together. Start with restore.go.
package jobstate
