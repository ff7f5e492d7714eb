package health

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestJobs(t *testing.T) {
	harmless := []client.JobStatus{
		{ID: "runs", Kind: client.JobTrigger, State: client.JobRunning},
		{ID: "later", Kind: client.JobOnKeys, State: client.JobPaused},
		{ID: "dropped", Kind: client.JobTrigger, State: client.JobFailed, Err: &client.KeyspaceNotFoundError{Name: "q"}},
	}
	require.Empty(t, Jobs(client.Status{}, harmless, []client.KeyspaceInfo{{Name: "default"}}))
	jobs := append(harmless, client.JobStatus{ID: "stuck", Kind: client.JobOnKeys, State: client.JobPaused, Err: errors.New("no")})
	for _, id := range "abcdefg" {
		jobs = append(jobs, client.JobStatus{ID: string(id), Kind: client.JobSink, State: client.JobPaused})
	}
	require.Equal(t, []Warning{{"jobs", []string{
		`paused by an error: stuck; "locus job show ID" says why`,
		"paused: a, b, c, d, e, and 2 more; the nodes keep their unread changes",
	}}}, Jobs(client.Status{}, jobs, nil))
}

func TestJobsThatAreBehind(t *testing.T) {
	sink := client.JobStatus{ID: "crm", Kind: client.JobSink, State: client.JobRunning, Lag: longLag}
	require.Empty(t, Jobs(client.Status{}, []client.JobStatus{sink}, nil))
	sink.Lag++
	require.Contains(t, Jobs(client.Status{}, []client.JobStatus{sink}, nil)[0].Lines[0], "behind: crm")
}

func TestJobsThatKeepADiskFull(t *testing.T) {
	waits := []string{"the disk is nearly full"}
	jobs := []client.JobStatus{
		{ID: "keeps-up", Kind: client.JobTrigger, State: client.JobRunning, Lag: time.Second},
		{ID: "expire", Kind: client.JobOnKeys, State: client.JobRunning, WaitsFor: waits},
		{ID: "ended", Kind: client.JobQuery, State: client.JobSucceeded, WaitsFor: waits},
		{ID: "trigger", Kind: client.JobTrigger, State: client.JobRunning, Lag: time.Second, WaitsFor: waits},
		{ID: "sink", Kind: client.JobSink, State: client.JobRunning, Lag: 2 * time.Minute},
		{ID: "query", Kind: client.JobQuery, State: client.JobRunning, WaitsFor: waits},
		{ID: "paused", Kind: client.JobQuery, State: client.JobPaused},
	}
	require.Empty(t, Jobs(client.Status{}, jobs, nil))
	require.Contains(t, Jobs(client.Status{NearlyFull: []client.StoreID{1}}, jobs, nil)[0].Lines[0], ": trigger, sink, query, paused; ")
}
