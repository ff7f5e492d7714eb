package client

import "github.com/locuskv/locus/api"

// Continuation is the position of a run of a range function, or of a stream of a map function: which parts of the
// span are done, and the result so far. Another process can go on from there with the option Continue. It is
// encrypted and signed by the cluster and is only valid there, for one hour, and only while the run's timestamp can
// be read (see Hold).
type Continuation []byte

// Timestamp returns the timestamp of the run; 0 if c is not a continuation.
func (c Continuation) Timestamp() Timestamp {
	at, _ := api.ContinuationTimestamp(c)
	return Timestamp(at)
}

// OnContinuation calls f with the run's continuation whenever there is a new one, about once a second. For a stream
// this is after each page, when all outputs of the page were yielded. Store the last one to go on with Continue in
// another process; within a process runs recover from failures by themselves. f runs on the goroutine of Run, or of
// the loop over Stream.
func OnContinuation(f func(Continuation)) RunOption {
	return runOptionFunc(func(o *runOptions) { o.onContinuation = f })
}

// Continue goes on with a run from a continuation, at the run's timestamp and with its version of the function. The
// function, the argument, the span, the method (Run or Stream) and KeyOrder must be the same as in the earlier
// process. Together the processes visit each key of the span exactly once. But the outputs of one page can be yielded
// twice, if the earlier process ended before it got the continuation that follows them. If the continuation can't be
// used, the error is *ContinuationError. A nil Continuation starts a new run.
func Continue(c Continuation) RunOption { return runOptionFunc(func(o *runOptions) { o.from = c }) }
