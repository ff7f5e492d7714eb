package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/structures/lockqueue"
)

// lockMove copies the distributed locks of a keyspace to the keyspace that is about to replace it.
//
// Rule O17: Locks do not go back in time.
// A restore leaves out the records of locks. Before a keyspace is replaced, the client has all nodes pause its locks, reads
// them at a fresh timestamp, and makes the lock records of the new keyspace equal to them. Nodes accept that copy, and the
// placement driver the rename, only while the same pause lasts (server/internal/compute/functions/locks.go, placement/lockpause.go).
// Nodes of earlier releases do not pause, nor do those that are cut off from the driver. A rewind leaves locks alone.
//
// Without it: a process holds a lock while its keyspace is restored, and another process finds the lock free. Or the backup
// has the holder's record, and a fencing token that was superseded is valid again. Without the pause, a lock that is acquired
// between the copy and the rename has two holders.
//
// Tests: in lock, TestLocksSurviveARestore, TestOneHolderWhileKeyspacesAreReplaced, TestLateCopy; in placement,
// TestRenameNeedsItsLockPause; in rewind, TestO17LocksAreNotRewound.
type lockMove struct {
	db     *DB
	rename *locuspb.RenameKeyspaceRequest // run adds the pause to it
	// next is nil if there is nothing to write, and old if there is nothing to read. The locks in next are from an earlier
	// attempt, or were imported.
	next, old *lockFinder
	asked     bool  // the locks may have been paused
	lost      error // see Replacement.LocksLost
	atOnce    int   // see lockRequestsAtOnce
}

// lockProbeTime is how long the ranges of a keyspace may take to answer before they count as unavailable.
const lockProbeTime = 10 * time.Second

// needed reports whether the rename gives a keyspace its final name. No other one moves locks.
func (m lockMove) needed() bool {
	return strings.HasPrefix(m.rename.From, keys.RestoredPrefix) && !keys.ForRestores(m.rename.To)
}

// prepare does all that needs no pause: it finds out whether the old keyspace is available, and searches both for locks.
func (m *lockMove) prepare(ctx context.Context, byName map[string]*locuspb.Keyspace) error {
	r := m.rename
	if !m.needed() {
		return nil
	}
	if k := byName[r.From]; k != nil && !k.Protected { // nobody can hold a lock in a protected keyspace
		m.next = &lockFinder{ks: m.db.Keyspace(k.Name), layout: new(message.Layout(k)), atOnce: m.atOnce}
	}
	if k := byName[r.To]; k != nil && k.Id == r.Replace {
		m.old = &lockFinder{ks: m.db.Keyspace(k.Name), layout: new(message.Layout(k)), atOnce: m.atOnce}
	}
	if m.next == nil { // or the placement driver refuses the rename, or has made it already
		m.old = nil
	}
	if m.old != nil {
		probing, cancel := context.WithTimeout(ctx, min(lockProbeTime, budget(ctx, m.db.o.Timeout)/2))
		defer cancel()
		if _, err := m.db.fresh(probing, m.old.layout.All()); err != nil {
			m.lose(fmt.Errorf("the keyspace is unavailable: %w", public(err, m.old.ks)))
			m.old = nil
		}
	}
	return m.update(ctx)
}

// update brings the names of the locks in both keyspaces up to date.
func (m *lockMove) update(ctx context.Context) error {
	finders := slices.DeleteFunc([]*lockFinder{m.next, m.old}, func(f *lockFinder) bool { return f == nil })
	return parallel.Each(ctx, len(finders), func(ctx context.Context, i int) error { return finders[i].update(ctx) })
}

func (m *lockMove) inUse() bool { return m.old != nil && len(m.old.names) > 0 }

func (m *lockMove) lose(why error) {
	m.lost = fmt.Errorf("the locks of keyspace %q may be free although they are held, so stop any program that holds one: %w", m.rename.To, why)
}

// run pauses the locks and copies them.
func (m *lockMove) run(ctx context.Context) (err error) {
	var queues map[string][]byte
	if m.old != nil {
		queues, err = m.read(ctx)
	}
	if err == nil && m.next != nil {
		err = m.write(ctx, queues)
	}
	if err != nil {
		return fmt.Errorf("copying the locks of keyspace %q: %w", m.rename.To, public(err, nil))
	}
	return nil
}

func (m *lockMove) read(ctx context.Context) (queues map[string][]byte, err error) {
	m.asked = true
	paused, err := m.alter(ctx, api.AlterPauseLocks)
	switch {
	case err == nil:
		m.rename.LocksPausedUntil = paused.GetKeyspace().GetLocksPausedUntil()
		err = m.update(ctx)
	case errors.As(err, new(*InvalidArgumentError)): // that is the answer of an earlier release
		err = nil
	}
	if err != nil || !m.inUse() {
		return nil, err
	}
	if err := m.checkPartition(ctx); err != nil {
		return nil, err
	}
	return m.old.queues(ctx)
}

