// Package functions compares functions that run on the nodes with clients that pull the data, and with DuckDB and Redis
// if they are installed. It is the library behind "locus bench functions". A run has four stages:
//
//	alone       guests over cached batches, memory of instances, first calls; in this process, or on one small node
//	warm        three nodes ─▶ load ─▶ rows with their data in memory
//	restarting  the aggregate over the flights: repeated, as a new question, and cold, after a restart for each turn
//	cold        stop ─▶ start without the scan cache ─▶ rows that measure the engine's scans alone
//
// All contenders of a comparison are measured in the same run and in turns (interleave): each round gives every
// contender one turn, and each round begins with another contender. A row has the median, lowest and highest value of
// all rounds, and the target values. Every answer is compared with one that is computed from the pulled records or from
// the input. A wrong answer is an error, not a measurement.
//
// In both kinds of cold runs, scans read from the engine, whose files are in the page cache of the system.
//
// The client-side scan uses the fastest of six combinations of concurrency and page size, and reads the delay at a known
// offset, without a JSON parser. DuckDB runs the faster of two statements in a shell that stays open, on a native table
// that is sorted like the keys. Only a query's percentile is approximate, and may differ by 2%.
//
// The native functions are those of package native.
//
// Start with Run, then table.go.
package functions
