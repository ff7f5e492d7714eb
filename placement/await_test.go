package placement

import (
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

func (b *dropBench) await() { b.AwaitMap(func(err error) { b.done = append(b.done, err) }) }

// TestAwaitMapWaitsForAll checks that AwaitMap answers when the last store reports the new map, and that all stores get
// that map without delay.
func TestAwaitMapWaitsForAll(t *testing.T) {
	b := newDropBench(t)
	for s := uint64(1); s <= 3; s++ {
		b.take(s)
	}
	b.await()
	for s := uint64(1); s <= 3; s++ {
		b.want("not all have heard")
		if resp := b.take(s); resp.NextMs != 1 {
			t.Errorf("store %d reports again in %d ms", s, resp.NextMs)
		}
	}
	b.want("the third has not said yet that it has heard")
	for s := uint64(1); s <= 3; s++ {
		b.take(s)
	}
	b.want("all have heard", nil)
}

// TestAwaitMapOutlastsLease checks that AwaitMap waits for a silent store until its lease on the functions that it
// knows has ended.
func TestAwaitMapOutlastsLease(t *testing.T) {
	b := newDropBench(t)
	lease := time.Duration(b.take(3).FunctionsMs) * time.Millisecond
	if lease <= 0 {
		t.Fatal("a store may use the functions that it knows without a limit")
	}
	b.await()
	step := func(d time.Duration) {
		b.now += d
		for s := uint64(1); s <= 2; s++ {
			b.take(s)
			b.take(s)
		}
		b.Tick()
	}
	step(lease)
	b.want("the third store's lease has not ended")
	step(b.core.o.SuspectAfter - lease)
	b.want("the third store's lease has ended", nil)
}

// TestAwaitMapAcrossTerms checks that callers who wait get an error when the term ends, and that the next driver
// propagates its map to all stores again.
func TestAwaitMapAcrossTerms(t *testing.T) {
	b := newDropBench(t)
	b.await()
	b.Stop()
	if len(b.done) != 1 || api.CodeOf(b.done[0]) != api.CodeNotDriver {
		t.Fatalf("answers %v", b.done)
	}
	before, err := b.TermCondition()
	if api.CodeOf(err) != api.CodeNotDriver {
		t.Fatalf("a term that has ended: %v, %v", before, err)
	}
	next := &dropBench{bench: started(t, b.rec), clock: b.clock}
	next.has = b.has
	next.await()
	next.want("nobody has heard")
	for range 2 {
		for s := uint64(1); s <= 3; s++ {
			next.take(s)
		}
	}
	next.want("all have heard", nil)
}

// TestMapsOfEarlierTermsAreIgnored checks that a node which has heard of a driver term takes no map of an earlier one,
// even while the new driver has no complete map to give. A driver that hears from a node which knows a later term ends
// its own.
func TestMapsOfEarlierTermsAreIgnored(t *testing.T) {
	old := newDropBench(t)
	old.take(3)
	next := &dropBench{bench: started(t, old.rec), clock: old.clock}
	next.has = old.has
	before := old.has[3]
	resp := next.take(3) // the range's leader has not reported yet
	if resp.MapVersion <= before || len(resp.Nodes)+len(resp.Keyspaces)+len(resp.Routes) != 0 {
		t.Fatalf("the map of a term that knows no ranges: %v", resp)
	}
	again := next.take(3)
	if again.MapVersion != resp.MapVersion || again.NextMs == 1 {
		t.Fatalf("the same again: %v", again)
	}
	next.take(1)
	if next.take(3).MapVersion <= resp.MapVersion {
		t.Fatal("the whole map is no news")
	}

	_, err := old.Heartbeat(&locuspb.HeartbeatRequest{
		Node: &locuspb.NodeInfo{StoreId: 3, NodeId: "n3", Address: "a3"}, Clock: old.clock + 10, MapVersion: resp.MapVersion,
	})
	if api.CodeOf(err) != api.CodeNotDriver {
		t.Fatalf("a store that has heard of a later term got %v", err)
	}
	if old.Serving() {
		t.Fatal("a driver that has been replaced goes on")
	}
	next.take(3)
	if !next.Serving() {
		t.Fatal("its successor does not")
	}
}
