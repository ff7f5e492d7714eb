package placement

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
)

// operated makes a balanced cluster at the latest version, with the default of DeadAfter and the keyspace "k". Store i+1
// is in zones[i]; an empty name is no zone.
func (w *world) operated(zones ...string) {
	w.t.Helper()
	w.options.DeadAfter = 0
	for i, zone := range zones {
		id := ids.StoreID(i + 1)
		if i > 0 {
			w.joinLatest(fmt.Sprintf("node-%d", id), "")
		}
		w.stores[id].describe(func(info *locuspb.NodeInfo) {
			info.Zone = zone
			info.Supports = uint32(version.Supported)
			info.Ready = uint32(version.Supported)
		})
	}
	made := false
	w.create(hashKeyspace("k", 12), func(*locuspb.Keyspace) { made = true })
	w.must(3*time.Minute, "keyspace and replicas", func() bool { return made && w.replicated(min(3, len(zones))) })
	w.rest()
}

// joinLatest adds a node of the latest release, and returns its store. An empty address is one of its own.
func (w *world) joinLatest(node, address string) (id ids.StoreID) {
	info := &locuspb.NodeInfo{NodeId: node, Address: address, Supports: uint32(version.Supported), Ready: uint32(version.Supported)}
	if address == "" {
		info.Address = node + ":1"
	}
	require.NoError(w.t, w.ask(func(d *Driver, done func(error)) {
		d.Join(&locuspb.JoinRequest{Node: info}, func(resp *locuspb.JoinResponse, err error) {
			id = ids.StoreID(resp.GetStoreId())
			done(err)
		})
	}))
	w.addStore(id, node)
	info.StoreId = uint64(id)
	w.stores[id].info = info
	return id
}

// ask repeats a request until a driver does it, or refuses it for good.
func (w *world) ask(request func(d *Driver, done func(error))) (err error) {
	w.t.Helper()
	for range 200 {
		w.must(time.Minute, "a driver", func() bool { return w.driver != nil })
		answered := false
		request(w.driver, func(e error) { answered, err = true, e })
		w.must(time.Minute, "an answer", func() bool { return answered })
		if code := api.CodeOf(err); err == nil || code == api.CodeInvalidArgument || code == api.CodeKeyspaceNotFound || code == api.CodeLimit {
			return err
		}
		w.run(200 * time.Millisecond)
	}
	return err
}

// rest waits until nothing has been planned for a minute.
func (w *world) rest() {
	w.t.Helper()
	began := w.now
	w.must(10*time.Minute, "rest", func() bool { return w.now-max(began, w.lastPlan) > time.Minute })
}

func (w *world) decommission(id ids.StoreID, undo bool) error {
	return w.ask(func(d *Driver, done func(error)) {
		d.Decommission(&locuspb.DecommissionNodeRequest{StoreId: uint64(id), Undo: undo}, done)
	})
}

func (w *world) alter(req *locuspb.AlterKeyspaceRequest) error {
	return w.ask(func(d *Driver, done func(error)) {
		d.AlterKeyspace(req, func(_ *locuspb.Keyspace, err error) { done(err) })
	})
}

func (w *world) nodeStatus(id ids.StoreID) (s *locuspb.NodeStatusResponse) {
	require.NoError(w.t, w.ask(func(d *Driver, done func(error)) {
		var err error
		s, err = d.NodeStatus(id)
		done(err)
	}))
	return s
}

// on counts the ranges with a replica on a store.
func (w *world) on(id ids.StoreID) (n int) {
	for _, r := range w.ranges {
		if _, has := r.desc.On(id); has {
			n++
		}
	}
	return n
}

// awaitLeft waits until a store has left. Until then no range has fewer than the given voters, and at that moment the store
// has nothing.
func (w *world) awaitLeft(id ids.StoreID, within time.Duration, voters int) {
	w.t.Helper()
	w.must(within, "the store to leave", func() bool {
		for _, r := range w.ranges {
			if len(r.desc.Voters()) < voters {
				w.fail("a voter of %s was removed before it was replaced", r.desc)
			}
		}
		c := newCatalog()
		require.NoError(w.t, c.read(Record{leaveKey(id), w.records[string(leaveKey(id))]}))
		return c.leaves[id].GetLeft()
	})
	if s := w.stores[id]; w.on(id) > 0 || s.up && len(s.holding) > 0 {
		w.fail("%s has left, and is in %d descriptors and holds %v", id, w.on(id), s.holding)
	}
}

