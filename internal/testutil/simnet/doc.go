// Package simnet is a network in memory, on which whole clusters run in the fake time of testing/synctest. Its hosts
// implement machine.Machine, so nodes and clients run unchanged, with gRPC, TLS, serf, Raft and Badger.
//
//	synctest.Test(t, func(t *testing.T) {
//		c := locustest.New(t, locustest.Nodes(3))        // on the test's network, simnet.Of(t)
//		db, err := client.Open(simnet.Context(t), ...)   // from the host "clients" of that network
//		c.Partition(c.Nodes[0])
//		time.Sleep(time.Minute)                          // takes a fraction of a second
//	})
//
// All hosts share one space of addresses, as the processes of one computer do, so nodes listen at 127.0.0.1. Faults
// apply to the link between two hosts, whatever addresses they use. A link has a delay of a millisecond by default.
// Computing takes no fake time, so the time of a request is the sum of the delays and timers on its path. That counts its
// round trips exactly.
//
// The order of goroutines is still random, so a run is not reproducible. Package storesim is.
//
// # Writing a test
//
// [Of], [Context], [Dial], [Listen], [HTTPClient] and [Step] also work outside a bubble, where they use the real
// network, so test helpers can serve both kinds of test. Inside a bubble:
//
//   - t.Parallel must be called before synctest.Test, and t.Run is not allowed; use [Step], or a bubble for each subtest.
//   - Everything that the test has started must have ended when its cleanups have run.
//   - Waiting for a real socket, a pipe, a signal or a process stops the clock. So does waiting for a sync.Mutex, a
//     sync.Once or an io.Pipe's writer while the holder sleeps. The goroutine dump of a test that hangs shows the cause:
//     a goroutine of the bubble whose state is not marked "durable".
//   - Code that computes takes no time. A request that must still be running at some moment has to be held there, and
//     limits on CPU time need the real clock. A loop that neither sleeps nor crosses a link stops the clock.
//   - The clock starts in the year 2000. Create certificates inside the bubble, and sleep before opening later data.
package simnet
