// Package delays is the arithmetic of the flights example: an exact, mergeable summary of delays per
// origin airport. The WebAssembly guest and the program that checks it both use it.
//
// A summary counts, for each origin, how many flights had each delay in whole minutes. Everything else
// follows from the counts: integer sums, and percentiles by the nearest rank. So a merge adds counts, and
// the result does not depend on how the data was split.
//
// Start with Accumulator; the guest passes it a Flight for each record. A client that has whole records uses
// scan.go, which finds the delay without parsing JSON.
package delays