// TestL3DecommissionOutlivesDrivers: while a store leaves, messages are lost, the driver moves, and the node gets another
// address, for which its own record is written anew. Afterwards no driver waits for it (rule L5).
func TestL3DecommissionOutlivesDrivers(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		w.operated("", "", "", "")
		id := ids.StoreID(1 + w.rng.IntN(4))
		require.NoError(t, w.decommission(id, false))
		w.stores[id].describe(func(info *locuspb.NodeInfo) { info.Address = "elsewhere:1" })
		for range 3 {
			w.after(time.Duration(w.rng.IntN(6000))*time.Millisecond, w.depose)
		}
		w.awaitLeft(id, 2*time.Minute, 3)
		w.must(time.Minute, "its process to end", func() bool { return !w.stores[id].up })
		require.Equal(t, "left", w.nodeStatus(id).Node.State)
		require.ErrorContains(t, w.decommission(id, true), "permanently removed")
		require.NoError(t, w.decommission(id, false), "the request can be repeated")
		require.ErrorContains(t, w.ask(func(d *Driver, done func(error)) {
			d.Join(&locuspb.JoinRequest{Node: w.stores[id].info}, func(_ *locuspb.JoinResponse, err error) { done(err) })
		}), "permanently removed")

		w.depose()
		w.joinLatest("node-5", "")
		w.must(90*time.Second, "balance, long before a silent store is dead", func() bool { return w.replicated(3) && w.balanced() })
		w.must(time.Minute, "a list without it", func() bool {
			nodes, _ := w.driver.Nodes()
			return len(nodes) == 4 && !slices.ContainsFunc(nodes, func(n *locuspb.NodeInfo) bool { return n.StoreId == uint64(id) })
		})
	})
}

// TestL4SilentStoreLeavesAtOnce: nobody waits five minutes for a node that is to leave.
func TestL4SilentStoreLeavesAtOnce(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.operated("", "", "", "")
		id := ids.StoreID(1 + w.rng.IntN(4))
		w.kill(id)
		require.NoError(t, w.decommission(id, false))
		w.awaitLeft(id, time.Minute, 3)
	})
}

// TestL4OneNodeIsEnough: a decommission that would leave a keyspace too few nodes is refused. Once all keyspaces have one
// replica, the ranges that nobody can alter keep no node from leaving.
func TestL4OneNodeIsEnough(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.operated("", "", "")
		require.ErrorContains(t, w.decommission(1, false), "keyspace default has 3 replicas and 2 nodes would be left: add a node, or alter it to --replicas 1")
		for _, name := range []string{"default", "k"} {
			require.NoError(t, w.alter(&locuspb.AlterKeyspaceRequest{Name: name, Changes: []string{api.AlterReplicas}, Replicas: 1}))
		}
		for _, id := range []ids.StoreID{1, 2} {
			require.NoError(t, w.decommission(id, false))
			w.awaitLeft(id, 2*time.Minute, 1)
		}
		require.ErrorContains(t, w.decommission(3, false), "no node would be left without s3")
		require.ErrorContains(t, w.decommission(9, false), "there is no store s9")
	})
}

