package jobcatalog

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/placement"
)

var (
	layout = keys.Layout{ID: 1}
	now    = time.Unix(1_800_000_000, 0)
)

func put(t *testing.T, c *Catalog, j *locuspb.Job) {
	value, err := proto.Marshal(j)
	require.NoError(t, err)
	e, err := newEntry(j.Id, nil, value)
	require.NoError(t, err)
	c.set(j.Id, e)
}

func finished(id, owner string, age time.Duration, argument int) *locuspb.Job {
	return &locuspb.Job{
		Id: id, Owner: owner, State: locuspb.JobState_JOB_STATE_SUCCEEDED, Forgotten: true, EndedMs: now.Add(-age).UnixMilli(),
		Work: &locuspb.JobWork{Argument: make([]byte, argument)},
	}
}

func idsOf(entries []*Entry) (ids []string) {
	for _, e := range entries {
		ids = append(ids, e.ID)
	}
	return ids
}

func TestHistoryShrinksAtTheExpenseOfItsLargestOwner(t *testing.T) {
	for argument, fit := range map[int]int{0: historyJobs, 1 << 18: 255} {
		c := New(nil)
		put(t, c, finished("quiet", "ann", 24*time.Hour, argument))
		for i := 1; i < fit; i++ {
			put(t, c, finished(fmt.Sprint(i), "bob", 5*time.Hour-time.Duration(i)*time.Second, argument))
		}
		require.Empty(t, c.Outdated(now, 10))
		for _, id := range []string{"a", "b", "c"} {
			put(t, c, finished(id, "bob", time.Hour, argument))
		}
		require.Equal(t, []string{"1", "2", "3"}, idsOf(c.Outdated(now, 10)))
		require.Equal(t, []string{"1", "2"}, idsOf(c.Outdated(now, 2)))
	}
}

func TestOnlyForgottenJobsAreOutdated(t *testing.T) {
	c := New(nil)
	deleted, counting := finished("deleted", "ann", 0, 0), finished("counting", "ann", 2*historyTime, 0)
	deleted.Deleted, counting.Forgotten = true, false
	for _, j := range []*locuspb.Job{deleted, counting, finished("kept", "ann", 0, 0)} {
		put(t, c, j)
	}
	require.Empty(t, c.Outdated(now, 10))
	require.Equal(t, []string{"deleted"}, idsOf(c.Outdated(now.Add(grace), 10)))
	require.ElementsMatch(t, []string{"deleted", "kept"}, idsOf(c.Outdated(now.Add(historyTime), 10)))
}

// A new sink learns from the record of its predecessor that its receiver has missed changes.
func TestAnErasureSparesContinuousJobs(t *testing.T) {
	c, sink := New(nil), finished("sink", "ann", time.Hour, 0)
	sink.Work.Options = &locuspb.JobOptions{Sink: &locuspb.Sink{}}
	put(t, c, sink)
	put(t, c, finished("bulk", "ann", 0, 0))
	_, none := c.EndedBy(now.Add(-time.Second), now)
	require.True(t, none)
	removable, none := c.EndedBy(now, now)
	require.False(t, none)
	require.Empty(t, removable, "a program may still wait for the job")
	sink.Deleted = true
	put(t, c, sink)
	removable, _ = c.EndedBy(now, now.Add(grace))
	require.ElementsMatch(t, []string{"bulk", "sink"}, idsOf(removable))
}

func TestOrdinaryRequestsDoNotVisitFinishedJobs(t *testing.T) {
	allocations := func(size int) float64 {
		c, work := New(nil), &locuspb.JobWork{}
		for i := range size {
			put(t, c, finished(fmt.Sprint(i), "ann", time.Hour, 0))
		}
		put(t, c, &locuspb.Job{Id: "running", State: locuspb.JobState_JOB_STATE_RUNNING, Work: work})
		require.Empty(t, c.Outdated(now, 10))
		return testing.AllocsPerRun(5, func() {
			if len(c.Select(&locuspb.ListJobsRequest{Unfinished: true, Failed: true}, nil)) != 1 || c.Admits(share.Claimant{}, work) != nil || c.Outdated(now, 10) != nil {
				t.Fail()
			}
		})
	}
	require.Equal(t, allocations(30), allocations(300))
}

func TestOneOwnerHasAThousandJobsAndLeavesRoom(t *testing.T) {
	c := New(nil)
	work := &locuspb.JobWork{}
	ann := share.Claimant{Owner: "ann"}
	n := 0
	for ; c.Admits(ann, work) == nil; n++ {
		put(t, c, &locuspb.Job{Id: fmt.Sprint(n), Owner: "ann", State: locuspb.JobState_JOB_STATE_RUNNING, Work: work})
	}
	require.Equal(t, 1056, n)
	require.NoError(t, c.Admits(share.Claimant{Owner: "bob"}, work))
	usage := c.Usage(func(ids.KeyspaceID) string { return "" })[0]
	require.Equal(t, share.Usage{Name: "unfinished jobs", Used: 1056, Max: 1407, Top: "ann", TopUsed: 1056, TopMax: 1056}, usage)
	put(t, c, finished("0", "ann", 0, 0))
	require.NoError(t, c.Admits(ann, work))
	require.EqualValues(t, 1055, c.Usage(nil)[0].Used)
}

// slowRanges are those of an earlier release. Each scan returns the next value of the channel.
type slowRanges chan []placement.Record

func (slowRanges) Do(context.Context, []byte, *locuspb.Request) (*locuspb.Response, error) {
	return nil, api.ErrPermission
}

func (r slowRanges) Scan(context.Context, keys.Span) ([]placement.Record, error) { return <-r, nil }

func TestJ6CallersShareOnlyARefreshThatBeginsAfterThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ranges, done := make(slowRanges), make(chan error)
		c := New(ranges)
		for range 3 {
			go func() { done <- c.Refresh(t.Context(), layout, []keys.Span{layout.All()}) }()
			synctest.Wait()
		}
		ranges <- nil
		require.NoError(t, <-done)
		value, err := proto.Marshal(finished("new", "ann", 0, 0))
		require.NoError(t, err)
		ranges <- []placement.Record{{Key: layout.Encode([]byte("new" + Head)), Value: value}}
		require.NoError(t, <-done)
		require.NoError(t, <-done)
		require.Len(t, c.Named("new"), 1)
	})
}

func TestUnfinishedJobsAreLimitedInBytes(t *testing.T) {
	c := New(nil)
	work := &locuspb.JobWork{Argument: make([]byte, 250_000)}
	ann := share.Claimant{Owner: "ann"}
	n := 0
	for ; n < 100 && c.Admits(ann, work) == nil; n++ {
		put(t, c, &locuspb.Job{Id: fmt.Sprint(n), Owner: "ann", State: locuspb.JobState_JOB_STATE_RUNNING, Work: work})
	}
	require.ErrorContains(t, c.Admits(ann, work), "bytes of unfinished jobs of ann")
	require.Equal(t, 29, n)
	require.NoError(t, c.Admits(share.Claimant{Owner: "bob"}, work))
	put(t, c, finished("0", "ann", 0, 0))
	require.NoError(t, c.Admits(ann, work))

	for restore := (share.Claimant{Owner: "ann", Class: share.System}); n < 70; n++ {
		require.NoError(t, c.Admits(restore, work), "the backup of an earlier release can have 16 MiB")
		put(t, c, &locuspb.Job{Id: fmt.Sprint(n), Owner: "ann", State: locuspb.JobState_JOB_STATE_PAUSED, Work: work})
	}
}
