package raftstore

import (
	"fmt"
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/raftstore/internal/storefmt"
)

// walked is an engine that counts the records that iterators over user data visit.
type walked struct {
	engine.Engine
	records int
}

type walker struct {
	engine.Iterator
	e *walked
}

func (e *walked) NewIterator(o engine.IterOptions) engine.Iterator {
	if len(o.Span.Start) == 0 || o.Span.Start[0] != storefmt.PrefixData {
		return e.Engine.NewIterator(o)
	}
	return walker{e.Engine.NewIterator(o), e}
}

func (w walker) Next() { w.e.records++; w.Iterator.Next() }

func (w walker) Seek(key []byte) { w.e.records++; w.Iterator.Seek(key) }

// queueCluster returns a cluster and its engines, which count the visited records.
func queueCluster(t *testing.T, stores int, tune func(*Options)) (*testCluster, map[ids.StoreID]*walked) {
	engines := make(map[ids.StoreID]*walked)
	c := newTestCluster(t, stores, func(o *Options) {
		e := &walked{Engine: o.Engine}
		o.Engine, engines[o.StoreID] = e, e
		if tune != nil {
			tune(o)
		}
	})
	return c, engines
}

func head(limit uint64, reverse bool) *locuspb.Request {
	return &locuspb.Request{Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{
		Span: api.SpanToProto(keys.Layout{ID: 1}.Span([]byte("q/"), []byte("q0"))), Limit: limit, Reverse: reverse,
	}}}
}

func items(from, to int, item func(*locuspb.Mutation)) *locuspb.Request {
	w := &locuspb.WriteRequest{}
	for i := from; i < to; i++ {
		m := &locuspb.Mutation{Key: key(fmt.Sprintf("q/%06d", i)), Value: []byte("item")}
		item(m)
		w.Mutations = append(w.Mutations, m)
	}
	return &locuspb.Request{Op: &locuspb.Request_Write{Write: w}}
}

// drain writes n items to a queue and deletes all but the last ones, without reading it in between.
func (c *testCluster) drain(n, left int) {
	const together = 50
	for i := 0; i < n; i += together {
		c.ok(testRange, items(i, min(i+together, n), func(*locuspb.Mutation) {}))
	}
	for i := 0; i < n-left; i += together {
		c.ok(testRange, items(i, min(i+together, n-left), func(m *locuspb.Mutation) { m.Delete = true }))
	}
}

// few is how many records a reader may visit to find the first one that exists: some before it asks the gap cache, and
// those that the last hint did not cover.
const few = 150

// After many deletions the first reader finds the remaining records without visiting the deleted ones: in both
// directions, on any leaseholder, and after a restart. So does a function on the sequencer.
func TestTheFirstRecordBehindDeletedOnes(t *testing.T) {
	c, engines := queueCluster(t, 3, nil)
	c.drain(5000, 3)
	look := func(what string) {
		t.Helper()
		for _, reverse := range []bool{false, true} {
			e := engines[c.leaseholder(testRange).id]
			e.records = 0
			// A reverse scan finds the last items first. Then all deleted ones lie between them and the span's start.
			if p := c.ok(testRange, head(4, reverse)); p.resp.GetScan().GetRecords() != 3 {
				t.Fatalf("%s: %d records", what, p.resp.GetScan().GetRecords())
			}
			if e.records > few {
				t.Errorf("%s, reverse %v: %d records were walked over", what, reverse, e.records)
			}
		}
	}
	look("the first look")
	c.elect(testRange, 2)
	look("another leaseholder")

	for _, n := range c.nodes {
		n.takeCheckpoint()
	}
	for _, n := range c.nodes {
		n.crash(false)
	}
	for _, n := range c.nodes {
		n.start()
	}
	c.elect(testRange, 3)
	look("after a restart")

	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		found := 0
		err := tx.Scan(keys.Layout{ID: 1}.Span([]byte("q/"), []byte("q0")), 0, func([]byte) bool { found++; return true })
		return &locuspb.CallResponse{Result: []byte{byte(found)}}, err
	}
	e := engines[c.leaseholder(testRange).id]
	e.records = 0
	c.ok(testRange, &locuspb.Request{Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Function: "f", Key: key("q/")}}})
	if e.records > few {
		t.Errorf("a function's scan walked over %d records", e.records)
	}
}

