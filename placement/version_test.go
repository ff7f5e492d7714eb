package placement

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
)

// versionBench is a driver whose nodes report which versions they support and are ready for.
type versionBench struct {
	*bench
	clock uint64
}

// program is what a node reports of itself. The zero value is a program that knows no versions.
type program struct{ supports, ready uint32 }

func newVersionBench(t *testing.T, rec *table) *versionBench {
	return &versionBench{bench: started(t, rec)}
}

// says sends a complete heartbeat.
func (b *versionBench) says(store uint64, p program, reports ...*locuspb.RangeReport) (*locuspb.HeartbeatResponse, error) {
	b.clock++
	req := &locuspb.HeartbeatRequest{Clock: b.clock, Leading: reports, Node: &locuspb.NodeInfo{
		StoreId: store, NodeId: fmt.Sprint("n", store), Address: fmt.Sprint("a", store), Supports: p.supports, Ready: p.ready,
	}}
	return b.Heartbeat(req)
}

// said is says for a heartbeat that must be accepted. It returns what the answer says of the cluster's version.
func (b *versionBench) said(store uint64, p program, reports ...*locuspb.RangeReport) *locuspb.ClusterVersion {
	b.t.Helper()
	resp, err := b.says(store, p, reports...)
	require.NoError(b.t, err)
	return resp.ClusterVersion
}

// joins asks for the admission of a node.
func (b *versionBench) joins(store uint64, p program, done func(*locuspb.JoinResponse, error)) {
	b.Join(&locuspb.JoinRequest{Node: &locuspb.NodeInfo{
		NodeId: fmt.Sprint("n", store), Address: fmt.Sprint("a", store), Supports: p.supports, Ready: p.ready,
	}}, done)
}

func (b *versionBench) joined(store uint64, p program) *locuspb.JoinResponse {
	b.t.Helper()
	resp, err := Await(context.Background(), func(done func(*locuspb.JoinResponse, error)) { b.joins(store, p, done) })
	require.NoError(b.t, err)
	require.Equal(b.t, store, resp.StoreId)
	return resp
}

func (b *versionBench) finish() (at, preparing uint32, err error) {
	v, err := Await(context.Background(), b.FinishUpgrade)
	return v.GetNumber(), v.GetPreparing(), err
}

// is checks the cluster's version as the status has it.
func (b *versionBench) is(at, preparing, next uint32, awaited ...uint64) {
	b.t.Helper()
	s, err := b.Status()
	require.NoError(b.t, err)
	require.Equal(b.t, []uint32{at, preparing, next}, []uint32{s.ClusterVersion.GetNumber(), s.ClusterVersion.GetPreparing(), s.NextVersion})
	require.Equal(b.t, awaited, s.Awaited)
}

// reaches checks that the status shows a new version once the nodes have confirmed the map, and not before (rule L24).
func (b *versionBench) reaches(at uint32) {
	b.t.Helper()
	s, err := b.Status()
	require.NoError(b.t, err)
	require.Equal(b.t, at, s.ClusterVersion.GetPreparing())
	for _, n := range b.core.cl.nodes {
		n.mapVersion = b.core.mapVersion()
	}
	b.Tick()
	b.is(at, 0, 0)
}

func (b *versionBench) passes(d time.Duration) {
	b.now += d
	b.Tick()
}

var (
	older    = program{}
	upgraded = program{supports: 2, ready: 1}
	prepared = program{supports: 2, ready: 2}
)