// TestL5StoreWaitsForUnknownRanges: a new driver has not heard of a range that has lost its majority. The store must not
// leave, because its replica may be what brings the range back.
func TestL5StoreWaitsForUnknownRanges(t *testing.T) {
	rec := newTable()
	rec.records[string(recordKey(keyVersion))] = putMessage(nil, &locuspb.ClusterVersion{Number: uint32(version.Placement)}).Value
	b := started(t, rec)
	b.core.cl.admit(0, &locuspb.NodeInfo{StoreId: 2})
	b.core.cat.putStore(&locuspb.NodeInfo{StoreId: 2})
	b.core.setLeave(2, &locuspb.Leave{StoreId: 2})
	beat := func(reports ...*locuspb.RangeReport) {
		b.now += 20 * time.Second
		_, err := b.Heartbeat(&locuspb.HeartbeatRequest{
			Node: &locuspb.NodeInfo{StoreId: 1, NodeId: "n1", Address: "a1", Supports: uint32(version.Supported)}, Clock: uint64(b.now), Leading: reports,
		})
		require.NoError(t, err)
		b.Tick()
	}
	beat(report(1, keys.Span{End: keys.KeyspacePrefix(1)}, 1, 1, 1, 1))
	require.False(t, b.core.cat.leaves[2].Left)
	b.core.cl.nodes[2].holding = map[ids.RangeID]bool{2: true}
	rest := report(2, keys.Span{Start: keys.KeyspacePrefix(1)}, 1, 1, 1, 1)
	rest.Unsettled = true
	beat(report(1, keys.Span{End: keys.KeyspacePrefix(1)}, 1, 1, 1, 1), rest)
	require.False(t, b.core.cat.leaves[2].Left, "the replica that it had when it was last heard may still have to vote")
	beat(report(1, keys.Span{End: keys.KeyspacePrefix(1)}, 1, 1, 1, 1), report(2, keys.Span{Start: keys.KeyspacePrefix(1)}, 1, 1, 1, 1))
	require.True(t, b.core.cat.leaves[2].Left)
}

// TestRecommission: a store gets its share back.
func TestRecommission(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		w.operated("", "", "", "")
		w.window = time.Hour // one range at least keeps its replica there
		w.ranges[ids.SystemRange].oldest = map[ids.ReplicaID]time.Duration{}
		id := w.ranges[ids.SystemRange].desc.Replicas[0].Store
		for _, rep := range w.ranges[ids.SystemRange].desc.Replicas[1:] {
			w.ranges[ids.SystemRange].oldest[rep.ID] = w.now
		}
		require.NoError(t, w.decommission(id, false))
		w.run(time.Minute)
		s := w.nodeStatus(id)
		require.True(t, s.Node.Leaving && s.Leases == 0 && s.Replicas == uint64(w.on(id)) && s.Replicas > 0, "%v", s)
		w.must(time.Minute, "the reason", func() bool {
			s, _ := w.driver.NodeStatus(id)
			return s.GetRemainingMs() == 0 && slices.ContainsFunc(s.GetWaits(), func(o *locuspb.Obstacle) bool { return o.RangeId == 1 && o.Reason == "history" })
		})
		w.window = 0
		require.NoError(t, w.decommission(id, true))
		w.must(15*time.Minute, "balance", func() bool { return w.replicated(3) && w.balanced() })
	})
}

// TestL6NewStoreAtTheAddressOfASilentOne: a replaced disk is repaired at once. Nodes that get each other's addresses are
// waited for.
func TestL6NewStoreAtTheAddressOfASilentOne(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.operated("", "", "", "")
		slow, quick := w.home%4+1, (w.home+1)%4+1
		w.kill(slow)
		w.kill(quick)
		w.run(6 * time.Second)
		w.revive(quick)
		address := w.stores[slow].info.Address
		w.stores[quick].describe(func(info *locuspb.NodeInfo) { info.Address = address })
		require.NoError(t, w.ask(func(d *Driver, done func(error)) {
			d.Join(&locuspb.JoinRequest{Node: w.stores[quick].info}, func(_ *locuspb.JoinResponse, err error) { done(err) })
		}))
		w.run(time.Minute)
		require.Equal(t, "suspect", w.of(slow).State)
		w.stores[quick].describe(func(info *locuspb.NodeInfo) { info.Address = "elsewhere:1" })
		w.joinLatest("node-5", address)
		w.must(30*time.Second, "the repair", func() bool { return w.on(slow) == 0 })
	})
}

// TestKeyspaceIsCreatedBesideASilentNode: with five replicas and a silent fifth node, the creation would take five minutes.
func TestKeyspaceIsCreatedBesideASilentNode(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.operated("", "", "", "", "")
		tail, _ := w.driver.core.cl.tile().at(keys.KeyspacePrefix(1000))
		for id, s := range w.stores {
			if _, has := tail.desc.On(id); !has && id != w.home {
				s.up, s.downAt = false, w.now
				break
			}
		}
		made := false
		w.create(&locuspb.CreateKeyspaceRequest{Name: "five", Replicas: 5}, func(*locuspb.Keyspace) { made = true })
		w.must(30*time.Second, "the keyspace", func() bool { return made })
	})
}

