package jobcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
	"github.com/locuskv/locus/internal/keys"
)

// refuseHandlingAgain returns an error if a trigger or a window job handles some of the selected keys.
func refuseHandlingAgain(ctx context.Context, env *cli.Env, db *client.DB, part *cli.SpanFlags) error {
	_, bounds, err := part.Parse(env)
	if err != nil {
		return err
	}
	ids, err := UnfinishedJobs(ctx, db, func(j client.JobStatus) bool {
		return j.Keyspace == env.Keyspace && (j.Kind == client.JobTrigger || j.Kind == client.JobWindow) &&
			bounds.Overlaps(keys.Span{Start: j.Start, End: j.End})
	})
	if len(ids) > 0 {
		return fmt.Errorf("expire rewrites each record, and these triggers or window jobs would treat that as new data: %s; "+
			"use --force if that is acceptable", strings.Join(ids, ", "))
	}
	return err
}

var unfinished = client.JobFilter{Unfinished: true, Brief: true}

// UnfinishedJobs returns the ids of the wanted jobs among those that have not ended.
func UnfinishedJobs(ctx context.Context, db *client.DB, wanted func(client.JobStatus) bool) (ids []string, err error) {
	jobs, err := db.ListJobs(ctx, unfinished)
	for _, j := range jobs {
		if wanted(j) {
			ids = append(ids, j.ID)
		}
	}
	return ids, err
}

// warnOfOverlaps says how a job that has just begun and the other jobs on its keys disturb each other. It is only a help: if the
// jobs can't be listed, it says nothing.
func warnOfOverlaps(ctx context.Context, env *cli.Env, db *client.DB, id string) {
	jobs, _ := db.ListJobs(ctx, unfinished)
	at := slices.IndexFunc(jobs, func(j client.JobStatus) bool { return j.ID == id })
	if at < 0 {
		return
	}
	own := jobs[at]
	for _, other := range jobs {
		if other.ID != id && own.Into != "" && other.Into == own.Into {
			fmt.Fprintf(env.Err, "warning: jobs %s and %s both write to keyspace %s, and overwrite each other's results if the keys are equal\n",
				id, other.ID, own.Into)
		}
		if other.ID == id || other.Keyspace != own.Keyspace ||
			!(keys.Span{Start: own.Start, End: own.End}).Overlaps(keys.Span{Start: other.Start, End: other.End}) {
			continue
		}
		for _, text := range []string{disturbance(other, own), disturbance(own, other)} {
			if text != "" {
				fmt.Fprintln(env.Err, "warning: "+text)
			}
		}
	}
}

// disturbance says what the writes of one job do to another one on the same keys; "" if nothing that would surprise.
func disturbance(writer, other client.JobStatus) string {
	switch {
	case writer.Kind != client.JobOnKeys || writer.Work == "delete":
	case spares(other):
		return fmt.Sprintf("job %s (%s) skips the records that job %s writes from now on; when both have finished, start a new job for them",
			other.ID, other.Work, writer.ID)
	case writer.Work == "expire" && (other.Kind == client.JobTrigger || other.Kind == client.JobWindow):
		return fmt.Sprintf("job %s (expire) rewrites records, and job %s treats them as new data", writer.ID, other.ID)
	}
	return ""
}

// spares reports whether a job leaves the records alone that were written after it began.
func spares(j client.JobStatus) bool {
	return j.Kind == client.JobOnKeys && (j.Work == "delete" || j.Work == "expire")
}

// spared returns how many records a job has spared; 0 also if these can't be told from those that its condition has left out.
func spared(j client.JobStatus) uint64 {
	if !spares(j) || j.Where != "" {
		return 0
	}
	return j.Visited - min(j.Visited, j.Changed+j.Skipped)
}

// JobsWait is how long a command waits for the list of jobs, if it needs that only for a warning.
const JobsWait = 2 * time.Second
