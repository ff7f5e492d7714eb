// Package load estimates the request rate and the CPU time of ranges by sampling, and finds the key that divides the
// work of a busy range in half. It also keeps the busiest and the most contended keys. It does no I/O.
// Start reading at Tracker.
package load
