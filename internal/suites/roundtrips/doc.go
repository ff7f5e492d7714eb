// Package roundtrips has only tests. They count the network round trips that each kind of operation takes, so that none
// is added unnoticed. TestApplication also counts the log entries of tables and TypeScript functions.
//
//	go test -tags integration ./internal/suites/roundtrips -v              # the whole table
//	go test -tags integration ./internal/suites/roundtrips -v -rows ^scan  # the rows whose names match
//
// Three nodes and a client run in fake time, all the same distance apart. Computing and disks take no fake time, so the
// duration of an operation, divided by that of a round trip, is the number of round trips that it waits for in
// sequence. The keyspaces have ranges of 100 small records, and the lease of range i is on node i mod 3.
//
// A change that lowers a count fails the test too. Update its row in the same commit.
package roundtrips
