package raftstore

import "context"

// Receiver is the client to which the responses of reads are sent. It is implemented by *unsent.Account.
type Receiver interface {
	// Closed reports whether the client has gone.
	Closed() bool
	// Full reports whether the client has too many responses to take.
	Full() bool
	// Later calls f once the receiver is not full. It does not wait.
	Later(f func())
}

// goRead runs a read on a worker once its receiver, which may be nil, has room for the response. If the receiver has
// gone, it calls fail instead. The worker itself looks, so no more responses than workers get past a full receiver.
func goRead(exec Executor, queue QueueKind, to Receiver, fail func(error), read func()) {
	exec.Go(queue, func() {
		switch {
		case to != nil && to.Closed():
			fail(context.Canceled)
		case to != nil && to.Full():
			to.Later(func() { goRead(exec, queue, to, fail, read) })
		default:
			read()
		}
	})
}
