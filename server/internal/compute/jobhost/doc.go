// Package jobhost runs jobs and pipelines on a node. It does the I/O for packages jobs, events and pipeline.
//
// Host serves the requests of clients (service.go, list.go), and runs the coordinators of the jobs whose records lie
// in ranges that this node leads (recordwatch.go). Coordinators send orders to the worker of each node (worker.go).
//
// # Adding a kind of job
//
// Add a field to JobOptions in jobs.proto, and not to JobWork, where older nodes would ignore it. If the field is a
// message, list it in checkKnownWork (options.go). A continuous job runs until it is canceled, and checkContinuous must
// reject the options of bulk jobs.
//
//	            a bulk job, like ExpireMs           a continuous job, like Schedule
//	validation  checkWork (service.go)              api.Standing, checkContinuous (continuous_service.go)
//	running     workOf (options.go)                 runContinuous (continuous_range.go)
//	evaluation  raftstore.Work, jobeval/step.go     raftstore/job_step.go, Fire (jobeval/schedule.go)
//	client      client/job.go                       client/job_continuous.go
//	command     jobcmd/job.go                       jobcmd/continuous.go
package jobhost
