package jobhost

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/server/jobs"
)

// slowNode is a cluster in which store 1 leads all ranges, and store 2 reads its order only when the test says so.
type slowNode struct {
	jobs.Cluster
	proceed chan struct{}
	saw     chan uint64
}

func (slowNode) Nodes() []ids.StoreID { return []ids.StoreID{1, 2} }

func (c slowNode) Order(_ context.Context, to ids.StoreID, o *locuspb.JobOrder) (*locuspb.JobReport, error) {
	if to == 1 {
		return &locuspb.JobReport{Parts: []*locuspb.JobPart{{Span: o.Span, Visited: 7}}}, nil
	}
	<-c.proceed
	c.saw <- o.Job.Visited
	return &locuspb.JobReport{}, nil
}

// A count ends as soon as the answers cover the job's span, and its caller then writes the counts into the job's record.
// If the orders to the other nodes shared that record, they would be encoded while it changes.
func TestCountDoesNotShareTheRecordWithSlowOrders(t *testing.T) {
	cluster := slowNode{proceed: make(chan struct{}), saw: make(chan uint64)}
	job := &locuspb.Job{Work: &locuspb.JobWork{Span: &locuspb.Span{Start: []byte("a"), End: []byte("b")}}}
	sum, _, err := countJob(t.Context(), cluster, job, 1)
	require.NoError(t, err)
	sum.SetCounts(job)
	require.EqualValues(t, 7, job.Visited)
	close(cluster.proceed)
	require.Zero(t, <-cluster.saw)
}
