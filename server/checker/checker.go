// Package checker compares the replicas of ranges, and saves the records in which they differ (Files).
//
// The simulation runs the same comparison, so internal/protocol/replicacheck implements it and describes the protocol. The types
// of this package are released, so they are not aliases of its types, which the comparison of APIs would report as a
// change.
package checker

import (
	"log/slog"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/replicacheck"
	"github.com/locuskv/locus/internal/topology"
)

// Host is the node on which a Checker runs. Its methods don't block, except for Save. A callback is called once, on any
// goroutine, unless the node stops.
type Host interface {
	// Ranges returns the replicas of this node's store.
	Ranges() []Range
	// ClosedTimestamp gives a range's descriptor, and a timestamp above another that is closed on this node's store.
	ClosedTimestamp(id ids.RangeID, above hlc.Timestamp, done func(*topology.Descriptor, hlc.Timestamp, error))
	// Ask sends a request to a store, which may be this node's own. The Host bounds the time until the answer.
	Ask(store ids.StoreID, req *locuspb.DigestRangeRequest, done func(*locuspb.DigestRangeResponse, error))
	// Save keeps a report, and returns the name of its file. It is called from a callback of Ask.
	Save(*Report) (file string, err error)
}

// Pager is a Host that lists its replicas in pages. The Checker then reads one page at each Tick, and never calls Ranges.
type Pager interface {
	// RangesAfter returns the first replicas with an id above after, in order. next is the highest id that the page
	// covers, or 0 if it is the last page.
	RangesAfter(after ids.RangeID) (page []Range, next ids.RangeID)
}

// Range is a replica on the Checker's store.
type Range struct {
	Descriptor  *topology.Descriptor
	Leaseholder bool
}

// DefaultPeriod, one day, is the default of Options.Period.
const DefaultPeriod = replicacheck.DefaultPeriod

// Options configure a Checker. Store, Host and Now are required.
type Options struct {
	Store ids.StoreID
	Host  Host
	// Now reads a clock that is never set.
	Now func() time.Duration
	// Period is the time between two checks of a range. A shorter one finds damage earlier, and reads all data more often.
	// 0: DefaultPeriod. Below 0: only Check compares replicas.
	Period time.Duration
	Logger *slog.Logger // nil: nothing is logged
}

// Report lists the records in which the replicas of a range differ.
type Report struct {
	Range     ids.RangeID
	Timestamp hlc.Timestamp
	Result    locuspb.CheckResult
	// Versions are the states that were found. That of the most replicas is the first.
	Versions    []Version
	Differences []Difference
	// Incomplete says why further records may differ; empty: none does.
	Incomplete string
}

// Version is a state of a range, with the stores that have it.
type Version struct {
	Stores           []ids.StoreID
	Sum              uint64
	Entries, Records uint64
}

// Difference is a record as each of Report.Versions has it; nil where it is missing.
type Difference []*locuspb.DigestRecord

// Checker checks the ranges that one store leads, one at a time. It is safe for concurrent use.
type Checker struct{ shared *replicacheck.Checker }

// New returns a Checker. It does nothing before the first Tick or Check.
func New(o Options) *Checker {
	return &Checker{replicacheck.New(replicacheck.Options{
		Store: o.Store, Host: sharedHost{o.Host}, Now: o.Now, Period: o.Period, Logger: o.Logger,
	})}
}

// Tick begins the check of the range that is most urgent, if one is due and no check of an earlier Tick runs. nodes are
// the cluster's nodes as this one knows them. It returns the time after which it should be called again.
func (c *Checker) Tick(nodes []*locuspb.NodeInfo) time.Duration { return c.shared.Tick(nodes) }

// Check compares the replicas of a range at once, beside any other check. The store must have a replica of the range.
func (c *Checker) Check(id ids.RangeID, done func(*locuspb.CheckRangeResponse)) {
	c.shared.Check(id, done)
}

// Told records the verdict of another node, which the replica on this store has been told. It ignores other requests.
//
// REQUIRES: the request is not from this Checker.
func (c *Checker) Told(req *locuspb.DigestRangeRequest) { c.shared.Told(req) }

// State returns what is known of the ranges that the store led at the last Tick, except for Checks.damaged.
func (c *Checker) State() *locuspb.Checks { return c.shared.State() }

// Count returns the number of checks that have ended with a result.
func (c *Checker) Count(result locuspb.CheckResult) uint64 { return c.shared.Count(result) }

// ResultName returns "unchecked", "equal", "damaged" or "unclear".
func ResultName(r locuspb.CheckResult) string { return replicacheck.ResultName(r) }

// sharedHost is a Host as a replicacheck.Host.
type sharedHost struct{ Host }

func (h sharedHost) Ranges(after ids.RangeID) (out []replicacheck.Range, next ids.RangeID) {
	var page []Range
	if p, ok := h.Host.(Pager); ok {
		page, next = p.RangesAfter(after)
	} else {
		page = h.Host.Ranges()
	}
	for _, r := range page {
		out = append(out, replicacheck.Range(r))
	}
	return out, next
}

func (h sharedHost) Save(r *replicacheck.Report) (string, error) {
	out := &Report{Range: r.Range, Timestamp: r.Timestamp, Result: r.Result, Incomplete: r.Incomplete}
	for _, v := range r.Versions {
		out.Versions = append(out.Versions, Version(v))
	}
	for _, d := range r.Differences {
		out.Differences = append(out.Differences, Difference(d))
	}
	return h.Host.Save(out)
}