// TestUpgradeOfAllNodes plays the upgrade of three nodes, with a change of the driver in between.
func TestUpgradeOfAllNodes(t *testing.T) {
	rec := newTable()
	b := newVersionBench(t, rec)
	b.joined(2, older)
	b.joined(3, older)
	leads := bootstrapped(1)
	report := func(one, two, three program) (told []*locuspb.ClusterVersion) {
		t.Helper()
		return []*locuspb.ClusterVersion{b.said(1, one, leads...), b.said(2, two), b.said(3, three)}
	}
	require.Equal(t, make([]*locuspb.ClusterVersion, 3), report(older, older, older), "nodes are told nothing new")
	b.is(1, 0, 0)
	at, preparing, err := b.finish()
	require.NoError(t, err)
	require.Equal(t, []uint32{1, 0}, []uint32{at, preparing}, "there is no later version")

	report(upgraded, upgraded, older)
	b.is(1, 0, 2, 3)
	_, _, err = b.finish()
	wantError[*api.InvalidArgumentError](t, err)
	require.ErrorContains(t, err, "s3 (a3) runs an earlier release")
	require.Empty(t, rec.records[string(recordKey(keyVersion))], "a cluster at version 1 has no record that older programs don't know")

	report(upgraded, upgraded, upgraded)
	b.is(1, 0, 2)
	at, preparing, err = b.finish()
	require.NoError(t, err)
	require.Equal(t, []uint32{1, 2}, []uint32{at, preparing})
	for _, told := range report(upgraded, upgraded, upgraded) {
		require.Equal(t, uint32(2), told.GetPreparing())
	}
	report(prepared, prepared, upgraded)
	b.passes(time.Second)
	b.is(1, 2, 2, 3)

	b = newVersionBench(t, rec)
	b.clock = 100
	b.passes(time.Second)
	b.is(1, 2, 2, 1, 2, 3)
	report(prepared, prepared, upgraded)
	b.passes(time.Second)
	b.is(1, 2, 2, 3)
	report(prepared, prepared, prepared)
	b.passes(time.Second)
	b.reaches(2)
	for _, told := range report(prepared, prepared, prepared) {
		require.Equal(t, uint32(2), told.GetNumber())
	}
	b = newVersionBench(t, rec)
	b.is(2, 0, 0)
}

// TestUpgradeToVersion3: a cluster at version 1 or 2 goes to 3 in one step, once no member supports less. A directory that is
// ready for version 2 is not ready for 3.
func TestUpgradeToVersion3(t *testing.T) {
	for _, from := range []uint32{1, 2} {
		b := &versionBench{bench: newBench(t, newTable())}
		b.core.o.Self.Ready = from
		b.Start()
		earlier := program{supports: 2, ready: from}
		later := program{supports: 3, ready: from}
		ready := program{supports: 3, ready: 3}
		b.joined(2, earlier)
		report := func(one, two program) {
			t.Helper()
			b.said(1, one, bootstrapped(1)...)
			b.said(2, two)
			b.passes(time.Second)
		}
		report(later, earlier)
		b.is(from, 0, 3, 2)
		_, _, err := b.finish()
		require.ErrorContains(t, err, "cluster version 3 needs all nodes, but s2 (a2) runs an earlier release")

		report(later, later)
		_, _, err = b.finish()
		require.NoError(t, err)
		report(ready, program{supports: 2, ready: 2})
		b.is(from, 3, 3, 2)
		report(ready, ready)
		b.reaches(3)
		_, err = b.says(2, earlier)
		require.ErrorContains(t, err, "does not support cluster version 3")
	}
}

// TestR4JoinsAreCheckedInTheirTurn: an older program asks to join while the record of the next version is being written.
// A check at once would admit it: a new node would then hold up the preparation, and a former member would be back in a
// cluster that writes what it can't read.
func TestR4JoinsAreCheckedInTheirTurn(t *testing.T) {
	rec := newTable()
	b := newVersionBench(t, rec)
	b.joined(2, older)
	b.said(1, upgraded, bootstrapped(1)...)
	for range 50 { // the former member dies, and no range needs it
		b.passes(time.Second)
		b.said(1, upgraded, bootstrapped(1)...)
	}
	whileWriting := func(store uint64, begin func()) (refused error) {
		t.Helper()
		rec.hold, rec.held = true, nil
		begin()
		require.Len(t, rec.held, 1, "a version is being written")
		b.joins(store, older, func(_ *locuspb.JoinResponse, err error) { refused = err })
		require.NoError(t, refused, "it waits for its turn")
		rec.hold = false
		rec.held[0]()
		return refused
	}
	wantError[*api.InvalidArgumentError](t, whileWriting(3, func() { b.FinishUpgrade(func(*locuspb.ClusterVersion, error) {}) }))
	b.is(1, 2, 2, 1)
	b.said(1, prepared, bootstrapped(1)...)
	wantError[*api.InvalidArgumentError](t, whileWriting(2, func() { b.passes(time.Second) }))
	b.reaches(2)
}

