package api

import (
	"slices"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// Refusals records which replicas of a range have refused a read at a timestamp, because their history does not reach
// back to it. It tells which replicas are left to ask, and how far back the range can be read at all.
//
// The history of a replica that was created from a snapshot begins at the snapshot (rule C6), also if it is the
// leaseholder. So another replica may be able to serve the read. A follower can do so as well as the leaseholder,
// because the timestamp is closed: otherwise the leaseholder would have closed it before it looked at its history.
//
// The beginning of a replica's history never moves back, so no replica has to be asked twice. The zero value is ready
// to use.
//
// The leaseholder redirects the reader instead of forwarding the read, because all of a function's output would
// otherwise pass through its node, and the read would fail with that node.
type Refusals struct {
	stores []ids.StoreID
	least  *TimestampUnavailableError
}

// Add records the refusal of a store's replica.
func (r *Refusals) Add(store ids.StoreID, e *TimestampUnavailableError) {
	// Copies of r share the array, so append must not extend it in place.
	r.stores = append(r.stores[:len(r.stores):len(r.stores)], store)
	if r.least == nil || e.Oldest < r.least.Oldest {
		r.least = e
	}
}

// Any says whether a replica has refused.
func (r *Refusals) Any() bool { return r.least != nil }

// Left returns the stores of those replicas that have not refused. It includes replicas in every role, because one
// that is being removed may have the longest history.
func (r *Refusals) Left(d *topology.Descriptor) []ids.StoreID {
	var left []ids.StoreID
	for _, x := range d.Replicas {
		if !slices.Contains(r.stores, x.Store) {
			left = append(left, x.Store)
		}
	}
	return left
}

// Err returns the error of the replica that can be read furthest back. REQUIRES: Any.
func (r *Refusals) Err() *TimestampUnavailableError {
	e := *r.least
	e.Elsewhere = false
	return &e
}
