// Package version has the cluster's version: one number that says what all members of a cluster understand.
//
// A newer program reads all that an older one has written, and in a cluster at an older version it writes nothing else
// itself. So programs can be exchanged one node after another, and back. "locus upgrade finish" then raises the
// version, and from then on older programs are refused. The placement driver keeps the version (placement/version.go).
// Each node has a Gate, which holds the highest version that the node knows to be active. Nodes learn of a new version
// at different times.
//
// # How to use a gate
//
// Rules R1 to R6 let nodes of different releases run together. The first three are for everybody who adds a feature.
// Rule R4 is in package placement, and rules R5 and R6 are in raftstore/internal/entry.
//
// Rule R1: Only the initiator checks the version gate.
// A node calls [Gate.Need] before it starts an operation that needs a newer cluster version. A node that receives such
// a request, or finds such a record, handles it regardless of its own gate.
//
// Without it: node 1 knows of the new version and locks a key on node 2. Node 2 does not know of it yet, ignores the
// lock, and accepts a put.
//
// Rule R2: Applying an entry never checks the gate.
// An entry contains everything that is needed to apply it. internal/suites/importrules does not allow the package that decodes
// entries to import this one.
//
// Without it: one replica learns of the new version before an entry and another after it, and their states diverge.
//
// Tests: in raftstore, TestR2ApplyingNeverAsksTheGate.
//
// Rule R3: New semantics need a new operation.
// A change in the meaning of a request must be a new operation, not a new field in an existing one, because an old
// program ignores unknown fields. Code enforces this only for the options of jobs, for pipelines and for changes of
// users, whose unknown fields a node refuses; elsewhere it is up to the author of the change. A new field is safe if
// the response shows whether the node acted on it, as for the extra mutations of a write (rule B7).
//
// Without it: an old leaseholder ignores the unknown field "expires at", and the value never expires.
//
// Tests: in server, TestR3NoJobRunsWithoutItsOptions; in server/pipeline, TestR3UnknownFieldsAreRefused.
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
	// Ceilings lets leaseholders close timestamps in memory, because every new leader waits for the ceiling.
	Ceilings Number = 12
	// LargeRanges lets the default size at which ranges split and merge grow with their keyspace (rule L28).
	LargeRanges = Ceilings
	// Sharing adds the owners of jobs and holds, quotas, grants with patterns, and tokens for monitoring.
	Sharing Number = 13
	// Applications adds protected keyspaces, groups by tuple elements, idempotency keys, and procedures that send
	// messages, run with their caller's grants, or run in the background.
	Applications Number = 14
	// Restores adds what continuous backups need: the feed of key records, the operation that puts them, the backlogs of
	// restored jobs, and the positions of backups. It also adds the retention window as an option of the cluster.
	Restores Number = 15
	// Answers adds the declared types of tables to queries, watches and jobs.
	Answers Number = 16
	// Views adds views, subscriptions, indexes on the elements of arrays, and idempotency keys with a deadline.
	Views Number = 17
	// Apps adds apps: their functions, colocated tables, queues and counters. It also adds required fields and later calls.
	Apps Number = 18
	// Regions adds placement rules that name regions, are strict, or apply to the system range, and rules at creation.
	Regions Number = 19
	// Erasure adds erasures, audited keyspaces, and compressed blocks in the engine.
	Erasure Number = 20
	// Bundles lets the outcomes of idempotency keys with a deadline share key records.
	Bundles Number = 21
	// InlinePayloads lets a job of a work queue have a small payload inside its record.
	InlinePayloads = Bundles
	// Cancels adds the messages that cancel later calls.
	Cancels = Bundles
	// Schemas adds tables that declare all their fields, and the migrations of apps.
	Schemas = Bundles
	// LargeApps adds apps with more than 64 functions, or with a definition of more than 64 KiB.
	LargeApps = Bundles
	// QuickStops lets the job of an app stop without a silent node, because all nodes follow rule J8.
	QuickStops = Bundles
	// SafeDefaults adds the records and messages that keep the default settings from leaking or losing data.
	SafeDefaults Number = 22
)

// Supported is the highest version that this program supports: it has all that belongs to the version, and a new cluster
// begins with it.
const Supported = SafeDefaults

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
