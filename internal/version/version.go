// Package version has the cluster's version: one number that says what all members of a cluster understand.
//
// A newer program reads all that an older one has written, and in a cluster at an older version it writes nothing else
// itself. So programs can be exchanged one node after another, and back. "locus upgrade finish" then raises the version,
// and from then on older programs are refused. The placement driver keeps the version (placement/version.go), and each
// node has a Gate.
//
// # How to use a gate
//
//   - Whoever begins something that older programs don't understand calls Need first. Whoever receives a new request, or
//     finds a new record, handles it without asking (rule R1). Nodes hear of a version at different times: if N1 has
//     heard of it and locks a key on N2, N2 must respect the lock although its own gate is closed.
//   - Applying an entry never asks the gate (rule R2). Two replicas may hear of a version on different sides of one entry,
//     and would differ from then on.
//   - A new meaning is a new operation, not a new field of an old one (rule R3). An old program ignores unknown fields, and
//     would do half of what was asked.
package version

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/locuskv/locus/api"
)

// Number is a version of a cluster. Each capability that needs all members gets the next one. A number never gets a
// second meaning.
type Number uint32

const (
	// First is the version of clusters that never had another one. Nothing on disk names it.
	First Number = 1
	// Records adds format 2 of entries, key records, messages between groups, and jobs.
	Records Number = 2
	// Events adds triggers, schedules, windows and sinks: their jobs and progress records.
	Events Number = 3
	// Placement adds the records of decommissions and repairs, and the rules of keyspaces.
	Placement Number = 4
	// Pipelines adds joins, shuffles, and the jobs that write their rows.
	Pipelines Number = 5
	// Transactions adds transactions over several ranges: their locks, and the messages that end them.
	Transactions Number = 6
	// Expiry adds the entries that delete expired records, format 2 of the applied state, and the request id in the
	// record of a keyspace.
	Expiry Number = 7
	// Columns adds modules whose functions declare columns. Every release that supports Expiry can run them.
	Columns = Expiry
	// Procedures adds procedures, and transactions that add to integers.
	Procedures Number = 8
	// Merges adds the entries that merge ranges, format 3 of the applied state, and pinned range boundaries.
	Merges Number = 9
	// Users adds users, tokens and grants: their records, and each node's copy of them. It also adds triggers for
	// expired records.
	Users Number = 10
	// Queries adds expressions over aggregates, having and offset, the exact aggregates and corr, and joins through the
	// shuffle, in pipelines and in the jobs that store them.
	Queries Number = 11
)

// Supported is the highest version that this program supports: it has all that belongs to the version, and a new cluster
// begins with it.
const Supported = Queries

// Gate knows the version at which the cluster runs, as far as this node has heard. It only ever rises. The zero value
// is at First. It is safe for concurrent use.
type Gate struct{ open atomic.Uint32 }

// Version returns the version that the gate is at.
func (g *Gate) Version() Number { return max(First, Number(g.open.Load())) }

// Raise opens the gate up to a version. A lower one than before changes nothing.
func (g *Gate) Raise(to Number) {
	for {
		at := g.open.Load()
		if Number(at) >= to || g.open.CompareAndSwap(at, uint32(to)) {
			return
		}
	}
}

// Need returns nil if the cluster is at least at a version. Otherwise the error is an *api.UnavailableError that says what
// to do.
func (g *Gate) Need(n Number) error {
	if at := g.Version(); at < n {
		return &api.UnavailableError{Reason: fmt.Sprintf("this needs cluster version %d, and the cluster is at version %d: "+
			"when all nodes have a release that supports version %d, run locus upgrade finish", n, at, n)}
	}
	return nil
}

// Refuse is Need for the requests of clients. Its error is an *api.InvalidArgumentError: they would repeat the request after that
// of Need, as they do while a cluster is unavailable, and that would not help.
func (g *Gate) Refuse(n Number) error {
	if closed, ok := errors.AsType[*api.UnavailableError](g.Need(n)); ok {
		return &api.InvalidArgumentError{Reason: closed.Reason}
	}
	return nil
}