// The first reader after many deletions waits neither for a quorum nor for records that the gap cache has missed, although
// no read has used the lease for long.
func TestTheFirstReadAfterDeletionsIsReady(t *testing.T) {
	c, engines := queueCluster(t, 3, nil)
	c.ok(testRange, items(0, 1001, func(*locuspb.Mutation) {}))
	lead := c.leaseholder(testRange)
	for i := 0; i < 1000; i += 100 {
		c.ok(testRange, items(i, i+100, func(m *locuspb.Mutation) { m.Delete = true }))
		c.tick(3)
	}
	engines[lead.id].records = 0
	rounds := lead.Collect().ReadRounds
	c.ok(testRange, head(1, false))
	if n := lead.Collect().ReadRounds - rounds; n != 0 {
		t.Errorf("the read took %d ReadIndex rounds", n)
	}
	if n := engines[lead.id].records; n > lead.gaps.Threshold()+1 {
		t.Errorf("%d records were walked over", n)
	}
}

// A reader does not visit expired records either.
func TestTheFirstRecordBehindExpiredOnes(t *testing.T) {
	c, engines := queueCluster(t, 1, nil)
	for i := 0; i < 5000; i += 50 {
		c.ok(testRange, items(i, i+50, func(m *locuspb.Mutation) { m.TtlMs = 1000 }))
	}
	c.ok(testRange, items(5000, 5001, func(*locuspb.Mutation) {}))
	c.elapse(2 * time.Second)
	c.ok(testRange, put("other", "v")) // expiry is judged by the last entry's timestamp (rule C7)
	c.ok(testRange, head(1, false))    // visits the expired records, and reports the gap to the cache
	engines[1].records = 0
	if p := c.ok(testRange, head(1, false)); p.resp.GetScan().GetRecords() != 1 {
		t.Fatalf("%d records", p.resp.GetScan().GetRecords())
	}
	if engines[1].records > few {
		t.Errorf("%d records were walked over", engines[1].records)
	}
}

// A gap consists of parts, because a read at an earlier timestamp may see only some of its records deleted. Once no
// such timestamp can be read any more, the parts are merged. Otherwise each reader of a long queue would go over
// thousands of parts under the cache's lock.
func TestOldPartsOfAGapAreMerged(t *testing.T) {
	c, _ := queueCluster(t, 1, func(o *Options) { o.Retention, o.CheckpointTicks = 10*time.Second, 20 })
	c.drain(5000, 3)
	n := c.node(1)
	if parts := n.gaps.Stats().Gaps; parts < 4 {
		t.Fatalf("%d parts", parts)
	}
	for i := 0; n.gaps.Stats().Gaps > 1; i++ {
		if i == 40 {
			t.Fatalf("%d parts are left after four windows", n.gaps.Stats().Gaps)
		}
		c.ok(testRange, put("other", fmt.Sprint(i)))
		c.tick(10)
	}
	if p := c.ok(testRange, head(4, false)); p.resp.GetScan().GetRecords() != 3 {
		t.Fatalf("%d records", p.resp.GetScan().GetRecords())
	}
}

// everyYield calls a function at each place where a step can be interrupted.
type everyYield struct {
	*stepper
	f *func()
}

func (y everyYield) Yield() {
	if f := *y.f; f != nil {
		*y.f = nil // what f does yields, too
		f()
		*y.f = f
	}
}

// Rule D6: a put into a gap reaches the gap cache before the scan cache. Otherwise a scan that begins in between does
// not hear of the put, skips the gap, and leaves a block without the record, which all later readers get.
func TestAPutIntoAGapDuringAScan(t *testing.T) {
	for when := 1; ; when++ {
		var at func()
		c := newTestCluster(t, 1, func(o *Options) { o.Executor = everyYield{o.Executor.(*stepper), &at} })
		n := c.node(1)
		count := func() (records int) {
			v := n.view(testRange, 0)
			defer v.Close()
			c.must(v.Scan(keys.Layout{ID: 1}.All(), 0, func(b Batch) bool {
				records += b.Records
				return true
			}))
			return records
		}
		c.drain(500, 1)                 // the last key is left
		c.ok(testRange, head(4, false)) // the gap is known now
		n.exec.hold(true, QueueApply)
		n.send(testRange, &locuspb.Request{Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{
			Mutations: []*locuspb.Mutation{{Key: key("q/000250"), Value: []byte("new")}},
		}}})
		c.settle()
		yields := 0
		at = func() {
			yields++
			if yields == when {
				count()
			}
		}
		n.exec.hold(false, QueueApply)
		c.settle()
		at = nil
		if got := count(); got != 2 {
			t.Fatalf("with a scan at place %d: %d records are there, want 2", when, got)
		}
		if yields < when {
			break
		}
	}
}
