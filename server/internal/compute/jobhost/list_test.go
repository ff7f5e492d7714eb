package jobhost

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
)

// The backup of a released client reads the list without pages.
func TestAWholeListPrefersUnfinishedAndRecentJobs(t *testing.T) {
	var entries []*jobcatalog.Entry
	for i := range 20 {
		j := &locuspb.Job{Work: &locuspb.JobWork{}, State: locuspb.JobState_JOB_STATE_RUNNING}
		if i%2 == 1 {
			j.State, j.EndedMs = locuspb.JobState_JOB_STATE_SUCCEEDED, int64(100-i)
		}
		entries = append(entries, &jobcatalog.Entry{ID: fmt.Sprint(i), Job: j, Size: 1<<20 - presentedBytes})
	}
	p, err := pageOf(entries, &locuspb.ListJobsRequest{}, func(*jobcatalog.Entry) bool { return true })
	require.NoError(t, err)
	var ids []string
	for _, e := range p.entries {
		ids = append(ids, e.ID)
	}
	require.ElementsMatch(t, []string{"0", "2", "4", "6", "8", "10", "12", "14", "16", "18", "1", "3", "5", "7", "9"}, ids)
}
