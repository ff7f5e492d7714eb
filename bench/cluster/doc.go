// Package cluster runs nodes of Locus as real processes on this machine, for the demo, the benchmarks, "locus check"
// and tests (clustertest). It can also put proxies between them, which delay and cut their connections.
//
// What it guarantees:
//
//   - A node is the binary that users run, with flags that users have (and --dial-from, behind links).
//   - No process outlives the cluster: Close kills them all and waits; on Linux the kernel kills them if this process
//     dies first, unless Options.Detached is set.
//   - A process that ends unexpectedly is reported by Crashes.
//   - Ports lie outside the range that the kernel hands out, so that a node which is down finds its ports free when it
//     returns.
//
// It never sleeps and hopes that something has happened: Start waits until the node reports that it serves, and Stop
// until it has ended.
//
// Start with Launch and Cluster, then Node and Links.
package cluster
