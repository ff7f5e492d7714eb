//go:build !wasip1

package lock

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/structures/lockqueue"
)

// MaxValueLen is the maximum size of a candidate's value in bytes.
const MaxValueLen = 4 << 10

// Election is a lock whose holder publishes a value, such as its address. It is safe for concurrent use. An election
// and a mutex with the same name are the same lock.
type Election struct{ m *Mutex }

// NewElection returns a handle to the election with this name, which can be any text. It sends no request.
func NewElection(ks *client.Keyspace, name string, o Options) *Election {
	return &Election{NewMutex(ks, name, o)}
}

// Leader describes the leader of an election. Its Token is 0 if there is none.
type Leader struct {
	Token Token
	Value []byte
}

// Term is the lease of a leader.
type Term struct{ *Lease }

// Campaign waits until the caller is the leader or ctx ends. Candidates are elected in arrival order.
func (e *Election) Campaign(ctx context.Context, value []byte) (*Term, error) {
	if err := checkValue(value); err != nil {
		return nil, err
	}
	lease, err := e.m.acquire(ctx, lockqueue.Join, value)
	if err != nil {
		return nil, err
	}
	return &Term{lease}, nil
}

// Proclaim replaces the leader's value. It returns ErrNotHeld if the term is over.
func (t *Term) Proclaim(ctx context.Context, value []byte) error {
	if err := checkValue(value); err != nil {
		return err
	}
	result, err := t.m.call(ctx, lockqueue.Request{Op: lockqueue.Proclaim, Ticket: t.ticket, Value: value})
	if err == nil && !result.Value.Found {
		t.end(ErrLost)
		return ErrNotHeld
	}
	return err
}

// Resign ends the term, like Unlock.
func (t *Term) Resign(ctx context.Context) error { return t.Unlock(ctx) }

func checkValue(value []byte) error {
	if len(value) > MaxValueLen {
		return &client.LimitError{What: "bytes in the value of a candidate", Limit: MaxValueLen, Got: int64(len(value))}
	}
	return nil
}

// Leader returns the current leader, or ErrNoLeader.
func (e *Election) Leader(ctx context.Context) (Leader, error) {
	s, err := e.inspect(ctx)
	if err == nil && s.Token == 0 {
		err = ErrNoLeader
	}
	return s.Leader, err
}

// Observe yields the current leader and then each change of the leader or its value, in order. It yields a zero Leader
// when there is none. Changes in quick succession may be coalesced. An error, such as that of ctx, ends the sequence.
func (e *Election) Observe(ctx context.Context) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		var last *Leader
		for ctx.Err() == nil {
			err := e.follow(ctx, func(l Leader) bool {
				same := last != nil && last.Token == l.Token && bytes.Equal(last.Value, l.Value)
				last = &Leader{l.Token, bytes.Clone(l.Value)}
				return same || yield(l, nil)
			})
			if err == nil {
				return
			}
			if !transient(err) && !errors.As(err, new(*client.TimestampUnavailableError)) {
				yield(Leader{}, err)
				return
			}
			_ = retry.Sleep(ctx, retryPause)
		}
		yield(Leader{}, ctx.Err())
	}
}

// follow reports the state of the election until report returns false, or until an error. Expiry produces no change,
// so the watch is canceled with context.DeadlineExceeded when the leader is due to expire. The same error asks for a new
// watch in a keyspace that was replaced.
func (e *Election) follow(ctx context.Context, report func(Leader) bool) error {
	s, err := e.inspect(ctx)
	if err != nil || !report(s.Leader) {
		return err
	}
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	expiry := time.AfterFunc(s.left, cancel)
	defer expiry.Stop()
	w, err := e.m.watch(watching, lockqueue.QueueKey(e.m.name), client.From(s.at))
	if err == nil {
		defer w.Close()
		for c, failed := range w.Changes() {
			if err = failed; err != nil {
				break
			}
			if s, err = stateOf(c.Value, c.Timestamp); err != nil {
				return err
			}
			expiry.Reset(s.left)
			if !report(s.Leader) {
				return nil
			}
		}
	}
	if watching.Err() != nil || outdated(err) {
		return context.DeadlineExceeded
	}
	return err
}

// state is an election at a timestamp.
type state struct {
	Leader
	at   client.Timestamp
	left time.Duration // until the leader expires
}

// inspect removes expired entries and reads the state.
func (e *Election) inspect(ctx context.Context) (state, error) {
	result, err := e.m.call(ctx, lockqueue.Request{Op: lockqueue.Inspect})
	if err != nil {
		return state{}, err
	}
	item, err := e.m.ks.Get(ctx, lockqueue.QueueKey(e.m.name), client.AtTimestamp(result.Timestamp))
	if err != nil {
		return state{}, err
	}
	return stateOf(item.Value, result.Timestamp)
}

func stateOf(record []byte, at client.Timestamp) (state, error) {
	s := state{at: at, left: MaxTTL}
	q, err := lockqueue.Decode(record)
	if err != nil {
		return s, fmt.Errorf("lock: %w", err)
	}
	if len(q.Entries) > 0 {
		first := q.Entries[0]
		s.Leader, s.left = Leader{Token(first.Token), first.Value}, lockqueue.Between(hlc.Timestamp(at), first.Expires)
	}
	return s, nil
}
