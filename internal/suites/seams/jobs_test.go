//go:build integration

package seams

import (
	"fmt"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// jobExpectations are those of a job that runs on the nodes. It has the cluster's own permissions and needs no client, so
// nothing that happens to its creator affects it.
func jobExpectations(recovered expectation) expectations {
	return expectations{
		restore:       goesOn,
		rename:        endsWith("was replaced"),
		recreate:      endsWith("was replaced"),
		flush:         goesOn,
		recovery:      recovered,
		rebuild:       goesOn,
		fullDisk:      goesOn,
		quota:         goesOn,
		rateLimit:     goesOn,
		revokedGrant:  endsWith("paused.*lacks the permission"),
		expiredToken:  goesOn,
		endedActivity: goesOn,
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      goesOn,
	}
}

func (c *cell) jobStatus() client.JobStatus {
	status, err := c.admin().Job(c.row.name).Status(c.ctx)
	require.NoError(c, err)
	return status
}

// whileJobRuns is eventually for the job with the row's name. If the job stops first, it returns its state and reason.
func (c *cell) whileJobRuns(what string, holds func() bool) (stopped error) {
	c.eventually(what, func() bool {
		if status := c.jobStatus(); status.State != client.JobRunning {
			stopped = fmt.Errorf("%s: %v", status.State, status.Err)
			return true
		}
		return holds()
	})
	return stopped
}
