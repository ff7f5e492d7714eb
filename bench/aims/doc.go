// Package aims has the benchmarks that compare two things on real nodes, in turns, and report their ratio: a queue
// with and without deleted records, a job and a BulkWriter, puts alone and beside a job or a backup.
//
//	go test ./bench/aims -run xxx -bench . -benchtime 5x
//
// Each iteration is one turn of both, and each figure is the median of the turns. docs/benchmarks.md has the aims.
package aims
