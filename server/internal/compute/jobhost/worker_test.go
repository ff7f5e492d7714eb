package jobhost

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// The handlers of requests outlive the gRPC server. If one started a run after the node has waited for its runs, that
// run would use a closed store.
func TestAStoppedWorkerStartsNoRun(t *testing.T) {
	w, g := &jobWorker{life: t.Context()}, new(jobLease)
	w.awaitRuns()
	_, err := w.work(t.Context(), g, &locuspb.JobOrder{Job: &locuspb.Job{Work: new(locuspb.JobWork)}})
	require.Equal(t, api.CodeUnavailable, api.CodeOf(err))
	require.Nil(t, g.run, "a later order to stop would wait for it")
}
