//go:build integration

package seams

import (
	"context"
	"errors"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/lock"
)

// longLease outlasts a passing refusal, and is renewed during one.
var longLease = lock.Options{TTL: 90 * time.Second}

// renewalTime is the time within which longLease is renewed.
const renewalTime = 30 * time.Second

// holderRow promises that its lease ends before anybody else gets the lock, and that a superseded token stays invalid.
var holderRow = &row{
	name: "lock-holder",
	run:  runHolder,
	expect: expectations{
		restore:       goesOn,
		rename:        goesOn,
		recreate:      endsWith("may have been lost.*(does not exist|replaced)"),
		flush:         goesOn,
		recovery:      endsWith("may have been lost.*(recover|deleted)"),
		rebuild:       endsWith("may have been lost.*cluster was replaced"),
		fullDisk:      goesOn,
		quota:         goesOn,
		rateLimit:     goesOn,
		revokedGrant:  endsWith("may have been lost.*permission"),
		expiredToken:  endsWith("may have been lost.*expired"),
		endedActivity: goesOn,
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      endsWith("may have been lost"),
	},
}

func runHolder(c *cell) error {
	lease, err := lock.NewMutex(c.ks, "held", longLease).Lock(c.ctx)
	require.NoError(c, err)
	superseded, err := lock.NewMutex(c.ks, "superseded", lock.Options{TTL: time.Hour}).Lock(c.ctx)
	require.NoError(c, err)
	defer func() { _ = errors.Join(lease.Unlock(c.ctx), superseded.Unlock(c.ctx)) }() // ends their goroutines
	time.Sleep(time.Second)
	c.event(func() {
		if c.column.rewinds {
			require.NoError(c, superseded.Unlock(c.ctx))
		}
	})
	if c.column.rewinds {
		require.ErrorIs(c, c.fence(superseded), lock.ErrNotHeld)
	}
	for range renewalTime / time.Second {
		rival, err := lock.NewMutex(c.adminKeyspace(), "held", longLease).TryLock(c.ctx)
		if !errors.Is(err, lock.ErrLocked) {
			require.NoError(c, err)
			defer func() { require.NoError(c, rival.Unlock(c.ctx)) }()
			require.Greater(c, rival.Token(), lease.Token())
			require.ErrorIs(c, c.fence(lease), lock.ErrNotHeld)
			if c.column == rebuild { // a new cluster knows nothing of the old one's leases, and cannot tell their holders
				<-lease.Context().Done()
			}
			require.Error(c, lease.Context().Err(), "the lock has two holders")
			break
		}
		time.Sleep(time.Second)
	}
	if err := context.Cause(lease.Context()); err != nil {
		return err
	}
	require.NoError(c, c.fence(lease))
	return lease.Unlock(c.ctx)
}

// fence runs a transaction that requires a lease.
func (c *cell) fence(l *lock.Lease) error {
	_, err := c.admin().Transact(c.ctx, func(tx *client.Tx) error { return l.Require(tx.Portable()) })
	return err
}

// waiting is what happens to a call that only waits for a lock.
var waiting = expectations{
	restore:       goesOn,
	rename:        goesOn,
	recreate:      goesOnOrEndsWith("does not exist"),
	flush:         goesOn,
	recovery:      goesOn,
	rebuild:       endsWith("cluster was replaced"),
	fullDisk:      goesOn,
	quota:         goesOn,
	rateLimit:     goesOn,
	revokedGrant:  endsWith("permission"),
	expiredToken:  endsWith("expired"),
	endedActivity: endsWith("was ended by"),
	merge:         goesOn,
	erasure:       goesOn,
	dayApart:      goesOn,
}

// waiterRow promises to get the lock when its holder is done, and not before.
var waiterRow = &row{name: "lock-waiter", expect: waiting, run: func(c *cell) error {
	first, err := lock.NewMutex(c.adminKeyspace(), "a", longLease).Lock(c.ctx)
	require.NoError(c, err)
	acquired := c.spawn(func() error {
		second, err := lock.NewMutex(c.ks, "a", longLease).Lock(c.ctx)
		if err != nil {
			return err
		}
		if first.Context().Err() == nil || second.Token() <= first.Token() {
			c.Errorf("token %s was granted beside token %s", second.Token(), first.Token())
		}
		return second.Unlock(c.ctx)
	})
	time.Sleep(time.Second)
	c.event(nil)
	time.Sleep(time.Second)
	_ = first.Unlock(c.ctx) // the holder's row checks that
	return <-acquired
}}

// electionRow promises that a candidate succeeds the leader, and that an observer sees it.
var electionRow = &row{name: "election", expect: waiting, run: func(c *cell) error {
	first, err := lock.NewElection(c.adminKeyspace(), "a", longLease).Campaign(c.ctx, []byte("first"))
	require.NoError(c, err)
	election, seen := lock.NewElection(c.ks, "a", longLease), make(chan lock.Token, 1)
	observed := c.spawn(func() error {
		defer close(seen)
		last := lock.Token(0)
		for leader, err := range election.Observe(c.ctx) {
			switch {
			case err != nil:
				return err
			case leader.Token != 0 && leader.Token < last:
				c.Errorf("leader %s was observed after %s", leader.Token, last)
			case string(leader.Value) == "second":
				seen <- leader.Token
				return nil
			}
			last = max(last, leader.Token)
		}
		return errors.New("the observation has ended silently")
	})
	elected := c.spawn(func() error {
		second, err := election.Campaign(c.ctx, []byte("second"))
		if err != nil {
			return err
		}
		if first.Context().Err() == nil {
			c.Errorf("there are two leaders")
		}
		if token, ok := <-seen; ok && token != second.Token() {
			c.Errorf("leader %s was observed as %s", second.Token(), token)
		}
		return second.Resign(c.ctx)
	})
	time.Sleep(time.Second)
	c.event(nil)
	time.Sleep(time.Second)
	_ = first.Resign(c.ctx) // the holder's row checks that
	return errors.Join(<-elected, <-observed)
}}
