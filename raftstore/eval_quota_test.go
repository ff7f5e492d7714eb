package raftstore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
)

// testQuota implements Disks and Options.HasQuota for all keyspaces.
type testQuota struct {
	roomyDisks
	set, over bool
}

func (q *testQuota) Full(*topology.Descriptor, []byte) *api.DiskFullError {
	if q.over {
		return &api.DiskFullError{Keyspace: "shop", Limit: 1}
	}
	return nil
}

// newQuotaBank returns a bank whose stores make no measurements but those out of turn.
func newQuotaBank(t *testing.T, q *testQuota) *bank {
	b := newBank(t, func(o *Options) {
		o.Gate.Raise(version.Sharing)
		o.Disks, o.HasQuota = q, func(ids.KeyspaceID) bool { return q.set }
	})
	b.measure(testRange)
	b.measure(participant)
	for _, n := range b.nodes {
		n.recount.running.Store(true)
	}
	return b
}

func (c *testCluster) shownBytes(id ids.RangeID) uint64 {
	return c.info(id, c.leaseholder(id).id).Bytes
}

func TestA11OverwritesAndDeletesAreExact(t *testing.T) {
	b := newQuotaBank(t, &testQuota{set: true})
	large := strings.Repeat("v", 1000)
	for name, writes := range map[string][]string{
		"overwrites":       {"b=" + large, "b=" + large, "b=1", "b=" + large},
		"deletes":          {"c=" + large, "-c", "-c", "-never"},
		"empty values":     {"d=", "d=", "-d"},
		"with participant": {"e=" + large + " q=" + large, "e=1 q=2", "-e q=" + large},
	} {
		for _, w := range writes {
			b.must(b.at("a", b.transaction("a=1 "+w)).err())
		}
		for _, id := range []ids.RangeID{testRange, participant} {
			shown := b.shownBytes(id)
			require.Equal(t, b.measure(id).Bytes, shown, name)
		}
	}
	for range 50 { // these share entries, or follow entries that are not applied yet
		b.leaseholder(testRange).send(testRange, put("hot", large))
	}
	b.settle()
	shown := b.shownBytes(testRange)
	require.Equal(t, b.measure(testRange).Bytes, shown)
	b.equal(testRange)
}

func TestA11SplitsKeepTheSum(t *testing.T) {
	q := &testQuota{}
	b := newQuotaBank(t, q)
	for i := range 100 {
		b.ok(testRange, put(fmt.Sprint("b", i%10), strings.Repeat("v", 1000))) // counted ten times
	}
	whole := b.measure(testRange).Bytes
	q.set = true
	b.split(testRange, "b2", 200)
	require.InDelta(t, whole, b.shownBytes(testRange)+b.shownBytes(200), 1)
	b.tick(5 * housekeepingTicks)
	require.InDelta(t, 2000, b.shownBytes(testRange), 100)
	require.InDelta(t, 8000, b.shownBytes(200), 100)
}

// A keyspace that only seems to be over its new quota is measured when it refuses a write.
func TestA11RoughCountsAreMeasured(t *testing.T) {
	q := &testQuota{}
	b := newQuotaBank(t, q)
	for range 20 {
		b.ok(testRange, put("b", strings.Repeat("v", 1000)))
	}
	b.tick(3 * housekeepingTicks)
	require.Greater(t, b.shownBytes(testRange), uint64(20_000))
	q.set, q.over = true, true
	require.ErrorAs(t, b.at("b", put("b", "1")).err(), new(*api.DiskFullError))
	b.tick(3 * housekeepingTicks)
	require.InDelta(t, 1000, b.shownBytes(testRange), 100)
}

// The delete of one large record among many small ones is no reason for an ordinary measurement. If it precedes the quota,
// the keyspace would stay refused although it is far below the quota.
func TestA11ADeleteBeforeTheQuotaIsFound(t *testing.T) {
	for _, after := range []string{"nothing", "a restart", "a snapshot"} {
		t.Run(after, func(t *testing.T) {
			q := &testQuota{}
			c := newTestCluster(t, 1, func(o *Options) {
				o.Gate = &version.Gate{}
				o.Gate.Raise(version.Sharing)
				o.Disks, o.HasQuota = q, func(ids.KeyspaceID) bool { return q.set }
			})
			for i := range 200 {
				c.ok(testRange, put(fmt.Sprint(i), "v"))
			}
			c.ok(testRange, put("large", strings.Repeat("v", 100_000)))
			c.measure(testRange)
			c.ok(testRange, write(&locuspb.Mutation{Key: key("large"), Delete: true}))
			switch after {
			case "a restart":
				c.node(1).takeCheckpoint()
				c.node(1).powerCycle()
				c.awaitLeaseholder(testRange)
			case "a snapshot":
				c.addVoter(testRange, c.addNode().id)
				c.tick(2)
				c.beginTransfer(testRange, 2)
				c.tickUntil("the transfer", func() bool { return c.info(testRange, 2).Leaseholder })
			}
			c.tick(3 * housekeepingTicks)
			require.Greater(t, c.shownBytes(testRange), uint64(100_000))
			q.set, q.over = true, true // the writes that are refused go to other ranges
			c.tick(3 * housekeepingTicks)
			require.Less(t, c.shownBytes(testRange), uint64(10_000))
		})
	}
}

// One large record that is overwritten among many small ones hardly changes the number of records.
func TestOverwrittenBytesAreRecounted(t *testing.T) {
	c := newTestCluster(t, 1)
	for i := range 400 {
		c.ok(testRange, put(fmt.Sprint(i), "v"))
	}
	small := c.measure(testRange).Bytes
	for range 10 {
		c.ok(testRange, put("large", strings.Repeat("v", 10_000)))
	}
	c.tick(5 * housekeepingTicks)
	require.InDelta(t, small+10_000, c.shownBytes(testRange), 100)
}

// Above a quota, the writes that lead out have no allowance to use up.
func TestA10RenewalsAreNotBounded(t *testing.T) {
	q := &testQuota{set: true}
	b := newQuotaBank(t, q)
	for range 10 {
		b.must(b.at("a", write(&locuspb.Mutation{Key: key("a"), Value: make([]byte, 100<<10), TtlMs: 1 << 30})).err())
		q.over = true
	}
	require.EqualError(t, b.at("a", b.transaction("a=1 p=1")).err(), q.Full(nil, nil).Error())
	require.Zero(t, b.node(1).Collect().DiskRefusals)
}