// TestSafeToStop: a node is not safe to stop once another has missed its heartbeats, or drains.
func TestSafeToStop(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.operated("", "", "")
		id, other := w.home%3+1, (w.home+1)%3+1
		s := w.nodeStatus(id)
		require.True(t, s.SafeToStop && s.Leases > 0 && s.KeptLeases == 0 && s.Replicas == uint64(len(w.ranges)), "%v", s)

		w.stores[other].describe(func(info *locuspb.NodeInfo) { info.Draining, info.ClockOff = true, true })
		w.run(2 * time.Second)
		require.Equal(t, fmt.Sprintf("%s is draining too", other), w.nodeStatus(id).Unsafe[0].Reason)
		status, err := w.driver.Status()
		require.NoError(t, err)
		require.Empty(t, status.ClockOff)

		w.stores[other].describe(func(info *locuspb.NodeInfo) { info.Draining, info.ClockOff = false, false })
		w.run(2 * time.Second)
		w.kill(other)
		w.run(2100 * time.Millisecond)
		s = w.nodeStatus(id)
		require.False(t, s.SafeToStop)
		require.Equal(t, fmt.Sprintf("%s is silent", other), s.Unsafe[0].Reason)
		require.Equal(t, uint64(len(w.ranges)), s.UnsafeRanges)
	})
}

// TestSafeToStopWhileLeasesMove: the old leaseholder reports first, and the new one knows nothing of its followers yet.
func TestSafeToStopWhileLeasesMove(t *testing.T) {
	w := newWorld(t, 1, false)
	w.operated("", "", "")
	r, cl := w.ranges[2], &w.driver.core.cl
	safe := func() bool {
		s, err := w.driver.NodeStatus(r.leader)
		require.NoError(t, err)
		return s.SafeToStop
	}
	now, next := w.driver.core.o.Now(), r.leader%3+1
	leader := cl.nodes[r.leader]
	cl.takeReplicas(now, leader, &locuspb.HeartbeatRequest{Clock: leader.clock, Base: leader.clock, Released: []uint64{2}})
	require.True(t, safe())
	m := w.report(r)
	m.Term, m.Progress = m.Term+1, nil
	cl.report(now, next, m)
	require.True(t, safe())
	cl.ranges[2].former.until = now
	require.False(t, safe(), "its followers have not answered it in time")
}

