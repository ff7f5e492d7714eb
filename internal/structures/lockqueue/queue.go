// Package lockqueue defines the records of a distributed lock and the rules by which they change. The public package
// lock and the built-in function "locus.lock" share it.
//
// A lock has two records. The Queue lists the holder and the waiters, and changes with every request. The Holder changes
// only when the lock changes hands, so fenced transactions can read it without conflicting with renewals.
package lockqueue

import (
	"bytes"
	"encoding/json"
	"slices"
	"time"

	"github.com/locuskv/locus/internal/hlc"
)

// Function is the name of the built-in function. It is called on the keys of the Queue and the Holder, in this order.
const Function = "locus.lock"

// No request may join a Queue that would then exceed these limits. Each request rewrites the whole record.
const (
	MaxEntries = 2000
	MaxBytes   = 256 << 10
)

// Op is the operation of a Request.
type Op string

// The operations. Each of them also removes expired entries, and can be repeated safely.
const (
	Join     Op = "join"     // append an entry, or renew it
	Try      Op = "try"      // like Join, but only if the lock is free
	Renew    Op = "renew"    // extend an entry, if it still exists
	Proclaim Op = "proclaim" // replace the value of an entry
	Leave    Op = "leave"    // remove an entry
	Withdraw Op = "withdraw" // remove an entry, unless it holds the lock; it needs version.Applications
	Inspect  Op = "inspect"
	Copy     Op = "copy" // replace the Queue with Value, in a restored keyspace that does not have its name yet
)

// Request is the argument of the function.
type Request struct {
	Op     Op            `json:"op"`
	Ticket Ticket        `json:"ticket"`
	TTL    time.Duration `json:"ttl,omitempty"`
	Value  []byte        `json:"value,omitempty"`
	// Source is the keyspace from which a Copy was read. It is zero if its locks are not paused.
	Source Pause `json:"source,omitzero"`
}

// Pause identifies one pause of the locks of a keyspace.
type Pause struct {
	Keyspace uint32 `json:"keyspace"`
	Until    uint64 `json:"until"`
}

// Joins reports whether an argument of the function may add an entry to the queue.
func Joins(argument []byte) bool {
	var r Request
	return json.Unmarshal(argument, &r) == nil && (r.Op == Join || r.Op == Try)
}

// AsCopy decodes an argument of the function if it is a Copy. It takes no time for the other operations.
func AsCopy(argument []byte) (r Request, ok bool) {
	ok = bytes.HasPrefix(argument, []byte(`{"op":"`+Copy+`"`)) && json.Unmarshal(argument, &r) == nil
	return r, ok
}

// Ticket identifies an entry. A waiter watches for its Owner, and uses a new Number each time it joins.
type Ticket struct {
	Owner  string `json:"owner"`
	Number uint64 `json:"n"`
}

// Reply is the result of the function.
type Reply struct {
	// Found reports whether the ticket had an entry, or was given one. For Withdraw, it says that the entry remains, and
	// for Copy that the node knows the operation.
	Found bool `json:"found,omitempty"`
	// Token is set if the ticket holds the lock.
	Token uint64 `json:"token,omitempty"`
	// Wait is the time until the first of the entries ahead of the ticket expires, unless it is renewed.
	Wait time.Duration `json:"wait,omitempty"`
	// Ticket is that of a Join or a Try. A request with an idempotency key learns from it which entry its first attempt made.
	Ticket Ticket `json:"ticket,omitzero"`
}

// Holder is the record that names the holder. It has no TTL, because extending one would be a write.
type Holder struct {
	Ticket
	Token uint64 `json:"token"`
}

// Entry is a holder or a waiter.
type Entry struct {
	Ticket
	Expires hlc.Timestamp
	Token   uint64
	Value   []byte
}

// Queue is the record that lists the entries in arrival order. Invariant: the first entry, and no other, has a token,
// which is LastToken.
type Queue struct {
	Entries []Entry
	// LastToken makes tokens rise when several calls share a timestamp.
	LastToken uint64
}

// Apply executes a request at a timestamp.
func (q *Queue) Apply(r Request, now hlc.Timestamp) Reply {
	q.Entries = slices.DeleteFunc(q.Entries, func(e Entry) bool { return e.Expires <= now })
	i := slices.IndexFunc(q.Entries, func(e Entry) bool { return e.Ticket == r.Ticket })
	if i < 0 && (r.Op == Join || r.Op == Try && len(q.Entries) == 0) {
		i, q.Entries = len(q.Entries), append(q.Entries, Entry{Ticket: r.Ticket, Value: r.Value})
	}
	reply := Reply{Found: i >= 0}
	if reply.Found {
		e := &q.Entries[i]
		switch r.Op {
		case Join, Try, Renew:
			e.Expires = max(e.Expires, now.Add(r.TTL))
		case Proclaim:
			e.Value = r.Value
		case Leave, Withdraw:
			if r.Op == Leave || e.Token == 0 {
				q.Entries = slices.Delete(q.Entries, i, i+1)
				i = -1
				reply.Found = r.Op == Leave
			}
		}
	}
	if len(q.Entries) > 0 && q.Entries[0].Token == 0 {
		q.LastToken = max(q.LastToken+1, uint64(now))
		q.Entries[0].Token = q.LastToken
	}
	if i == 0 {
		reply.Token = q.Entries[0].Token
	}
	// Any of the entries ahead may become the last one without the waiter being told, so all of them count.
	for _, e := range q.Entries[:max(i, 0)] {
		if wait := Between(now, e.Expires); reply.Wait == 0 || wait < reply.Wait {
			reply.Wait = wait
		}
	}
	return reply
}

// Holder returns the record of the holder, which is zero if the lock is free.
func (q *Queue) Holder() Holder {
	if len(q.Entries) == 0 {
		return Holder{}
	}
	return Holder{q.Entries[0].Ticket, q.Entries[0].Token}
}

// TTL returns how long the record must be kept: until every entry has expired and the clock has passed LastToken.
func (q *Queue) TTL(now hlc.Timestamp) time.Duration {
	last := max(now, hlc.Timestamp(q.LastToken))
	for _, e := range q.Entries {
		last = max(last, e.Expires)
	}
	return Between(now, last) + time.Second
}

// Between returns the time from one timestamp to a later one, rounded up.
func Between(from, to hlc.Timestamp) time.Duration {
	return time.Duration(to.Millis()-from.Millis()+1) * time.Millisecond
}
