// Package sink sends the changes of a span to a system outside the cluster.
//
// A sink is a job that runs in a client process: nodes never connect to other systems. Run is that process's loop, and
// a Receiver is the other system. Webhook is the Receiver for HTTP.
//
//	cluster --- Watch ---> Run --- Send, repeated until it succeeds ---> Receiver
//	   ^                    |
//	   +------ Report ------+   once a second: the position after the last accepted change
//
// What it guarantees:
//
//   - Each change is sent at least once. A batch is sent only when the receiver has taken the one before, so the changes of a
//     key arrive in order, except that a sequence of them may be repeated. A receiver that ignores what is not newer than
//     the last timestamp of the key gets each change once.
//   - Of the processes that run a sink, one is its owner, and the others stand by. The cluster refuses the position of a
//     process that was replaced. An owner begins no Send once it may have been replaced.
//
// What it never does: skip a change that Options.Skip does not name, or put more of a receiver's address than Receiver.Target into
// the cluster or into a note.
//
// Lock order: owner.reporting, then owner.mu. Start reading at Run.
package sink
