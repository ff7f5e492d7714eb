package client

import (
	"context"
	"slices"
	"strings"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/lists"
)

// jobsPerPage bounds a page of jobs. Nodes also bound its bytes.
const jobsPerPage = 1000

// JobFilter says which jobs DB.ListJobs returns. The zero value selects all that the user may see.
type JobFilter struct {
	Owner string // only the jobs of this owner; empty: all
	// Unfinished leaves out the jobs that have ended, except those that Failed and Recent add.
	Unfinished bool
	Failed     bool   // also the jobs that have failed
	Recent     uint32 // also so many of the jobs that have ended last; a node of an earlier release returns all
	// Progress adds the counts and lags of unfinished jobs other than sinks, for which all their ranges are asked.
	Progress bool
	// Brief lets nodes leave out arguments of more than 1 KiB.
	Brief bool
}

// Jobs lists the jobs that have not ended, and those that have ended within 7 days, by id.
func (db *DB) Jobs(ctx context.Context) ([]JobStatus, error) {
	return db.ListJobs(ctx, JobFilter{Progress: true})
}

// JobStates is like Jobs, but cheaper: it omits the counts and lags of unfinished jobs other than sinks.
func (db *DB) JobStates(ctx context.Context) ([]JobStatus, error) {
	return db.ListJobs(ctx, JobFilter{})
}

// ListJobs lists the jobs that a filter selects, by id. A job that begins or ends during the call may be missing.
func (db *DB) ListJobs(ctx context.Context, f JobFilter) ([]JobStatus, error) {
	list, err := db.listJobs(ctx, f)
	if err != nil {
		return nil, err
	}
	return lists.Map(list, jobStatus), nil
}

func (db *DB) listJobs(ctx context.Context, f JobFilter) (list []*locuspb.Job, _ error) {
	for after := ""; ; {
		resp, err := callNew(ctx, db, "jobs", rpc(service.ListJobs, &locuspb.ListJobsRequest{
			Limit: jobsPerPage, After: after,
			Owner: f.Owner, Unfinished: f.Unfinished, Failed: f.Failed, Recent: f.Recent, Progress: f.Progress, Brief: f.Brief,
		}))
		if err != nil {
			return nil, public(err, nil)
		}
		if !resp.Paged { // a node of an earlier release has sent all jobs
			return slices.DeleteFunc(resp.Jobs, f.leavesOut), nil
		}
		if list, after = append(list, resp.Jobs...), resp.Next; after == "" {
			slices.SortFunc(list, func(a, b *locuspb.Job) int { return strings.Compare(a.Id, b.Id) })
			return list, nil
		}
	}
}

func (f JobFilter) leavesOut(j *locuspb.Job) bool {
	state := jobStates[j.State]
	wanted := !f.Unfinished || f.Recent > 0 || state == JobRunning || state == JobPaused || state == JobFailed && f.Failed
	return !wanted || f.Owner != "" && j.Owner != f.Owner
}
