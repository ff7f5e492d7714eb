// Package jobhost runs jobs and pipelines on a node. It does the I/O for packages jobs, events and pipeline.
//
// Host serves the requests of clients (service.go, list.go), and runs the coordinators of the jobs whose records lie
// in ranges that this node leads (recordwatch.go). Coordinators send orders to the worker of each node (worker.go).
//
// A new kind of job is validated in checkWork (service.go) and translated for the store in workOf
// (options.go). Continuous jobs, which run until they are canceled, use checkContinuous and runContinuous instead.
package jobhost
