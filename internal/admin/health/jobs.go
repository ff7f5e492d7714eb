package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/client"
)

// namedJobs bounds the ids in a line.
const namedJobs = 5

// longLag is the lag from which a consumer of changes is reported, as by the alerts.
const longLag = 10 * time.Minute

// Jobs warns of jobs that will not go on until somebody acts. keyspaces tells replaced keyspaces from dropped ones.
func Jobs(s client.Status, jobs []client.JobStatus, keyspaces []client.KeyspaceInfo) []Warning {
	var keeping, stuck, unread, behind, failed, orphaned []string
	for _, j := range jobs {
		if len(s.NearlyFull) > 0 && keepsHistory(j) {
			keeping = append(keeping, j.ID)
		}
		switch {
		case j.State == client.JobFailed && errors.As(j.Err, new(*client.KeyspaceNotFoundError)):
			if slices.ContainsFunc(keyspaces, func(k client.KeyspaceInfo) bool { return k.Name == j.Keyspace }) {
				orphaned = append(orphaned, j.ID)
			}
		case j.State == client.JobFailed:
			failed = append(failed, j.ID)
		case j.State == client.JobRunning && j.Lag > longLag:
			behind = append(behind, j.ID)
		case j.State != client.JobPaused, j.AwaitsResume: // RestoredJobs reports the latter
		case j.Err != nil:
			stuck = append(stuck, j.ID)
		case j.Kind != client.JobOnKeys && j.Kind != client.JobSchedule && j.Kind != client.JobQuery:
			unread = append(unread, j.ID)
		}
	}
	var lines []string
	add := func(ids []string, text string) {
		if len(ids) > 0 {
			lines = append(lines, fmt.Sprintf(text, someOf(ids)))
		}
	}
	add(keeping, `while these are held up, deleting frees no space in any keyspace: %s; "locus job show ID" says why; `+
		`let them catch up, add disk space, or end them with "locus job cancel ID"`)
	add(stuck, `paused by an error: %s; "locus job show ID" says why`)
	add(unread, "paused: %s; the nodes keep their unread changes")
	add(behind, `more than 10 minutes behind: %s; "locus job show ID" says what it waits for`)
	add(orphaned, "failed because their keyspace was replaced: %s; restart the process of a sink, and create other jobs again")
	add(failed, `failed within the last 7 days: %s; "locus job show ID" says why`)
	return warning("jobs", lines)
}

// RestoredJobs names the jobs that a restore has left paused. A cluster that has any is not healthy.
func RestoredJobs(jobs []client.JobStatus) string {
	var ids []string
	for _, j := range jobs {
		if j.AwaitsResume {
			ids = append(ids, j.ID)
		}
	}
	if len(ids) == 0 {
		return ""
	}
	return fmt.Sprintf(`restored jobs wait for "locus job resume" or "locus job cancel" (%s)`, someOf(ids))
}

// someOf lists the first few ids.
func someOf(ids []string) string {
	if len(ids) > namedJobs {
		ids = append(ids[:namedJobs], fmt.Sprintf("and %d more", len(ids)-namedJobs))
	}
	return strings.Join(ids, ", ")
}

// keepsHistory reports whether a job is held up, and meanwhile keeps stores from dropping deleted and overwritten data.
func keepsHistory(j client.JobStatus) bool {
	heldUp := j.State == client.JobPaused || j.State == client.JobRunning && (len(j.WaitsFor) > 0 || j.Lag > time.Minute)
	return heldUp && (j.Lag > 0 || j.Kind == client.JobQuery) // a query holds the timestamp at which it reads
}
