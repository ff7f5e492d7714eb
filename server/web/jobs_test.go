package web

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func someJobs() []client.JobStatus {
	var list []client.JobStatus
	for i := range endedJobs + 2 {
		list = append(list, client.JobStatus{
			ID: fmt.Sprint("night-", i), Keyspace: "sessions", Work: "delete", State: client.JobSucceeded, Visited: 52_000, Changed: 48_113,
			Ended: time.Unix(int64(1000+i), 0),
		})
	}
	return append(list,
		client.JobStatus{ID: "orders-v2", Keyspace: "orders", Work: "migrate", State: client.JobRunning, Visited: 700_000, Changed: 650_120, Total: 1_200_000},
		client.JobStatus{
			ID: "stuck", Keyspace: "orders", Work: "reprice", State: client.JobPaused, Visited: 1017, Skipped: 10, Total: 1_200_000,
			Key: []byte("eu/17"), Err: errors.New("<img src=x>" + strings.Repeat("long", 60)),
		})
}

func TestJobsOfThePage(t *testing.T) {
	var ids []string
	for _, j := range jobsOf(someJobs()) {
		ids = append(ids, j.ID)
	}
	require.Equal(t, []string{"stuck", "orders-v2", "night-6", "night-5", "night-4", "night-3", "night-2"}, ids)
	require.NotNil(t, jobsOf(nil), "the script needs a list")
}
