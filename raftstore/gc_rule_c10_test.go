package raftstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

func putFor(k, v string, ttl time.Duration) *locuspb.Request {
	return write(&locuspb.Mutation{Key: key(k), Value: []byte(v), TtlMs: ttl.Milliseconds()})
}

// putManyFor writes n records of 1 kB with one command.
func (c *testCluster) putManyFor(prefix string, n int, ttl time.Duration) {
	w := &locuspb.WriteRequest{}
	for i := range n {
		w.Mutations = append(w.Mutations, &locuspb.Mutation{Key: key(fmt.Sprint(prefix, i)), Value: make([]byte, 1000), TtlMs: ttl.Milliseconds()})
	}
	c.ok(testRange, &locuspb.Request{Op: &locuspb.Request_Write{Write: w}})
}

// beginSweeps raises the cluster's version, and waits for the first scans.
func (c *testCluster) beginSweeps() {
	for _, n := range c.nodes {
		n.RaiseClusterVersion(version.Expiry)
	}
	c.tick(20)
}

// storedKeys returns the user keys that the engine has, expired or not.
func (n *testNode) storedKeys() (found []string) {
	all, _, err := keysIn(n.eng, storefmt.DataSpan(keys.KeyspaceSpan(1)), n.eng.MaxSeq(), 1<<20)
	n.c.must(err)
	for _, k := range all {
		found = append(found, string(k[1+len(key("")):]))
	}
	return found
}

func (c *testCluster) wantStored(want string) {
	c.t.Helper()
	for _, n := range c.nodes {
		require.Equal(c.t, want, strings.Join(n.storedKeys(), " "), "store %s", n.id)
	}
}

// expiryScans returns the number of scans since the last call.
func (c *testCluster) expiryScans() (scans int) {
	for _, n := range c.nodes {
		scans += int(n.dueQueues.sweeper.scans.Swap(0))
	}
	return scans
}

// Records from before the upgrade stay until it is finished. Then they are deleted, although the range has quiesced and
// the disks are full.
func TestC10ExpiredRecordsAreDeleted(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.DiskNearlyFull = func() bool { return true } })
	c.putManyFor("old", 1500, time.Second)
	c.ok(testRange, putFor("later", "v", 20*time.Second))
	written := c.ok(testRange, put("stays", "v")).ts()
	c.tick(80)
	n := c.node(2)
	require.Len(t, n.storedKeys(), 1502)
	require.Empty(t, n.raised)
	st := n.replica(testRange).snapshot()
	require.EqualValues(t, storefmt.AppliedFormat, st.applied.Encode()[0])

	c.beginSweeps()
	c.wantStored("later stays")
	require.Contains(t, n.raised, version.Expiry)
	require.Less(t, c.info(testRange, 1).Bytes, uint64(100))
	require.Len(t, c.ok(testRange, getAt("old7", written)).value(), 1000)

	c.expiryScans()
	c.tick(90)
	c.wantStored("later stays")
	c.tick(30)
	c.wantStored("stays")
	require.Zero(t, c.expiryScans())
	size, records := n.Counted(testRange)
	require.Equal(t, []int{len(key("stays")) + 1, 1}, []int{int(size), int(records)})
	c.equal(testRange)
}

// A record that is replaced after the sweep has chosen it is kept, also while its write is in flight.
func TestC10ReplacedRecordIsKept(t *testing.T) {
	c := newTestCluster(t, 1)
	n := c.node(1)
	for _, k := range []string{"a", "b", "c"} {
		c.ok(testRange, putFor(k, "old", time.Second))
	}
	c.tick(20)
	n.exec.hold(true, QueueApply)
	c.sendTogether(put("a", "new"), putFor("b", "new", time.Hour))
	n.replica(testRange).seq.submitStep(&command{share: 1, done: func(*locuspb.Response) {}, act: func(b *batch) (*locuspb.Response, error) {
		b.sweep([][]byte{key("a"), key("b"), key("c")})
		return &locuspb.Response{}, nil
	}})
	c.settle()
	n.exec.hold(false, QueueApply)
	c.settle()
	c.wantStored("a b")
}

// A transaction's write has the timestamp of its commit, which may be below that of a sweep. So locked keys are skipped.
func TestC10LockedKeysAreSkipped(t *testing.T) {
	b := newBank(t)
	for _, k := range []string{"x", "y", "z"} {
		b.ok(participant, putFor(k, "v", 500*time.Millisecond))
	}
	lock := b.lock(1, "x ?y")
	b.beginSweeps()
	b.wantStored("a p x y")
	b.unlock(lock, "x=new")
	b.tick(10)
	b.wantStored("a p x")
}

func TestC10WatchersSeeNoSweep(t *testing.T) {
	inBothPlaces(t, func(_ *testing.T, c *testCluster, n *testNode, from hlc.Timestamp) {
		c.ok(testRange, putFor("k", "1", time.Second))
		c.beginSweeps()
		c.wantStored("~")
		c.ok(testRange, write(&locuspb.Mutation{Key: key("k"), Delete: true}))
		c.ok(testRange, put("k", "2"))
		c.wantChanges(n.readChanges(testRange, changesOf("a", "z", from)), "k=1 -k k=2")
	})
}

