package queuefmt

import "math"

// Function is the name of the built-in function. Its argument is a Request, and its result a Response.
const Function = "locus.queue"

// CodeNoQueue is the code of the function's error for a queue that does not exist.
const CodeNoQueue = 404

// MaxBatch bounds the jobs that one request claims, extends or acknowledges.
const MaxBatch = 256

// Never is State.NextDue when there is no timer.
const Never = math.MaxInt64

// State is the record that only the function reads and writes, so transactions never conflict on it.
type State struct {
	Head, Tail uint64 // the ready jobs have the positions [Head, Tail)
	NextDue    int64  // no timer is due earlier
	NextSweep  int64  // when a claim looks at the inbox and the timers even if jobs are ready
}

// A queue's mode, which follows its State, says whether it delivers jobs.
const (
	Active  = ""
	Paused  = "paused"
	Dropped = "dropped"
)

// Incoming is a job that a transaction has enqueued. Its delay begins at the timestamp of the record.
type Incoming struct {
	ID    ID
	Delay int64
}

// Ready is a job that can be claimed.
type Ready struct {
	ID         ID
	Deliveries uint32 // so far
}

// Timer makes a job ready, or dead, when it is due.
type Timer struct {
	Ready
	Due      int64
	InFlight bool
	Last     bool   // the job has no deliveries left
	Token    uint64 // if InFlight: the number of the delivery, which no other delivery of the job has
}

// Dead is a dead letter. It is followed by the reason.
type Dead struct {
	Ready
	Died int64
}

// Op is an operation of the function.
type Op uint8

// The operations. Their numbers are part of the protocol.
const (
	Enqueue Op = iota + 1
	Claim
	Extend
	Ack
	Release
	Retry
	Discard
	Return // like Release, but the delivery does not count
	// Take and Sweep are the two halves of a Claim, for a request with an idempotency key. The outcome of a call is kept
	// if the call writes, so the half that has the key must not write while it finds no job.
	Take  // like Claim, unless no job has a position; it omits a payload that is too large to be kept
	Sweep // gives positions to the jobs that are due; Response.Wait is 0 if there are any

	// The rest need cluster version 18.
	Post  // an Enqueue in a message, with the length of the payload in Token; it is delivered only as a part of Posts
	Posts // is followed by Post requests; a queue that does not exist ignores it
	Purge // deletes some jobs; Response.Found says that there may be more
	Drop  // makes the queue refuse all further requests
	Clear // like Purge, but only if the queue does not exist; the last one removes its other records
	Pause
	Resume
)

// IsPost reports whether a message is the enqueue of an app's function.
func IsPost(function string, argument []byte) bool {
	if function != Function {
		return false
	}
	r, payload, err := Decode[Request](argument)
	return err == nil && r.Op == Post && r.Token == uint64(len(payload)) && r.Token <= MaxPayloadLen
}

// Request is followed by the payload for Enqueue, and by the reason for Release.
//
// A Claim asks for Token more jobs than one. An Ack or Extend can be followed by more of them, and its Response then by one
// for each. Nodes of earlier releases ignore both, and handle one job.
type Request struct {
	Op            Op
	ID            ID
	Token         uint64
	Millis        int64 // the delay or the visibility timeout
	MaxDeliveries uint32
}

// Response is followed by the payload of a claimed job.
type Response struct {
	// Found is false if no job was ready, the delivery does not own the job, or there is no such dead letter.
	Found bool
	Ready // for Enqueue: the ID, which a repeated request must learn from the outcome of the first
	Token uint64
	// Wait is the number of milliseconds after which a claim that found nothing should be repeated, or Never.
	// After a claim that found a job, it is the length of the further responses, which follow the payload. In each of
	// those, it is the length of its own payload.
	Wait int64
}

// DeliveryOf decodes the record at a position, and reports whether it is a delivery of the job. It is not if the record
// is missing, or is that of a ready job, which is shorter or has another format.
func DeliveryOf(id ID, record []byte) (Delivery, bool) {
	t, mark, err := Decode[Timer](record)
	return Delivery{t, len(mark) > 0}, err == nil && t.ID == id
}

// Delivery is a copy of the Timer of a job in flight.
type Delivery struct {
	Timer
	// Inline says that the job's payload is inline. It is stored as one more byte.
	Inline bool
}

// Encode returns the record at the delivery's token.
func (d Delivery) Encode() []byte {
	if d.Inline {
		return Encode(d.Timer, []byte{1})
	}
	return Encode(d.Timer, nil)
}
