// Package kill contains tests of real clusters under faults: processes are killed, stopped and restarted while clients
// work, nodes join under load, and some starts must fail.
//
// The load, the faults and the checks are those of bench/check: every acknowledged key exists with its value, counters
// are exact, registers are linearizable, and timestamps agree with real time.
//
//	go test -tags integration ./bench/kill                                    a small version
//	LOCUS_SOAK=1 go test -tags integration ./bench/kill -timeout 30m -v       50,000 writes and 20 kills at least
//
// "go test -tags integration ./bench/kill -args -h" lists the other flags. Start reading at TestKill.
package kill
