// Package jobcatalog answers the questions that concern all jobs of a cluster: which jobs a list has, whether a new one
// is within the limits, and which finished ones are to be removed. It also decides which job a name means (names.go).
//
// The records of jobs are spread over the ranges of a hashed keyspace, finished or not. So that a request does not read
// them all, each node keeps a Catalog with a short copy of each record, and follows their changes (refresh.go). The
// catalog is only in memory, and never decides about a single job: that is done by a conditional write of its record.
package jobcatalog

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/frontier"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/server/jobs"
)

// Head ends the key of a job's record, which begins with the job's id.
const Head = "/head"

// longestArgument is the length up to which an entry keeps the argument of its job.
const longestArgument = 1 << 10

// Entry is the short copy of a record. It is never modified.
type Entry struct {
	ID  string       // of the record; it differs from the job's if the record was set aside
	Job *locuspb.Job // without skipped keys and summary
	// Short says that Job lacks its argument. Size is its encoded size with the argument.
	Short bool
	Size  int

	key    []byte // global
	work   int64  // the size of the job's definition
	weight int64  // in the history, if the job has ended
}

// hidden reports whether the record only waits for its removal.
func (e *Entry) hidden() bool { return e.Job.Deleted || e.ID != e.Job.Id }

func newEntry(id string, key, value []byte) (*Entry, error) {
	j := new(locuspb.Job)
	if err := proto.Unmarshal(value, j); err != nil {
		return nil, err
	}
	j.SkippedKeys, j.Summary = nil, nil
	e := &Entry{ID: id, Job: j, Size: proto.Size(j), key: key, work: int64(proto.Size(j.Work))}
	if len(j.Work.GetArgument()) > longestArgument {
		j.Work.Argument, e.Short = nil, true
	}
	if p := api.JobPipeline(j.Work); len(p.GetMapArgument()) > longestArgument {
		p.MapArgument, e.Short = nil, true
	}
	e.weight = weightOf(len(value), proto.Size(j))
	return e, nil
}

// Catalog is one node's copy of the records of all jobs. It is safe for concurrent use.
type Catalog struct {
	ranges Ranges
	// turn is held during a refresh. begun counts the refreshes, and fresh is the number of the last one that succeeded.
	turn  chan struct{}
	begun atomic.Uint64
	fresh uint64

	mu   sync.Mutex
	read frontier.Frontier // how far the changes are applied; a piece at 0 has to be loaded
	// Each entry is in one of these, by its ID.
	unfinished, failed, finished map[string]*Entry

	named   map[string][]*locuspb.Job // by name, without those that were set aside; the slices are never modified
	ledgers map[limit]*share.Ledger   // of the unfinished jobs
	usage   []share.Usage             // of the ledgers; nil: it has to be computed
	history history
}

// New returns a catalog that is empty until its first Refresh.
func New(r Ranges) *Catalog {
	return &Catalog{
		ranges: r, turn: make(chan struct{}, 1), named: make(map[string][]*locuspb.Job), ledgers: make(map[limit]*share.Ledger),
		unfinished: make(map[string]*Entry), failed: make(map[string]*Entry), finished: make(map[string]*Entry),
	}
}

func (c *Catalog) classOf(e *Entry) map[string]*Entry {
	switch {
	case !jobs.Ended(e.Job.State):
		return c.unfinished
	case e.Job.State == locuspb.JobState_JOB_STATE_FAILED:
		return c.failed
	}
	return c.finished
}

// set replaces the entry of a record. It removes it if e is nil. REQUIRES: c.mu.
func (c *Catalog) set(id string, e *Entry) {
	name := Name(id)
	named := slices.DeleteFunc(slices.Clone(c.named[name]), func(j *locuspb.Job) bool { return j.Id == id })
	if old := cmp.Or(c.unfinished[id], c.failed[id], c.finished[id]); old != nil {
		delete(c.classOf(old), id)
		c.count(old, -1)
	}
	if e != nil {
		c.classOf(e)[id] = e
		c.count(e, 1)
		if e.Job.Id == id {
			named = append(named, e.Job)
		}
	}
	c.named[name] = named
	if len(named) == 0 {
		delete(c.named, name)
	}
}

// Named returns the jobs that have a name. The caller must not modify them.
func (c *Catalog) Named(name string) []*locuspb.Job {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.named[name]
}

// Select returns the entries behind the position of a request that pass its filters, by id. Only the choice of the
// recent jobs is limited to those that are visible; the caller checks the others as far as its page goes.
func (c *Catalog) Select(req *locuspb.ListJobsRequest, visible func(*Entry) bool) []*Entry {
	var all, recent []*Entry
	c.mu.Lock()
	all = slices.AppendSeq(all, maps.Values(c.unfinished))
	if !req.Unfinished || req.Failed {
		all = slices.AppendSeq(all, maps.Values(c.failed))
	}
	if !req.Unfinished {
		all = slices.AppendSeq(all, maps.Values(c.finished))
	} else if req.Recent > 0 {
		recent = c.ended()
	}
	c.mu.Unlock()

	unwanted := func(e *Entry) bool { return e.hidden() || req.Owner != "" && e.Job.Owner != req.Owner }
	slices.SortFunc(recent, newestFirst)
	for left := req.Recent; left > 0 && len(recent) > 0; recent = recent[1:] {
		if !unwanted(recent[0]) && visible(recent[0]) {
			all, left = append(all, recent[0]), left-1
		}
	}
	all = slices.DeleteFunc(all, func(e *Entry) bool { return unwanted(e) || e.ID <= req.After })
	slices.SortFunc(all, func(a, b *Entry) int { return strings.Compare(a.ID, b.ID) })
	return slices.Compact(all) // a recent job may have failed
}

// ended returns the entries of all jobs that have ended. REQUIRES: c.mu.
func (c *Catalog) ended() []*Entry {
	return slices.AppendSeq(slices.Collect(maps.Values(c.failed)), maps.Values(c.finished))
}

func newestFirst(a, b *Entry) int {
	return cmp.Or(cmp.Compare(b.Job.EndedMs, a.Job.EndedMs), strings.Compare(a.ID, b.ID))
}