// Rule T16 after a restart of all nodes: store 3 is gone, and nobody reports the keyspaces 2 and 3, which have been dropped.
func TestT16WhatTheDriverMustKnow(t *testing.T) {
	gap := keys.Span{Start: keys.KeyspacePrefix(2), End: keys.KeyspacePrefix(4)}
	descriptor := func(stores ...ids.StoreID) []*topology.Descriptor {
		d := &topology.Descriptor{ID: 7, Span: gap}
		for _, s := range stores {
			d.Replicas = append(d.Replicas, topology.Replica{ID: ids.ReplicaID(s), Store: s, Role: topology.Voter})
		}
		return []*topology.Descriptor{d}
	}
	for name, c := range map[string]struct {
		known                []*topology.Descriptor
		held                 []uint64 // by store 2
		silent, exists, lost bool
	}{
		"nobody knows the range":                    {lost: true},
		"its only store has left":                   {known: descriptor(3), lost: true},
		"a silent node may have a newer descriptor": {known: descriptor(3), silent: true},
		"a node has a replica of an unknown range":  {held: []uint64{7}},
		"the stores that stay are a majority":       {known: descriptor(1, 2, 3), held: []uint64{7}},
		"one of the keyspaces has not been dropped": {exists: true},
	} {
		t.Run(name, func(t *testing.T) {
			rec := newTable()
			rec.records[string(recordKey(keyVersion))] = putMessage(nil, &locuspb.ClusterVersion{Number: uint32(version.Placement)}).Value
			b := started(t, rec)
			b.core.cat.nextKeyspace = 4
			info := func(id uint64) *locuspb.NodeInfo {
				return &locuspb.NodeInfo{StoreId: id, NodeId: fmt.Sprint("n", id), Address: fmt.Sprint("a", id), Supports: uint32(version.Supported)}
			}
			for _, id := range []uint64{2, 3} {
				b.core.cl.admit(0, info(id))
				b.core.cat.putStore(info(id))
			}
			b.core.setLeave(3, &locuspb.Leave{StoreId: 3, Left: c.exists})
			if c.exists {
				b.core.cat.putSpace(&locuspb.Keyspace{Id: 3, Name: "k"})
			}
			b.Remember(c.known)
			for range 60 {
				b.now += time.Second
				_, err := b.Heartbeat(&locuspb.HeartbeatRequest{Node: info(1), Clock: uint64(b.now), Leading: []*locuspb.RangeReport{
					report(1, keys.Span{End: gap.Start}, 1, 1, 1, 1), report(2, keys.Span{Start: gap.End}, 1, 1, 1, 1),
				}})
				require.NoError(t, err)
				if !c.silent {
					_, err = b.Heartbeat(&locuspb.HeartbeatRequest{Node: info(2), Clock: uint64(b.now), Holding: c.held})
					require.NoError(t, err)
				}
				b.Tick()
			}
			require.True(t, b.core.cat.leaves[3].Left)
			require.Equal(t, c.lost, slices.ContainsFunc(b.core.lost.spans, gap.Equal))
			require.Equal(t, c.exists, b.core.status().Unavailable > 0)
			require.Equal(t, c.lost, b.core.status().Ranges == 2)
			require.Equal(t, c.exists, b.core.unreportedKeyspaces() == "; they belong to k")
			resp := &locuspb.HeartbeatResponse{}
			b.core.addMap(b.core.since, resp, 0)
			require.Equal(t, c.exists, len(resp.Routes) == 0, "the map is held back at the beginning of the term")
		})
	}
}

// TestNewRecordsNeedTheirVersion: an older driver would forget a decommission, and drop the rules of a keyspace.
func TestNewRecordsNeedTheirVersion(t *testing.T) {
	w := newWorld(t, 1, false)
	w.join("node-2")
	w.run(20 * time.Second)
	for _, err := range []error{w.decommission(2, false), w.alter(&locuspb.AlterKeyspaceRequest{Name: "default"})} {
		require.ErrorContains(t, err, "locus upgrade finish")
		require.Equal(t, api.CodeInvalidArgument, api.CodeOf(err), "clients would repeat the request until their deadline")
	}
	w.damage(2, 2)
	w.run(20 * time.Second)
	require.Nil(t, w.records[string(leaveKey(2))])
	require.Nil(t, w.records[string(recordKey(keyRepair))])
}

// damage makes a store report its replica of a range as damaged, and returns the replica.
func (w *world) damage(store ids.StoreID, id ids.RangeID) ids.ReplicaID {
	rep, _ := w.ranges[id].desc.On(store)
	w.stores[store].describe(func(info *locuspb.NodeInfo) {
		info.Checks = &locuspb.Checks{Damaged: append(info.GetChecks().GetDamaged(), &locuspb.DamagedReplica{RangeId: uint64(id), ReplicaId: uint64(rep.ID)})}
	})
	return rep.ID
}

// TestRepairIsNotRepeated: a check that calls each new replica damaged must not copy the range for a whole day.
func TestRepairIsNotRepeated(t *testing.T) {
	w := newWorld(t, 1, false)
	w.operated("", "", "")
	store := w.ranges[2].leader%3 + 1
	first := w.damage(store, 2)
	w.rest()
	second := w.damage(store, 2)
	w.rest()
	now, _ := w.ranges[2].desc.On(store)
	require.NotEqual(t, first, second)
	require.Equal(t, second, now.ID)
}

// A single refusal, such as that of a leader which has not heard its followers yet, must not stall a decommission for keptFor.
func TestDecommissionRetriesARefusedRemovalSoon(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.operated("", "", "", "")
		w.refusals = 1
		require.NoError(t, w.decommission(4, false))
		w.awaitLeft(4, keptFor*3/4, 3)
		require.Zero(t, w.refusals)
	})
}