// checkPartition notes if a range of the old keyspace, which has just answered, has its majority on nodes that hear of neither
// the pause nor the rename.
func (m *lockMove) checkPartition(ctx context.Context) error {
	nodes, err := m.db.Nodes(ctx)
	if err == nil && len(nodes) > 0 && nodes[0].LocalView != nil { // the driver has just answered, but not this node
		m.lose(errors.New("a node is cut off from the placement driver, and may go on serving the old keyspace"))
		return nil
	}
	silent := slices.DeleteFunc(nodes, func(n NodeInfo) bool { return n.State == "up" })
	if err != nil || len(silent) == 0 {
		return err
	}
	isSilent := func(r ReplicaInfo) bool {
		return slices.ContainsFunc(silent, func(n NodeInfo) bool { return n.Store == r.Store })
	}
	ranges, err := m.db.Keyspace(m.rename.To).Ranges(ctx)
	for _, r := range ranges {
		if all := len(r.Replicas); 2*len(slices.DeleteFunc(r.Replicas, isSilent)) < all {
			m.lose(fmt.Errorf("range %d is cut off from the placement driver, and may go on serving the old keyspace", r.ID))
		}
	}
	return err
}

var lockFunction = NewFunc[lockqueue.Request, lockqueue.Reply](lockqueue.Function)

// errCannotCopy is the answer of a node whose release has no lockqueue.Copy.
var errCannotCopy = errors.New("a node runs an earlier release, which can't copy them")

// write gives the locks of the new keyspace these queues, and empties all others.
func (m *lockMove) write(ctx context.Context, queues map[string][]byte) error {
	for name := range queues {
		m.next.names[name] = true
	}
	ks, names := m.next.ks, slices.Collect(maps.Keys(m.next.names))
	var source lockqueue.Pause
	if until := m.rename.LocksPausedUntil; until != 0 {
		source = lockqueue.Pause{Keyspace: m.rename.Replace, Until: until}
	}
	err := parallel.Limited(ctx, len(names), m.atOnce, func(ctx context.Context, i int) error {
		reply, err := lockFunction.Call(ctx, ks.Keys(lockqueue.QueueKey(names[i]), lockqueue.HolderKey(names[i])),
			lockqueue.Request{Op: lockqueue.Copy, Value: queues[names[i]], Source: source})
		if err == nil && !reply.Found || errors.As(err, new(*FunctionNotFoundError)) {
			return errCannotCopy
		}
		return err
	})
	if errors.Is(err, errCannotCopy) {
		m.lose(err)
		return nil
	}
	return err
}

func (m *lockMove) alter(ctx context.Context, change string) (*locuspb.AlterKeyspaceResponse, error) {
	req := &locuspb.AlterKeyspaceRequest{Name: m.rename.To, Id: m.rename.Replace, Changes: []string{change}}
	return callNew(ctx, m.db, "pausing locks", rpc(service.AlterKeyspace, req))
}

// abandon ends the pause after a failure. If that fails too, the pause ends by itself.
func (m *lockMove) abandon(ctx context.Context) {
	if !m.asked {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), attemptTimeout)
	defer cancel()
	_, _ = m.alter(ctx, api.AlterResumeLocks)
}

// locksMovedAtOnce bounds the keyspaces whose locks are being copied at a time.
const locksMovedAtOnce = 32

// moveLocks prepares all moves, and then runs them. Keyspaces whose locks are in use come last, because their holders cannot
// renew their leases until the rename.
func (db *DB) moveLocks(ctx context.Context, moves []lockMove) error {
	if !slices.ContainsFunc(moves, lockMove.needed) {
		return nil
	}
	defer func() {
		for _, m := range moves {
			m.next.close()
			m.old.close()
		}
	}()
	list, err := db.listKeyspaces(ctx)
	byName := make(map[string]*locuspb.Keyspace)
	for _, k := range list.GetKeyspaces() {
		if !k.Dropped {
			byName[k.Name] = k
		}
	}
	if err == nil {
		err = parallel.Limited(ctx, len(moves), locksMovedAtOnce, func(ctx context.Context, i int) error { return moves[i].prepare(ctx, byName) })
	}
	var busy, idle []*lockMove
	for i := range moves {
		if m := &moves[i]; m.inUse() {
			busy = append(busy, m)
		} else {
			idle = append(idle, m)
		}
	}
	for _, some := range [][]*lockMove{idle, busy} {
		if err == nil {
			err = parallel.Limited(ctx, len(some), locksMovedAtOnce, func(ctx context.Context, i int) error { return some[i].run(ctx) })
		}
	}
	return err
}
