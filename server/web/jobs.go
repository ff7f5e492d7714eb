package web

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/text/recordtext"
)

// endedJobs is how many of the jobs that have ended the page shows.
const endedJobs = 5

type job struct {
	ID       string `json:"id"`
	Owner    string `json:"owner"`
	Keyspace string `json:"keyspace"`
	Work     string `json:"work"`
	State    string `json:"state"`
	Ended    bool   `json:"ended"`
	Visited  uint64 `json:"visited"`
	Total    uint64 `json:"total"` // 0: not known
	Changed  uint64 `json:"changed"`
	Skipped  uint64 `json:"skipped"`
	Trouble  string `json:"trouble"` // why it does not go on
}

// jobLister is implemented by a *client.DB. Other implementations of Cluster may lack it.
type jobLister interface {
	ListJobs(context.Context, client.JobFilter) ([]client.JobStatus, error)
}

// shownJobs returns at least the jobs that the page shows or warns of.
func shownJobs(ctx context.Context, db Cluster) ([]client.JobStatus, error) {
	if l, ok := db.(jobLister); ok {
		return l.ListJobs(ctx, client.JobFilter{Unfinished: true, Failed: true, Recent: endedJobs, Progress: true, Brief: true})
	}
	return db.Jobs(ctx)
}

// jobsOf lists the jobs that have not ended, those in trouble first, and then those that have ended last.
func jobsOf(list []client.JobStatus) []job {
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b client.JobStatus) int { return b.Ended.Compare(a.Ended) })
	var troubled, working, ended []job
	for _, s := range list {
		j := job{
			ID: s.ID, Owner: s.Owner, Keyspace: s.Keyspace, Work: s.Work, State: string(s.State), Ended: !s.Ended.IsZero(),
			Visited: s.Visited, Total: s.Total, Changed: s.Changed, Skipped: s.Skipped, Trouble: troubleOf(&s),
		}
		if s.Kind != client.JobOnKeys && s.Kind != "" {
			j.Work = string(s.Kind) + ": " + s.Work
		}
		switch {
		case j.Ended:
			ended = append(ended, j)
		case j.Trouble != "":
			troubled = append(troubled, j)
		default:
			working = append(working, j)
		}
	}
	return append([]job{}, slices.Concat(troubled, working, ended[:min(len(ended), endedJobs)])...)
}

func troubleOf(s *client.JobStatus) string {
	if s.Err == nil {
		return strings.Join(s.WaitsFor, "; ")
	}
	text := strings.TrimPrefix(s.Err.Error(), "locus: ")
	if s.Key != nil {
		key, likely := recordtext.Tuple(s.Key)
		if !likely {
			key = fmt.Sprintf("%.64q", s.Key)
		}
		text = fmt.Sprintf("at key %.200s: %s", key, text)
	}
	return text
}
