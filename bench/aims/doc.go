// Package aims has the Go benchmarks behind docs/internals/benchmarks.md that need real nodes: work queues, backups and
// restores, and the Redis protocol. BenchmarkPutsBesideLoops guards the promise that a runaway function does not stop the
// other writes of its range.
//
//	go test -tags integration ./bench/aims -run xxx -bench Loops -benchtime 3x
//
// Each iteration is one turn, and each figure is the median of the turns.
package aims