// TestR4MembersAreCountedInTheirTurn: a node joins while the members are about to be counted. It was not counted, and the
// cluster got a version for which the node was not ready.
func TestR4MembersAreCountedInTheirTurn(t *testing.T) {
	rec := newTable()
	b := newVersionBench(t, rec)
	b.said(1, upgraded, bootstrapped(1)...)
	_, _, err := b.finish()
	require.NoError(t, err)
	rec.hold = true
	var told *locuspb.ClusterVersion
	b.joins(2, upgraded, func(resp *locuspb.JoinResponse, err error) { told = resp.GetClusterVersion() })
	b.said(1, prepared, bootstrapped(1)...)
	b.passes(time.Second)
	rec.hold = false
	rec.held[0]()
	b.passes(time.Second)
	require.Equal(t, uint32(2), told.GetPreparing(), "the new node prepares its directory before it has anything")
	b.is(1, 2, 2, 2)
	b.said(2, prepared)
	b.passes(time.Second)
	b.reaches(2)
}

// TestNewNodesSupportTheNextVersion: while the next version is being prepared, a member may come back with an older
// program, but no new node begins with one.
func TestNewNodesSupportTheNextVersion(t *testing.T) {
	b := newVersionBench(t, newTable())
	b.joined(2, upgraded)
	b.said(1, upgraded, bootstrapped(1)...)
	b.said(2, upgraded)
	_, _, err := b.finish()
	require.NoError(t, err)
	b.joined(2, older)
	b.said(2, older)
	b.is(1, 2, 2, 1, 2)
	b.joins(3, older, func(_ *locuspb.JoinResponse, err error) { wantError[*api.InvalidArgumentError](t, err) })
}

// TestSleepingNodeDelaysTheUpgrade: a node is silent while the others prepare for version 2. It counts until no range has
// a replica there, for it may return with the older program and its data. After that the older program is refused, and the
// newer one gets replicas once its directory is ready.
func TestSleepingNodeDelaysTheUpgrade(t *testing.T) {
	b := newVersionBench(t, newTable())
	b.joined(2, upgraded)
	b.joined(3, upgraded)
	one := []*locuspb.RangeReport{
		report(1, systemSpan, 5, 1, 5, 1, 2, 3), report(2, defaultSpan, 5, 1, 5, 1, 2, 3), report(3, tailSpan, 5, 1, 5, 1, 2, 3),
	}
	b.said(1, upgraded, one...)
	b.said(2, upgraded)
	b.said(3, upgraded)
	_, _, err := b.finish()
	require.NoError(t, err)
	wait := func() {
		t.Helper()
		for range 50 {
			b.said(1, prepared, one...)
			b.said(2, prepared)
			b.passes(time.Second)
		}
	}
	wait()
	require.Equal(t, Dead, b.core.cl.nodes[3].state)
	b.is(1, 2, 2, 3)

	one = []*locuspb.RangeReport{
		report(1, systemSpan, 6, 1, 5, 1, 2), report(2, defaultSpan, 6, 1, 5, 1, 2), report(3, tailSpan, 5, 1, 5, 1, 2, 3),
	}
	wait()
	b.is(1, 2, 2, 3)
	one[2] = report(3, tailSpan, 6, 1, 5, 1, 2)
	wait()
	b.reaches(2)

	_, err = b.says(3, older)
	wantError[*api.InvalidArgumentError](t, err)
	require.Equal(t, Dead, b.core.cl.nodes[3].state, "a refused program gets no replicas")
	b.joins(3, older, func(_ *locuspb.JoinResponse, err error) { wantError[*api.InvalidArgumentError](t, err) })

	adds := func() (n int) {
		for _, r := range b.core.running {
			if r.op.op.GetAddLearner().GetStoreId() == 3 {
				n++
			}
		}
		return n
	}
	require.Equal(t, uint32(2), b.said(3, upgraded).GetNumber())
	b.passes(time.Second)
	require.Equal(t, Up, b.core.cl.nodes[3].state)
	require.Zero(t, adds(), "its directory is not ready yet")
	b.said(3, prepared)
	b.said(1, prepared, one...)
	b.passes(time.Second)
	require.NotZero(t, adds())
}

