// Package demo demonstrates Locus on one machine: three nodes as three processes, a hundred thousand flights, a
// WebAssembly function that runs on the nodes that store them, and a node that is killed while it runs a procedure.
//
//	Run ── cluster (three processes of this binary, one temporary directory)
//	  ├─ load     the flights, through the client's BulkWriter, into ranges split by sampled origins
//	  ├─ job      the function over the whole keyspace at one timestamp
//	  ├─ pull     the same by bringing every record here; the answers must be equal
//	  ├─ calls    square (touches no key), and a counter from many goroutines
//	  ├─ sale     buyers compete through an app's procedure that writes a table and a queue, across the failure
//	  └─ failure  SIGKILL to the node that leads most, the job again, the length of the pause, the return
//
// Guarantees: however Run ends (success, an error, a cancelled context, a panic), none of its processes and files
// remain, unless Options.Keep is set and it succeeded. On Linux the kernel kills the nodes even if the demo itself is
// killed with SIGKILL. Every printed number was measured in this run. Every printed claim ("the same answer") was
// checked, and a failed check is an error.
//
// The nodes are processes so that the demo shows what users run, with real sockets and a real SIGKILL.
// It never connects to a cluster that it did not start, and listens on loopback only.
//
// Start reading at Run. Package bench/cluster runs the nodes.
package demo
