// Package queuefmt defines the stored form of a work queue, the messages of its built-in function, and the operations
// that transactions perform on it. The public package queue and the function in udf/queue share it.
//
// A queue is one group, whose prefix is its escaped name and a slash. In an app, that prefix follows appfmt.Queues, and
// the queue exists only while it has its mark. Numbers in keys are 16 hexadecimal digits.
//
//	opened           Mark, or no value if an earlier release wrote it: the keyspace was found suitable for the queue
//	state            State, followed by the queue's mode
//	job/ID           the payload, which is written once, unless it is inline
//	in               a signal without a value, which wakes waiting workers
//	in/ID            Incoming: enqueued by a transaction, and not yet seen by a claim
//	list/POSITION    Ready: positions are consecutive, so a claim reads the first job without a scan. If the job was
//	                 ready before it got its position, that time follows.
//	list/TOKEN       Delivery. A token is a number outside [State.Head, State.Tail]: one from 2^52 on, or,
//	                 if an earlier release made the claim, the job's last position.
//	timer/TIME/ID    Timer: the end of a delay or of a visibility timeout
//	dead/ID          Dead
//
// Invariant: a job has its payload and exactly one record under in/, timer/ or dead/, or at a position of the
// list. It also has one at a token if and only if it has a Timer with InFlight set. An inline payload (inline.go)
// follows that one record. It is never at the token, which two deliveries may happen to share.
// All times are Unix milliseconds of the cluster's clock.
package queuefmt

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/locuskv/locus/internal/structures/appfmt"
)

// Delimiter ends the group prefix of a queue.
const Delimiter = '/'

// ID identifies a job.
type ID [16]byte

func (id ID) String() string { return hex.EncodeToString(id[:]) }

// ParseID is the inverse of ID.String.
func ParseID(s string) (ID, error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(ID{}) {
		return ID{}, fmt.Errorf("%.64q is not a job ID, which has 32 hexadecimal digits", s)
	}
	return ID(b), nil
}

// Keys is the prefix of a queue. Its methods return the keys of the queue's records.
type Keys string

var escaper, unescaper = strings.NewReplacer("%", "%25", "/", "%2F"), strings.NewReplacer("%25", "%", "%2F", "/")

// KeysOf returns the keys of the queue with a name.
func KeysOf(name string) Keys { return Keys(escaper.Replace(name) + string(Delimiter)) }

// KeysInApp is KeysOf in a keyspace with partitions.
func KeysInApp(name string) Keys { return appfmt.Queues + KeysOf(name) }

// InApp reports whether the keys are a result of KeysInApp.
func (k Keys) InApp() bool { return strings.HasPrefix(string(k), appfmt.Queues) }

// Name returns the name of the queue.
func (k Keys) Name() string {
	return unescaper.Replace(strings.TrimSuffix(strings.TrimPrefix(string(k), appfmt.Queues), string(Delimiter)))
}

// Mark is the value at Keys.Opened.
const Mark = "\x01locus.queue"

// QueueOf returns the name of the queue that a record proves to exist. Every queue that has had a job has its State or
// an Incoming record.
func QueueOf(key, value []byte) (name string, ok bool) {
	escaped, rest, _ := strings.Cut(string(key), string(Delimiter))
	escaped, inApp := strings.CutPrefix(escaped, appfmt.Queues)
	switch {
	case rest == "opened":
		ok = string(value) == Mark
	case inApp: // a function that was running during a drop can leave a job behind
	case rest == "state":
		s, more, err := Decode[State](value)
		ok = err == nil && len(more) == 0 && s.Head <= s.Tail
	case strings.HasPrefix(rest, "in/"):
		job, _, err := Decode[Incoming](value)
		ok = err == nil && rest == "in/"+job.ID.String()
	}
	name = unescaper.Replace(escaped)
	return name, ok && name != "" && escaper.Replace(name) == escaped
}

// Opened returns the key of the mark that the queue has been opened.
func (k Keys) Opened() []byte { return k.with("opened") }

// State returns the key of the queue's State.
func (k Keys) State() []byte { return k.with("state") }

// Signal returns the key that wakes waiting workers. It is a prefix of Inbox, so one watch covers both.
func (k Keys) Signal() []byte { return k.with("in") }

// Inbox returns the prefix of the Incoming records.
func (k Keys) Inbox() []byte { return k.with("in/") }

// Timers returns the prefix of the Timer records.
func (k Keys) Timers() []byte { return k.with("timer/") }

// DeadLetters returns the prefix of the Dead records.
func (k Keys) DeadLetters() []byte { return k.with("dead/") }

// JobPattern is a regular expression that matches exactly one of the keys of each job. Positions are below 2^52, and
// tokens are not.
const JobPattern = "/(in/|timer/|dead/|list/000)"

// Payloads returns the prefix of the payloads that are not inline.
func (k Keys) Payloads() []byte { return k.with("job/") }

// Payload returns the key of a job's payload.
func (k Keys) Payload(id ID) []byte { return hex.AppendEncode(k.Payloads(), id[:]) }

// Incoming returns the key of a job's Incoming record.
func (k Keys) Incoming(id ID) []byte { return hex.AppendEncode(k.Inbox(), id[:]) }

// Dead returns the key of a job's Dead record.
func (k Keys) Dead(id ID) []byte { return hex.AppendEncode(k.DeadLetters(), id[:]) }

// Position returns the key of a position in the list of ready jobs, or of the token of a delivery.
func (k Keys) Position(position uint64) []byte { return appendNumber(k.with("list/"), position) }

// Timer returns the key of a job's Timer.
func (k Keys) Timer(due int64, id ID) []byte {
	return hex.AppendEncode(append(appendNumber(k.Timers(), uint64(due)), '/'), id[:])
}

func (k Keys) with(part string) []byte {
	const room = 16 + 1 + 32 // for a number and an ID
	return append(append(make([]byte, 0, len(k)+len(part)+room), k...), part...)
}

func appendNumber(b []byte, n uint64) []byte {
	return hex.AppendEncode(b, binary.BigEndian.AppendUint64(nil, n))
}
