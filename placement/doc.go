// Package placement is the placement driver: it decides on which stores the replicas and the leases of ranges should
// be.
//
// The driver runs on the node that holds the lease of the system range, from when that node becomes the leaseholder
// until it is no longer. This time is a *driver term*, which has nothing to do with Raft's terms. Nodes report to the
// driver with heartbeats. It answers with the map of the cluster and with operators. An operator is the next small step
// for one range: add a learner, replace voters in one joint change, remove a replica, transfer the lease, or split. A
// leaseholder knows whether its range is too large or too busy, and where to split it, and says so in its report; the
// driver decides when the split happens and which id the new range gets.
//
//	        heartbeats: ranges led, progress of their replicas, replicas held
//	nodes ------------------------------------------------------> cluster (the map of this term)
//	  ^                                                              | input (a value)
//	  |   map, operators, gone replicas                              v
//	  +----------------------------------------------- core <----- Plan (the allocator, pure)
//	                                                     |
//	                        term, ids, stores, keyspaces, holds, leaves (what must be durable)
//	                                                     v
//	                                           Records: keyspace 0
//
// # What it guarantees
//
//   - Safety never depends on it. Only a range's own log changes its replicas and bounds. An operator carries the
//     epochs that it was decided on, and the range refuses it at any other. A wrong driver, a deposed one, or two
//     drivers at a time can make a cluster slow, but never wrong.
//   - Ids of ranges, stores and keyspaces are never given out twice: the record that reserves them is durable first. A
//     node keeps its store id for ever.
//   - Old reports never replace newer ones: descriptors are ordered by epoch and then by Raft term, a leader's numbers
//     by Raft term and applied index, and a node's heartbeats by its clock.
//   - At most one operator per range is under way. It ends when the range's own report shows its effect, or after a
//     timeout. After a timeout the range gets no operator for a while, which grows with each failure.
//   - It plans no removal or promotion unless a quorum of voters is up and caught up before and after. A replica on a
//     dead or leaving store is replaced first and removed in the same joint change; it stays if no store can take a new
//     one. Only a damaged replica may be removed first (repair.go).
//   - A store's silence is summed over successive drivers, each of which measures its own part with its monotonic clock
//     (silence.go). So a store is declared dead in time however often the driver moves. Time without a driver, or in
//     which the whole cluster stood still, does not count.
//   - A hold of a timestamp is granted when every store that the driver hears from has confirmed it, and it outlives
//     the driver. Stores enforce its deadline themselves (holds.go).
//   - The status counts all ranges, also those that lost their leader before the term began: the owner passes the
//     descriptors that nodes remember (leaderless.go). Plans use only what leaders have reported in this term.
//   - An operator of the cluster gets one notice for each event, however often the driver moves (notices.go).
//   - Balancing terminates: a move or transfer begins only where it gives a range a better score (rules.go), or
//     lowers the sum of the squares of the stores' loads (cost.go, leases.go), with all operators under way counted as done.
//   - A tick or a request classifies and plans a bounded number of ranges. Counts and sums are kept incrementally
//     (census.go), and a plan has a sample of the ranges with the loads of all (window.go).
//
// Rules L1 to L24 cover the lifecycle of nodes, the driver's decisions, and how clients choose a cluster and a replica.
// Those that the driver enforces stand in this package's source; docs/internals/invariants.md leads to the others.
//
// # What it never does
//
// It has no goroutine, no clock and no I/O of its own; the deadlines of holds go by the clocks in requests and
// heartbeats. It knows no store, no Raft and no network. It keeps no record of its intentions: the purpose of a
// half-done change can be read from the range (a learner beside enough voters is a move) or from a record (a keyspace
// marked as being created), so the next driver continues from there.
//
// # Reasons for its policies
//
//   - Hot ranges split only on nodes with above-average load. Requests to different ranges share no log entry, so
//     elsewhere a split would only cost CPU time. The threshold sets the granularity of balancing, and is not a range's
//     capacity.
//   - The replication factor takes precedence over rules that are not strict. A replica in the wrong zone is safer than
//     a missing one.
//   - Decommissioned nodes are not listed. In a cluster of containers, they would soon outnumber the live ones.
//
// # The driver term
//
// Start reads the number of the last driver term (record id/office), writes the next number on condition that the
// record has not changed, and only then reads the other records. Every later write is conditional on the term number,
// in the same atomic write, which is possible because all records lie in the system range and that range is never
// split. So writes of a deposed driver change nothing, however late they arrive. A write with an unknown outcome ends
// the term (OnLost); the next driver reads what came of it. The upper half of a map version is the term number, so
// versions of different drivers differ.
//
// # How a server runs it
//
//   - When this node becomes leaseholder of range 1: NewDriver, Remember, Start. When it stops being that, or after
//     OnLost: Stop, and drop the driver. If the node still leads range 1 after OnLost, make another driver after a short
//     pause.
//   - While HasLeaderlessRanges, ask the other nodes for their descriptors now and then, and Remember them.
//   - Call Tick every 100 to 250 ms. Pass it every Heartbeat, Join and AllocateIDs of all nodes, this one included.
//     *api.NotDriverError and *api.UnavailableError mean: try again, perhaps on another node.
//   - Send a heartbeat about once a second, at once when the descriptor or the leadership of a led range has changed,
//     and after HeartbeatResponse.next_ms if that is set.
//   - Execute each operator of an answer against the range it names, unless an operator of that range is under way: the
//     driver sends an operator repeatedly until it sees the effect. The next heartbeat reports the result; there is no
//     other acknowledgement. Remove the replicas that an answer names as gone, if their id is below next_replica_id.
//   - Pass the holds of an answer to the store, unless their version is below one received before. Report the version
//     that the store enforces with every heartbeat, or 0 if that version has no holds.
//   - Merge the routes of an answer into what the node knows, by epoch and Raft term, rather than replacing it. A node
//     that sends its position gets routes and keyspaces in pages (pages.go), and may report in pages (reports.go).
//   - Records reads and writes range 1 on this store. Reads are linearizable, and writes have a session, so that a
//     retried write is applied once. Eraser sends WriteRequest.delete_span to whatever range holds the span at the
//     time.
//
// # Locks
//
// There is one: Driver.mu. It is held only for computation. I/O and callbacks run after it is released, so either may
// call the driver again, and an implementation of Records may call done before its method returns.
//
// Start reading at Driver and core (driver.go), then cluster.go (what the driver knows), allocator.go (what it decides)
// and operators.go (what is under way). sim_test.go runs whole clusters from a seed, and package simulate the planner
// alone on up to 1,000 stores.
package placement
