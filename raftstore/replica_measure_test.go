package raftstore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

func (c *testCluster) measure(id ids.RangeID) Measure {
	c.t.Helper()
	n := c.leaseholder(id)
	var m Measure
	done := false
	n.MeasureRange(id, c.info(id, n.id).Descriptor.Epoch.Bounds, func(got Measure, err error) {
		c.must(err)
		m, done = got, true
	})
	c.settle()
	if !done {
		c.t.Fatal("not measured")
	}
	return m
}

// The counted size drifts: overwritten keys count twice, and after a split the left part still counts what moved to the
// child. A measurement finds the exact size and the middle key, and counting continues from there.
func TestMeasureFindsTheTruth(t *testing.T) {
	c := newTestCluster(t, 1)
	if m := c.measure(testRange); m.Records != 0 || m.Middle != nil {
		t.Fatalf("an empty range: %+v", m)
	}
	value := strings.Repeat("v", 1000)
	const n = 3 * measureStep / 2 // more than one step
	bytes := uint64(0)
	for i := range n {
		k := fmt.Sprintf("k%05d", i)
		c.ok(testRange, put(k, value))
		bytes += uint64(len(key(k)) + len(value))
	}
	for i := range 500 {
		c.ok(testRange, put(fmt.Sprintf("k%05d", i), value)) // again
	}
	if i := c.info(testRange, 1); i.Records != n+500 {
		t.Fatalf("%d records were counted", i.Records)
	}
	m := c.measure(testRange)
	if m.Records != n || m.Bytes != bytes {
		t.Fatalf("measured %d records and %d bytes, there are %d and %d", m.Records, m.Bytes, n, bytes)
	}
	middle := string(m.Middle[len(key("")):])
	if lo, hi := fmt.Sprintf("k%05d", n/2-n/20), fmt.Sprintf("k%05d", n/2+n/20); middle < lo || middle > hi {
		t.Fatalf("the middle is %s, not between %s and %s", middle, lo, hi)
	}
	if i := c.info(testRange, 1); i.Records != n || i.Bytes != bytes {
		t.Fatalf("after the measure %d records and %d bytes are known", i.Records, i.Bytes)
	}
	c.ok(testRange, put("new", "1"))
	if i := c.info(testRange, 1); i.Records != n+1 {
		t.Fatalf("one more makes %d", i.Records)
	}
	c.split(testRange, middle, 100)
	left, right := c.measure(testRange), c.measure(100)
	if left.Records+right.Records != n+1 || left.Records < n*2/5 || right.Records < n*2/5 {
		t.Fatalf("%d and %d records after a split in the middle", left.Records, right.Records)
	}
}

// TestRecordsAreCountedRightly: the displayed record counts become exact soon, without a request, for ranges with
// overwritten and expired records and for ranges that were split.
func TestRecordsAreCountedRightly(t *testing.T) {
	const records = 300
	c := newTestCluster(t, 3)
	for range 35 {
		var puts []*pending
		for i := range records {
			puts = append(puts, c.leaseholder(testRange).send(testRange, put(fmt.Sprintf("k%05d", i), "v")))
		}
		c.settle()
		for _, p := range puts {
			c.must(p.err())
		}
	}
	for i := range records {
		r := put(fmt.Sprintf("x%05d", i), "v")
		r.GetWrite().Mutations[0].TtlMs = 60_000
		c.ok(testRange, r)
	}
	counted := func(what string, id ids.RangeID, want uint64) {
		t.Helper()
		c.tick(3 * housekeepingTicks)
		if got := c.info(id, c.leaseholder(id).id).Records; got != want {
			t.Errorf("%s: %d records are shown, there are %d", what, got, want)
		}
	}
	counted("overwritten", testRange, 2*records)
	c.tick(c.node(1).opts.HeartbeatTicks)
	for _, n := range c.nodes {
		if got := c.info(testRange, n.id).Records; got != 2*records {
			t.Errorf("store %s knows %d records, and would show them as the next leaseholder", n.id, got)
		}
	}
	c.split(testRange, "k00100", 100)
	counted("left", testRange, 100)
	counted("right", 100, 2*records-100)
	c.elapse(time.Minute)
	counted("expired", 100, records-100)
	counted("left", testRange, 100)
}

func TestMeasureRefusesOtherBounds(t *testing.T) {
	c := newTestCluster(t, 1)
	var got error
	c.node(1).MeasureRange(testRange, 99, func(_ Measure, err error) { got = err })
	want[*api.EpochMismatchError](t, "other bounds", got)
	c.node(1).MeasureRange(999, 1, func(_ Measure, err error) { got = err })
	want[*api.RangeNotFoundError](t, "no such range", got)
}

// A single record has no middle: the range can't be split.
func TestMeasureOfOneRecord(t *testing.T) {
	c := newTestCluster(t, 1)
	c.ok(testRange, put("a", strings.Repeat("v", 100_000)))
	if m := c.measure(testRange); m.Records != 1 || m.Middle != nil {
		t.Fatalf("%+v", m)
	}
	c.ok(testRange, put("b", "v"))
	if m := c.measure(testRange); string(m.Middle) != string(key("b")) {
		t.Fatalf("the middle of two is %q", m.Middle)
	}
	c.ok(testRange, write(&locuspb.Mutation{Key: key("b"), Delete: true}))
	if m := c.measure(testRange); m.Records != 1 || m.Middle != nil {
		t.Fatalf("%+v", m)
	}
}

// TestASlowMachineCountsRightly: a measurement that had to wait for minutes does not put off the next one for hours.
func TestASlowMachineCountsRightly(t *testing.T) {
	c := newTestCluster(t, 1)
	twice := func() {
		for range 2 {
			for i := range 100 {
				c.ok(testRange, put(fmt.Sprint("k", i), "v"))
			}
		}
	}
	twice()
	c.node(1).exec.hold(true, QueueDisk)
	c.tick(2 * housekeepingTicks) // a measurement begins
	c.elapse(time.Minute)
	c.node(1).exec.hold(false, QueueDisk)
	c.settle()
	if n := c.info(testRange, 1).Records; n != 100 {
		t.Fatalf("%d records were measured", n)
	}
	twice()
	c.tick(5 * housekeepingTicks)
	if n := c.info(testRange, 1).Records; n != 100 {
		t.Errorf("%d records are known after 5 s", n)
	}
}

// A range with a busy queue has few records and many deleted ones. Measuring it must not take ever more of the CPU.
func TestDeletedRecordsLengthenThePauseAfterAMeasurement(t *testing.T) {
	c := newTestCluster(t, 1)
	s := c.node(1).Store
	pause := func() time.Duration {
		m, now := c.measure(testRange), s.opts.Monotonic()
		return s.afterRecount(s.replica(testRange), m, now-time.Minute, recountPause) - now
	}
	before := pause()
	for i := range 100 {
		key := fmt.Sprintf("%0500d", i)
		c.ok(testRange, put(key, "v"))
		c.ok(testRange, remove(key))
	}
	if after := pause(); after < 2*before {
		t.Errorf("the pause is %v without deleted records, and %v with them", before, after)
	}
}