// A reader that asks for expiries gets the sweep's deletes, except for a record that was replaced first.
func TestC10ExpiryEvents(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, c *testCluster, n *testNode, from hlc.Timestamp) {
		for _, k := range []string{"j", "k", "l"} {
			c.ok(testRange, putFor(k, "old "+k, time.Second))
		}
		c.tick(20)
		c.ok(testRange, put("l", "new"))
		c.beginSweeps()
		req := changesOf("a", "z", from)
		req.Expiries, req.Previous = true, true
		page := n.readChanges(testRange, req).page()
		require.True(t, page.Expiries)
		require.Len(t, page.Changes, 6)
		require.Equal(t, "old l", string(page.Changes[3].Previous), "rule W12")
		require.Equal(t, page.Changes[2].Expires, page.Changes[3].PreviousExpired)
		for i, gone := range page.Changes[4:] {
			written := page.Changes[i]
			require.True(t, gone.Deleted)
			require.Equal(t, written.Key, gone.Key)
			require.Equal(t, written.Value, gone.Previous)
			require.Equal(t, written.Expires, gone.Expires)
			require.GreaterOrEqual(t, gone.Timestamp, gone.Expires)
		}

		onlyK := Feed{Match: func(_, value []byte) (bool, error) { return string(value) == "old k", nil }}
		filtered := n.sendChanges(testRange, req, onlyK)
		c.settle()
		require.Equal(t, []*locuspb.Change{page.Changes[1], page.Changes[5]}, filtered.page().GetChanges())

		req.Expiries = false
		require.Nil(t, n.readChanges(testRange, req).page().Changes[3].Previous)
	})
}

// An expiry event needs the expired record, so it is refused if the engine may have dropped that, although the tail still
// has the sweep (rule W3).
func TestC10DroppedExpiriesAreRefused(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.Retention = time.Minute })
	n := c.node(1)
	req := changesOf("a", "z", c.ok(testRange, putFor("k", "v", time.Second)).ts())
	req.Expiries = true
	n.readChanges(testRange, req)
	c.tick(20)
	c.beginSweeps()
	c.wantChanges(n.readChanges(testRange, req), "-k")
	c.age(n)
	want[*api.TimestampUnavailableError](t, "after the retention window", n.readChanges(testRange, req).err())
}

// While a reader waits for expiries, a record outside the index does not wait for the scan of its large range.
func TestC10AwaitedExpiriesAreNotDelayed(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.ExpiryBytes = 1 })
	c.beginSweeps()
	c.putManyFor("large", 1000, 0)
	from := c.ok(testRange, putFor("k", "v", time.Second)).ts()
	req := parking(changesOf("k", "l", from))
	req.Expiries = true
	waiting := c.node(1).readChanges(testRange, req)
	c.tick(30)
	c.wantChanges(waiting, "-k")
}

// No range is scanned before a record expires in it, whatever has become of its leaseholder, and no record is missed.
func TestC10ScheduleIsReplicated(t *testing.T) {
	for name, change := range map[string]func(c *testCluster){
		"lease": func(c *testCluster) { c.elect(testRange, 2) },
		"split": func(c *testCluster) { c.split(testRange, "m", 9) },
		"restart": func(c *testCluster) {
			for _, n := range c.nodes {
				n.takeCheckpoint()
				n.crash(false)
				n.start()
			}
		},
		"snapshot": func(c *testCluster) {
			c.must(c.replace(testRange, nil, []uint64{uint64(c.info(testRange, 3).Replica)}))
			c.tick(30)
			c.addVoter(testRange, 3)
			c.elect(testRange, 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 3)
			c.beginSweeps()
			c.ok(testRange, putFor("a", "v", 20*time.Second))
			c.ok(testRange, putFor("z", "v", 20*time.Second))
			c.expiryScans()
			change(c)
			c.tick(60)
			require.Zero(t, c.expiryScans())
			c.wantStored("a z")
			c.tick(170)
			c.wantStored("")
			require.Equal(t, 1, c.expiryScans())
		})
	}
}

// Under endless writes the stored records level off. That takes no scan if the index has room for the keys, and
// otherwise at most four in one time to live.
func TestC10EndlessWrites(t *testing.T) {
	const (
		perSecond = 20
		ttl       = 40
		seconds   = 200
	)
	for budget, most := range map[int64]struct{ scans, stored int }{
		1 << 20: {0, perSecond * (ttl + 2)},
		1000:    {4 * seconds / ttl, perSecond * ttl * 3 / 2},
	} {
		c := newTestCluster(t, 1, func(o *Options) { o.ExpiryBytes = budget })
		c.beginSweeps()
		c.expiryScans()
		for i := range seconds {
			c.putManyFor(fmt.Sprint(i, "/"), perSecond, ttl*time.Second)
			c.tick(10)
			require.LessOrEqual(t, len(c.node(1).storedKeys()), most.stored)
		}
		require.LessOrEqual(t, c.expiryScans(), most.scans)
		c.tick(10 * (ttl + 5))
		c.wantStored("")
	}
}

// A few unlisted records don't cause scans of a large range as they expire. They are deleted with their keyspace.
func TestC10FewRecordsInALargeRange(t *testing.T) {
	c := newTestCluster(t, 1, func(o *Options) { o.ExpiryBytes = 1 })
	c.beginSweeps()
	c.putManyFor("large", 1000, 0)
	c.expiryScans()
	for i := range 20 {
		c.ok(testRange, putFor(fmt.Sprint(i), "v", time.Second))
		c.tick(20)
	}
	require.Zero(t, c.expiryScans())
	drop := &locuspb.WriteRequest{DeleteSpan: true, Span: api.SpanToProto(keys.KeyspaceSpan(1)), Limit: maxDeleteSpan}
	c.ok(testRange, &locuspb.Request{Op: &locuspb.Request_Write{Write: drop}})
	c.tick(10)
	c.wantStored("")
}
