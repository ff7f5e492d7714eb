package jobcatalog

import (
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/jobs"
)

const cure = `"locus job list --unfinished" shows them, and "locus job cancel" ends one`

// The limits on unfinished jobs. One owner can have about 70% of each: 1,056, 34, 10,548 and 68.
var (
	bulkJobs       = share.Limit{Name: "unfinished jobs", Max: 1500, Cure: cure}
	queryJobs      = share.Limit{Name: "unfinished query jobs", Max: 48, Cure: cure} // each reader of their rows needs 4 MiB
	continuousJobs = share.Limit{Name: "continuous jobs", Max: 15_000, Cure: cure}
	keyspaceJobs   = share.Limit{Name: "triggers, schedules, windows and sinks in one keyspace", Max: 96, Cure: cure}
)

// jobBytes bounds the definitions of unfinished jobs. Each coordinator that takes over rewrites its job's record, and
// released clients read all of them in one response. A restore is exempt, because earlier releases had no such limit.
var jobBytes = share.Limit{Name: "bytes of unfinished jobs", Max: 10 << 20, Cure: cure}

// limit is a limit of the cluster or, if keyspace is not 0, of one keyspace.
type limit struct {
	share.Limit
	keyspace ids.KeyspaceID
}

// limitsOf returns the limits for which a job counts until it ends.
func limitsOf(w *locuspb.JobWork) []limit {
	switch {
	case api.Standing(w):
		keyspace, _ := keys.KeyspaceOf(w.Span.GetStart())
		return []limit{{keyspaceJobs, keyspace}, {Limit: continuousJobs}}
	case api.JobPipeline(w) != nil:
		return []limit{{Limit: queryJobs}, {Limit: bulkJobs}}
	}
	return []limit{{Limit: bulkJobs}}
}

// count counts an entry that is added (1) or removed (-1). REQUIRES: c.mu.
func (c *Catalog) count(e *Entry, n int64) {
	if jobs.Ended(e.Job.State) {
		c.history.count(e, n)
		return
	}
	c.usage = nil
	for _, l := range limitsOf(e.Job.Work) {
		c.add(l, e.Job.Owner, n)
	}
	c.add(limit{Limit: jobBytes}, e.Job.Owner, n*e.work)
}

func (c *Catalog) add(l limit, owner string, n int64) {
	ledger := c.ledger(l)
	ledger.Add(owner, n)
	c.ledgers[l] = ledger
	if ledger.Total() == 0 {
		delete(c.ledgers, l)
	}
}

func (c *Catalog) ledger(l limit) *share.Ledger {
	if ledger := c.ledgers[l]; ledger != nil {
		return ledger
	}
	return &share.Ledger{Limit: l.Limit}
}

// Admits returns an error if a new job would exceed a limit. Jobs that are created at the same time do not count for
// each other.
func (c *Catalog) Admits(by share.Claimant, w *locuspb.JobWork) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range limitsOf(w) {
		if err := c.ledger(l).Admits(by, 1); err != nil {
			return err
		}
	}
	if by.Class == share.System {
		return nil
	}
	return c.ledger(limit{Limit: jobBytes}).Admits(by, int64(proto.Size(w)))
}

// Usage returns the use of the cluster's limits, and that of the keyspace which is closest to its own. It visits
// the ledgers only after a job has changed. The caller must not modify the result.
func (c *Catalog) Usage(nameOf func(ids.KeyspaceID) string) (all []share.Usage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.usage != nil {
		return c.usage
	}
	for _, l := range []share.Limit{bulkJobs, queryJobs, continuousJobs, jobBytes} {
		all = append(all, c.ledger(limit{Limit: l}).Usage())
	}
	fullest := keyspaceJobs.Usage(0, "", 0)
	for l, ledger := range c.ledgers {
		if u := ledger.Usage(); l.keyspace != 0 && u.Fullness() > fullest.Fullness() {
			fullest, fullest.Object = u, nameOf(l.keyspace)
		}
	}
	c.usage = append(all, fullest)
	return c.usage
}
