//go:build integration

package server

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/internal/compute/jobcatalog"
	"github.com/locuskv/locus/server/jobs"
)

// countedCatalog is a catalog of its own for a node's jobs, which counts the records that it reads.
type countedCatalog struct {
	*jobcatalog.Catalog
	n        *node
	records  atomic.Int64
	released bool // changes are refused, as by a node of an earlier release
}

func newCountedCatalog(t *testing.T) *countedCatalog {
	c := &countedCatalog{n: startNode(t, testOptions(t, t.TempDir()))}
	c.Catalog = jobcatalog.New(c)
	require.NoError(t, c.n.jobs.EnsureJobKeyspace(t.Context()))
	return c
}

func (c *countedCatalog) Do(ctx context.Context, key []byte, req *locuspb.Request) (*locuspb.Response, error) {
	if c.released {
		return nil, api.ErrPermission
	}
	resp, err := c.n.jobs.KV.Do(ctx, key, req)
	c.records.Add(int64(len(resp.GetChanges().GetChanges())))
	return resp, err
}

func (c *countedCatalog) Scan(ctx context.Context, span keys.Span) ([]placement.Record, error) {
	records, err := c.n.jobs.KV.Scan(ctx, span)
	c.records.Add(int64(len(records)))
	return records, err
}

// refresh returns the number of records that it has read, and that of the listed jobs.
func (c *countedCatalog) refresh(t *testing.T) [2]int {
	l, err := c.n.jobs.Records.Layout()
	require.NoError(t, err)
	parts := []keys.Span{l.All()} // as if the keyspace had just split
	if c.released {
		parts = nil
		for _, p := range c.n.cmap.Tile(l.All()) {
			parts = append(parts, p.Span)
		}
	}
	require.NoError(t, c.Refresh(t.Context(), l, parts))
	return [2]int{int(c.records.Swap(0)), len(c.Select(&locuspb.ListJobsRequest{}, nil))}
}

// finish writes the record of a job that has ended, and returns its value.
func (c *countedCatalog) finish(t *testing.T, id string, ended time.Time) []byte {
	const succeeded = locuspb.JobState_JOB_STATE_SUCCEEDED
	raw, err := jobs.Encode(&locuspb.Job{Id: id, Work: addWork("n/"), Wanted: succeeded, State: succeeded, Forgotten: true, EndedMs: ended.UnixMilli()})
	require.NoError(t, err)
	require.NoError(t, c.n.jobs.Records.Replace(t.Context(), id, nil, raw))
	return raw
}

func TestJ6ACatalogReadsOnlyWhatHasChanged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, written := newCountedCatalog(t), 0
		for _, size := range []int{30, 300} {
			for ; written < size; written++ {
				c.finish(t, fmt.Sprint("old", written), time.Now())
			}
			require.Equal(t, size, c.refresh(t)[1])
			require.Equal(t, [2]int{0, size}, c.refresh(t))
			raw := c.finish(t, "new", time.Now())
			require.Equal(t, [2]int{1, size + 1}, c.refresh(t))
			require.NoError(t, c.n.jobs.Records.Replace(t.Context(), "new", raw, nil))
			require.Equal(t, [2]int{3, size}, c.refresh(t), "the deletes of the record, of a state and of a guard")
		}

		time.Sleep(2 * c.n.store.Retention())
		raw := c.finish(t, "new", time.Now())
		require.Equal(t, [2]int{1, 301}, c.refresh(t), "the range was idle for longer than its history lasts")

		c.released = true
		require.NoError(t, c.n.jobs.Records.Replace(t.Context(), "new", raw, nil))
		require.Equal(t, [2]int{300, 300}, c.refresh(t))
		c.released = false
		c.finish(t, "new", time.Now())
		require.Equal(t, [2]int{301, 301}, c.refresh(t))
		require.Equal(t, [2]int{0, 301}, c.refresh(t))
	})
}

func TestOutdatedJobsAreRemovedInBatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCountedCatalog(t)
		for i := range 300 {
			c.finish(t, fmt.Sprint("old", i), time.Now().Add(-8*24*time.Hour))
		}
		c.finish(t, "kept", time.Now().Add(-6*24*time.Hour))
		for _, left := range []int{301 - 256, 1} {
			require.Eventually(t, func() bool { return c.refresh(t)[1] == left }, 2*time.Minute, 400*time.Millisecond)
		}
	})
}

// Rule U18: a user gets one job with a name, although the id that it would have changes during its creation.
// Of two users who create the same job at once, one is refused.
func TestU18ConcurrentCreationsOfOneName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h, ctx := newCountedCatalog(t).n.jobs, t.Context()
		var meanwhile func()
		fresh := h.Fresh // a creation calls it between choosing an id and writing the record
		h.Fresh = func(ctx context.Context, span keys.Span, token hlc.Timestamp) (hlc.Timestamp, error) {
			if f := meanwhile; f != nil {
				meanwhile = nil
				f()
			}
			return fresh(ctx, span, token)
		}
		create := func(user, name, prefix string) error {
			work := &locuspb.JobWork{Span: addWork(prefix).Span}
			api.SetJobOptions(work, &locuspb.JobOptions{Sink: &locuspb.Sink{}})
			_, err := h.CreateJob(ctx, jobcatalog.Caller{Claimant: share.Claimant{Owner: user}}, &locuspb.CreateJobRequest{Id: name, Work: work})
			return err
		}
		remove := func(id string) error {
			time.Sleep(time.Second) // the coordinator claims the job
			raw, err := h.Records.Load(ctx, id)
			return errors.Join(err, h.Records.Replace(ctx, id, raw, nil))
		}
		require.NoError(t, create("bob", "freed", "b/"))
		for name, others := range map[string]func() error{
			"free":  func() error { return create("ann", "free", "a/") },
			"freed": func() error { return errors.Join(remove("freed"), create("ann", "freed", "a/")) },
			"taken": func() error {
				return errors.Join(create("bob", "taken", "b/"), create("ann", "taken", "a/"), remove("taken"))
			},
		} {
			meanwhile = func() { require.NoError(t, others()) }
			assert.ErrorAs(t, create("ann", name, "other/"), new(*api.JobExistsError), name)
		}

		createSame := func(user string) error { // equal sinks are allowed
			by, req := jobcatalog.Caller{Claimant: share.Claimant{Owner: user}}, &locuspb.CreateJobRequest{Id: "free", Work: addWork("same/")}
			_, err := h.CreateJob(ctx, by, req)
			return err
		}
		meanwhile = func() { require.NoError(t, createSame("bob")) }
		require.ErrorContains(t, createSame("carl"), `another user's job "free/bob"`)
		_, err := h.FindJob(ctx, jobcatalog.Caller{}, "free/carl", 0)
		require.ErrorAs(t, err, new(*api.JobNotFoundError))
	})
}
