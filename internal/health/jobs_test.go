package health

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestJobs(t *testing.T) {
	harmless := []client.JobStatus{
		{ID: "runs", Kind: client.JobTrigger, State: client.JobRunning},
		{ID: "later", Kind: client.JobOnKeys, State: client.JobPaused},
		{ID: "dropped", Kind: client.JobTrigger, State: client.JobFailed, Err: &client.KeyspaceNotFoundError{Name: "q"}},
	}
	require.Empty(t, Jobs(harmless, []client.KeyspaceInfo{{Name: "default"}}))
	jobs := append(harmless, client.JobStatus{ID: "stuck", Kind: client.JobOnKeys, State: client.JobPaused, Err: errors.New("no")})
	for _, id := range "abcdefg" {
		jobs = append(jobs, client.JobStatus{ID: string(id), Kind: client.JobSink, State: client.JobPaused})
	}
	require.Equal(t, []Warning{{"jobs", []string{
		`paused by an error: stuck; "locus job show ID" says why`,
		"paused: a, b, c, d, e, and 2 more; changes that are not read within an hour are lost",
	}}}, Jobs(jobs, nil))
}

func TestJobsThatAreBehind(t *testing.T) {
	sink := client.JobStatus{ID: "crm", Kind: client.JobSink, State: client.JobRunning, Lag: longLag}
	require.Empty(t, Jobs([]client.JobStatus{sink}, nil))
	sink.Lag++
	require.Contains(t, Jobs([]client.JobStatus{sink}, nil)[0].Lines[0], "behind: crm")
}
