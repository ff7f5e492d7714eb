package jobs

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// quietCluster has nodes without work for any job. It counts what a host asks of it.
type quietCluster struct {
	Cluster
	sync.Mutex
	nodes   []ids.StoreID
	down    ids.StoreID
	old     ids.StoreID // this node is of a release that does not rest
	records map[string][]byte
	orders  map[ids.StoreID]int
	writes  int
}

func (c *quietCluster) Now() hlc.Timestamp { return hlc.FromTime(time.Now()) }

func (c *quietCluster) Nodes() []ids.StoreID {
	c.Lock()
	defer c.Unlock()
	return slices.Clone(c.nodes)
}

func (c *quietCluster) Order(ctx context.Context, to ids.StoreID, o *locuspb.JobOrder) (*locuspb.JobReport, error) {
	c.Lock()
	c.orders[to]++
	down, rests := to == c.down, to != c.old && o.RestMs > 0
	c.Unlock()
	switch {
	case down:
		return nil, &api.RetryError{Reason: "connection refused"}
	case o.Kind == locuspb.JobOrder_UNKNOWN:
		return nil, &api.InvalidArgumentError{}
	case rests:
		return &locuspb.JobReport{Resting: true}, retry.Sleep(ctx, time.Duration(o.RestMs)*time.Millisecond)
	}
	return &locuspb.JobReport{}, retry.Sleep(ctx, 8*time.Second)
}

func (c *quietCluster) Replace(_ context.Context, id string, _, next []byte) error {
	c.Lock()
	defer c.Unlock()
	c.records[id] = next
	c.writes++
	return nil
}

// during changes the cluster, and returns the orders and the writes of the time that follows.
func (c *quietCluster) during(d time.Duration, change func()) (orders map[ids.StoreID]int, writes int) {
	c.Lock()
	c.orders, c.writes = make(map[ids.StoreID]int), 0
	c.Unlock()
	change()
	time.Sleep(d)
	c.Lock()
	defer c.Unlock()
	orders, c.orders = c.orders, make(map[ids.StoreID]int)
	return orders, c.writes
}

func (c *quietCluster) locked(f func()) func() {
	return func() {
		c.Lock()
		defer c.Unlock()
		f()
	}
}

// host starts the coordinators of schedules, and lets their first job leases expire.
func (c *quietCluster) host(t *testing.T, schedules int) *Host {
	c.nodes, c.records = []ids.StoreID{1, 2, 3}, make(map[string][]byte)
	h := NewHost(c, offset, slog.New(slog.DiscardHandler))
	t.Cleanup(h.Wait)
	records := make(map[string][]byte)
	for i := range schedules {
		work := &locuspb.JobWork{Span: api.SpanToProto(keys.KeyspaceSpan(1)), Options: &locuspb.JobOptions{Schedule: &locuspb.Schedule{}}}
		raw, err := Encode(&locuspb.Job{Revision: 1, State: running, Wanted: running, Work: work})
		require.NoError(t, err)
		records[fmt.Sprint(i)] = raw
	}
	c.during(time.Minute, func() { require.EqualValues(t, schedules, h.Update(t.Context(), records).Unfinished) })
	return h
}

// Rule J4: an idle job costs no write, and one order to each node in two minutes. A node that does not say that it rests
// gets its job leases.
func TestJ4AnIdleJobIsNotRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &quietCluster{}
		c.host(t, 1)
		orders, writes := c.during(10*time.Minute, func() {})
		require.Zero(t, writes)
		require.Equal(t, map[ids.StoreID]int{1: 5, 2: 5, 3: 5}, orders)

		c.during(3*time.Minute, c.locked(func() { c.old = 2 }))
		for range 60 {
			c.during(time.Second, c.locked(func() {
				job := new(locuspb.Job)
				require.NoError(t, proto.Unmarshal(c.records["0"], job))
				require.Greater(t, hlc.Timestamp(job.Deadline), c.Now().Add(5*time.Second))
			}))
		}
	})
}

// The coordinators share the probes of a node that is down, and each sends it an order as soon as it is back or has joined.
func TestANodeThatIsDownCostsTheSameForAnyNumberOfJobs(t *testing.T) {
	for _, jobs := range []int{30, 300} {
		synctest.Test(t, func(t *testing.T) {
			c := &quietCluster{down: 3}
			h := c.host(t, jobs)
			orders, _ := c.during(time.Minute, func() {})
			require.InDelta(t, int(time.Minute/retryPause), orders[3], 1)
			orders, _ = c.during(2*retryPause, c.locked(func() { c.down = 0 }))
			require.Equal(t, jobs+1, orders[3])
			orders, _ = c.during(time.Millisecond, func() {
				c.locked(func() { c.nodes = append(c.nodes, 4) })()
				h.CheckNodes()
			})
			require.Equal(t, jobs, orders[4])
		})
	}
}

// A coordinator whose node has lost the record's range may still claim the job. The host that has the record hears of no
// further change, and must take the job back by itself.
func TestAHostTakesItsJobBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &quietCluster{}
		h, job := c.host(t, 1), new(locuspb.Job)
		read := c.locked(func() { require.NoError(t, proto.Unmarshal(c.records["0"], job)) })
		read()
		job.Run, job.Revision = 7, job.Revision+1
		raw, err := Encode(job)
		require.NoError(t, err)
		orders, _ := c.during(2*reclaimPause, func() { h.Set(t.Context(), "0", raw) })
		read()
		require.EqualValues(t, 8, job.Run)
		require.Len(t, orders, 3)
		require.EqualValues(t, 1, h.Counts().Unfinished)
		h.Set(t.Context(), "0", nil)
		require.Zero(t, h.Counts())
	})
}
