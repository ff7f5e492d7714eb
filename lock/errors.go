package lock

import (
	"errors"

	"github.com/locuskv/locus/internal/structures/lockqueue"
)

var (
	// ErrLocked means that somebody else holds the lock.
	ErrLocked = errors.New("lock: the lock is held")
	// ErrLost means that a lease could not be renewed in time, so another process may hold the lock. If a renewal was
	// refused, the error also wraps the reason.
	ErrLost = errors.New("lock: the lock may have been lost")
	// ErrReleased is the cause with which the context of a lease ends after Unlock or Resign.
	ErrReleased = errors.New("lock: the lock was released")
	// ErrNotHeld means that a token does not belong to the current holder.
	ErrNotHeld = lockqueue.ErrNotHeld
	// ErrNoLeader is returned by Election.Leader if there is no leader.
	ErrNoLeader = errors.New("lock: the election has no leader")
)
