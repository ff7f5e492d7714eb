package check

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/lock"
)

// Clients take turns on one lock and make fenced writes to another range. Some stop renewing, and all of them keep
// writing with their token after they have lost or released the lock.
const (
	lockKeyspace = "check-locks"
	lockName     = "fenced"
	lockTTL      = 2 * time.Second
	// lockClients is the number of contenders, and maxHolders the number of acquisitions that the judge remembers.
	lockClients = 3
	maxHolders  = 1024
)

// startLocks adds the workload for locks.
func (t *transactions) startLocks(ctx context.Context) error {
	l := t.load
	if err := l.admin.CreateKeyspace(ctx, lockKeyspace, client.KeyspaceOptions{SplitAt: [][]byte{[]byte("lock/")}}); err != nil {
		return err
	}
	judge := new(fenceJudge)
	for i, w := range l.clients[:min(lockClients, len(l.clients))] {
		var previous lock.Token
		l.run(func(ctx context.Context, _, _ int, rng *rand.Rand) { previous = w.useLock(ctx, judge, previous, rng) }, i)
	}
	return nil
}

// useLock acquires the lock and writes. It returns its token, which the next turn uses although it is out of date.
func (w *worker) useLock(ctx context.Context, judge *fenceJudge, previous lock.Token, rng *rand.Rand) lock.Token {
	defer w.load.sleep(10 * leastBetweenTransactions)
	db, crash := w.db, rng.IntN(16) == 0
	if crash { // closing a client of its own stops the renewals
		var err error
		if db, err = w.load.open(ctx, 0); err != nil {
			w.load.errors.add("connecting for a lock", err)
			return previous
		}
		defer db.Close()
	}
	lease, err := lock.NewMutex(db.Keyspace(lockKeyspace), lockName, lock.Options{TTL: lockTTL}).Lock(ctx)
	if err != nil {
		w.load.errors.add("acquiring a lock", err)
		return previous
	}
	w.fencedWrite(ctx, judge, lease.Token())
	if previous != 0 {
		w.fencedWrite(ctx, judge, previous)
	}
	if crash {
		_ = db.Close()
		for end := time.Now().Add(2 * lockTTL); time.Now().Before(end) && ctx.Err() == nil && w.fencedWrite(ctx, judge, lease.Token()); {
			w.load.sleep(leastBetweenTransactions)
		}
	} else if err := lease.Unlock(ctx); err != nil {
		w.load.errors.add("releasing a lock", err)
	}
	w.fencedWrite(ctx, judge, lease.Token())
	return lease.Token()
}

// fencedWrite writes with a token, and reports whether the token may still be valid.
func (w *worker) fencedWrite(ctx context.Context, judge *fenceJudge, token lock.Token) bool {
	at, o, err := w.transact(ctx, "a fenced write", func(tx *client.Tx) error {
		tx.Put(w.db.Keyspace(lockKeyspace).Key([]byte("data")), []byte(token.String()))
		err := lock.Require(tx.Portable(), w.db.name(lockKeyspace), lockName, token)
		if errors.Is(err, lock.ErrNotHeld) {
			return errGiveUp
		}
		return err
	})
	if errors.Is(err, errGiveUp) {
		w.load.transactions.count(func(c *TransactionCounts) { c.FencedOff++ })
		return false
	}
	if o == acknowledged {
		w.load.transactions.count(func(c *TransactionCounts) { c.FencedWrites++ })
		w.load.failOnViolation(judge.add(token, at))
	}
	return true
}

// fenceJudge checks that no write with a token commits after a write with a greater token.
type fenceJudge struct {
	mu      sync.Mutex
	holders []fencedWrites // the latest maxHolders
}

// fencedWrites has the first and the last commit timestamp of the writes with one token.
type fencedWrites struct {
	token       lock.Token
	first, last client.Timestamp
}

func (j *fenceJudge) add(token lock.Token, at client.Timestamp) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	known := false
	for i, h := range j.holders {
		switch {
		case h.token == token:
			known, j.holders[i] = true, fencedWrites{token, min(h.first, at), max(h.last, at)}
		case h.token > token && h.first < at, h.token < token && h.last > at:
			return violates("", "a former holder of a lock wrote: token %s at %d, and token %s from %d to %d", token, at, h.token, h.first, h.last)
		}
	}
	if !known {
		j.holders = append(j.holders[max(0, len(j.holders)+1-maxHolders):], fencedWrites{token, at, at})
	}
	return nil
}
