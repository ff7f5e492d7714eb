// Package histogram counts durations in buckets whose upper bounds double, from 50 µs to 6.5 s. Percentiles that are
// computed from them are right to within a factor of two.
//
// An observation is two additions to atomics. The package reads no clock and knows nothing of Prometheus, so that the
// store, which a simulation runs, can measure itself; server exports what it has counted.
package histogram
