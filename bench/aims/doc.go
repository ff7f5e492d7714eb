// Package aims has the benchmarks that measure real nodes against their aims. Most compare two things in turns and
// report their ratio: a queue with and without deleted records, a job and a BulkWriter, puts alone and beside a job, a
// backup, a looping function or transactions, HTTP and Redis's protocol and the Go client. Others load a range's session
// table, ask for the web page, or read keys that transactions lock.
//
//	go test -tags integration ./bench/aims -run xxx -bench Queue -benchtime 5x
//
// Each iteration is one turn, and each figure is the median of the turns. docs/internals/benchmarks.md has the aims and commands.
package aims
