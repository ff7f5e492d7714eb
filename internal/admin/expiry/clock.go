// Package expiry says how long copied records have to live.
//
// A record expires at a time of the cluster. So it takes the cluster's clock to leave out those that have expired, and to give
// a time to live to nodes that take nothing else. The clock of this machine may be wrong: it only counts the time since the
// cluster was asked, also while the machine sleeps.
package expiry

import (
	"time"

	"github.com/locuskv/locus/internal/base/boottime"
)

// Clock tells the time of a cluster.
type Clock struct {
	at    time.Time
	asked time.Duration // when, by package boottime
}

// Ask returns the clock of the cluster whose time now returns.
func Ask(now func() (time.Time, error)) (Clock, error) {
	asked := boottime.Now()
	at, err := now()
	return Clock{at, asked}, err
}

// shortest is the shortest time to live that a record can have.
const shortest = time.Millisecond

// Left returns how long a record that expires at some time has to live. It is false if the record has expired.
func (c Clock) Left(expires time.Time) (time.Duration, bool) {
	left := expires.Sub(c.at.Add(boottime.Now() - c.asked))
	return left, left >= shortest
}
