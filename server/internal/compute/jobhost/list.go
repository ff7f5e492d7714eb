package jobhost

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/jobs"
)

const (
	// pageBytes is the size at which a page of jobs ends.
	pageBytes = 1 << 20
	// wholeListBytes bounds the response to a request without pages, which must fit in one message.
	wholeListBytes = 15 << 20
	// presentedBytes is about what a response adds to a job.
	presentedBytes = 200
	// readsAtOnce bounds the jobs of a page that are read or counted at the same time.
	readsAtOnce = 16
)

// ListJobs returns one job, or a page of those that the caller may see.
func (h *Host) ListJobs(ctx context.Context, by jobcatalog.Caller, req *locuspb.ListJobsRequest) (*locuspb.ListJobsResponse, error) {
	if req.Id != "" {
		j, err := h.oneJob(ctx, by, req)
		if err != nil {
			return nil, err
		}
		h.complete(ctx, []*locuspb.Job{j}, req.Progress)
		j.Id = req.Id
		return &locuspb.ListJobsResponse{Jobs: []*locuspb.Job{j}}, nil
	}
	if exists, err := h.hasJobs(ctx); err != nil || !exists {
		return &locuspb.ListJobsResponse{Paged: true}, err
	}
	if err := h.refreshCatalog(ctx); err != nil {
		return nil, err
	}
	by = h.presenting(by)
	// The owner's grant may name the argument, which a short entry lacks. The whole job is checked before it is sent.
	visible := func(e *jobcatalog.Entry) bool { return by.Owns(e.Job) || by.Sees(e.Job) }
	p, err := pageOf(h.catalog.Select(req, visible), req, visible)
	if err != nil {
		return nil, err
	}
	list, err := h.readPage(ctx, p)
	if err != nil {
		return nil, err
	}
	h.complete(ctx, list, req.Progress)
	meant := make(map[string][]*locuspb.Job)
	for _, j := range list {
		name := jobcatalog.Name(j.Id)
		if _, known := meant[name]; !known {
			meant[name] = by.Means(h.catalog.Named(name))
		}
		j.Id = jobcatalog.ShownID(j, meant[name])
	}
	slices.SortFunc(list, func(a, b *locuspb.Job) int { return strings.Compare(a.Id, b.Id) })
	return &locuspb.ListJobsResponse{Jobs: list, Next: p.next, Paged: true}, nil
}

// page has the entries of a response.
type page struct {
	entries []*jobcatalog.Entry
	next    string
	// whole reports whether the response has a job's argument, however long that is.
	whole func(*locuspb.Job) bool
}

func (p *page) sizeOf(e *jobcatalog.Entry) int {
	if e.Short && !p.whole(e.Job) {
		return proto.Size(e.Job) + presentedBytes
	}
	return e.Size + presentedBytes
}

// dropOldest removes finished jobs until the page fits in one response, and returns its size.
func (p *page) dropOldest() int {
	bytes := lists.Sum(p.entries, p.sizeOf)
	slices.SortStableFunc(p.entries, func(a, b *jobcatalog.Entry) int { return cmp.Compare(a.Job.EndedMs, b.Job.EndedMs) })
	p.entries = slices.DeleteFunc(p.entries, func(e *jobcatalog.Entry) bool {
		drop := bytes > wholeListBytes && jobs.Ended(e.Job.State)
		if drop {
			bytes -= p.sizeOf(e)
		}
		return drop
	})
	return bytes
}

// pageOf takes the first page of the visible entries. A request without a limit gets all of them. If they are too large,
// it gets only the long arguments that a backup saves, and only the most recent of the finished jobs.
func pageOf(entries []*jobcatalog.Entry, req *locuspb.ListJobsRequest, visible func(*jobcatalog.Entry) bool) (*page, error) {
	p, bytes := &page{whole: func(*locuspb.Job) bool { return !req.Brief }}, 0
	for _, e := range entries {
		if n := len(p.entries); req.Limit > 0 && (n >= int(req.Limit) || bytes >= pageBytes) {
			p.next = p.entries[n-1].ID
			break
		}
		if visible(e) {
			p.entries, bytes = append(p.entries, e), bytes+p.sizeOf(e)
		}
	}
	if bytes > wholeListBytes {
		p.whole = func(j *locuspb.Job) bool { return !req.Brief && api.Standing(j.Work) && !jobs.Ended(j.State) }
		if bytes = p.dropOldest(); bytes > wholeListBytes {
			return nil, &api.LimitError{
				What: "the size of the list of jobs", Limit: wholeListBytes, Got: int64(bytes), Advice: "a newer client reads it in pages",
			}
		}
	}
	return p, nil
}

// readPage returns the jobs of a page. It reads only the records whose long arguments are needed, and leaves out a job
// whose record has been removed meanwhile.
func (h *Host) readPage(ctx context.Context, p *page) ([]*locuspb.Job, error) {
	list := make([]*locuspb.Job, len(p.entries))
	err := parallel.Limited(ctx, len(list), readsAtOnce, func(ctx context.Context, i int) error {
		e := p.entries[i]
		if !e.Short || !p.whole(e.Job) {
			list[i] = proto.CloneOf(e.Job)
			return nil
		}
		j, _, err := h.Records.Job(ctx, e.ID)
		if j != nil && j.Created == e.Job.Created {
			j.SkippedKeys = nil
			j.Summary = nil
			list[i] = j
		}
		return err
	})
	return slices.DeleteFunc(list, func(j *locuspb.Job) bool { return j == nil }), err
}

// complete adds what a response has beyond the records.
func (h *Host) complete(ctx context.Context, list []*locuspb.Job, progress bool) {
	limited, cancel := context.WithTimeout(ctx, progressWait)
	defer cancel()
	// Every job must be presented, even if the request has ended. No call fails.
	_ = parallel.Limited(context.WithoutCancel(ctx), len(list), readsAtOnce, func(_ context.Context, i int) error {
		j := list[i]
		if !jobs.Ended(j.State) && (progress || isSink(j)) { // a sink's lag costs one read, and "locus status" warns of it
			h.addProgress(limited, j)
		}
		switch {
		case j.PartlyCounted && j.Forgotten:
			j.WaitsFor = append(j.WaitsFor, "the counts are unknown: they were dropped with the keyspace")
		case j.PartlyCounted:
			j.WaitsFor = append(j.WaitsFor, "the counts are incomplete: a range has not answered yet")
		}
		h.present(j)
		j.Name = api.JobName(j)
		return nil
	})
}

// jobLook is the polling interval for the record of a job that a client waits for.
const jobLook = 25 * time.Millisecond

// oneJob reads the record of a job. If the request asks for it, it waits until the job has ended or is stuck, but answers
// well before the client's deadline.
func (h *Host) oneJob(ctx context.Context, by jobcatalog.Caller, req *locuspb.ListJobsRequest) (*locuspb.Job, error) {
	patience := JobAnswer
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/2)
	}
	began := time.Now()
	for j, _, err := h.find(ctx, by, req.Id, 0); ; j, _, err = h.Records.Job(ctx, j.Id) {
		switch {
		case err != nil:
			return nil, err
		case j == nil || j.Deleted:
			return nil, &api.JobNotFoundError{ID: req.Id}
		case !req.Wait || jobs.Ended(j.State) || jobs.Stuck(j) || time.Since(began)+jobLook > patience:
			return j, nil
		}
		if err := retry.Sleep(ctx, jobLook); err != nil {
			return nil, err
		}
	}
}