// TestUnknownRangesMayNeedTheDead: a range has no leader, so a new driver does not know that it has a replica on a dead
// store. The store is a member until the range has reported.
func TestUnknownRangesMayNeedTheDead(t *testing.T) {
	b := newVersionBench(t, newTable())
	b.joined(2, upgraded)
	ranges := bootstrapped(1)
	b.said(1, upgraded, ranges...)
	b.said(2, upgraded)
	_, _, err := b.finish()
	require.NoError(t, err)
	b = newVersionBench(t, b.rec)
	wait := func() {
		for range 50 {
			b.said(1, prepared, ranges...)
			b.passes(time.Second)
		}
	}
	ranges = ranges[:2]
	wait()
	require.Equal(t, Dead, b.core.cl.nodes[2].state)
	b.is(1, 2, 2, 2)
	ranges = bootstrapped(1)
	wait()
	b.reaches(2)
}

// TestNewClusterBeginsAtItsVersion: the version is in the first batch of records.
func TestNewClusterBeginsAtItsVersion(t *testing.T) {
	rec := newTable()
	b := &versionBench{bench: newBench(t, rec)}
	b.core.o.Self.Ready = 2
	var batches []int
	rec.written = func() { batches = append(batches, len(rec.records)) }
	b.Start()
	b.is(2, 0, 0)
	require.Equal(t, []int{1, 7}, batches, "the driver's term, and then all others at once")
	b = newVersionBench(t, rec)
	b.is(2, 0, 0)
}

// TestUpgradeSimulation upgrades the nodes of a cluster at random, and some of them back, while nodes die and join, the
// driver moves, and messages are lost. A replica is never on a store that is not ready for the cluster's version, and in
// the end the cluster is at version 2.
func TestUpgradeSimulation(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		w.options.DeadAfter = 10 * time.Second
		w.options.Grace = 6 * time.Second
		w.written = w.checkReady
		for i := 2; i <= 5; i++ {
			w.join(fmt.Sprintf("node-%d", i))
		}
		w.must(time.Minute, "five nodes", func() bool { return len(w.stores) == 5 })
		asks := true
		w.every(3*time.Second, func() {
			if asks && w.driver != nil {
				w.driver.FinishUpgrade(func(*locuspb.ClusterVersion, error) {})
			}
		})
		for range 40 {
			id := ids.StoreID(1 + w.rng.IntN(len(w.stores)))
			switch s := w.stores[id]; {
			case w.rng.IntN(5) == 0:
				w.depose()
			case s.up && w.down() < 2:
				w.kill(id)
			case !s.up:
				supports := uint32(2 * w.rng.IntN(2))
				if s.info.Ready == 2 {
					supports = 2 // the directory refuses an older program
				}
				w.install(id, supports)
				w.revive(id)
			}
			w.run(time.Duration(w.rng.IntN(15_000)) * time.Millisecond)
		}
		for _, id := range slices.Sorted(maps.Keys(w.stores)) {
			w.install(id, 2)
			if !w.stores[id].up {
				w.revive(id)
			}
		}
		w.must(3*time.Minute, "version 2", func() bool { return w.version().at == 2 })
		w.must(3*time.Minute, "recovery", func() bool { return w.replicated(3) && w.balanced() && w.heldRight() })
	})
}

func (w *world) down() (n int) {
	for _, s := range w.stores {
		if !s.up {
			n++
		}
	}
	return n
}

// install exchanges the program of a store.
func (w *world) install(id ids.StoreID, supports uint32) {
	w.note("install on %s what supports %d", id, supports)
	w.stores[id].describe(func(info *locuspb.NodeInfo) { info.Supports = supports })
}

// version is the recorded version of the cluster.
func (w *world) version() clusterVersion {
	c := newCatalog()
	if v := w.records[string(recordKey(keyVersion))]; v != nil {
		if err := c.parse(keyVersion, v); err != nil {
			w.fail("%v", err)
		}
	}
	return c.version
}

// checkReady checks that no replica is on a store that is not ready for the cluster's version.
func (w *world) checkReady() {
	at := w.version().at
	for _, r := range w.sortedRanges() {
		for _, rep := range r.desc.Replicas {
			if s := w.stores[rep.Store]; numberOf(s.info.Ready) < at {
				w.fail("the cluster is at version %d, and store %s is ready for %d and has a replica of %s", at, rep.Store, s.info.Ready, r.desc)
			}
		}
	}
}
