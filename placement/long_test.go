//go:build integration || long

package placement

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/topology"
)

// TestFoundersKeepHistory creates keyspaces while stores are silent for a while and come back with snapshots instead of
// their history. keepsHistory checks that the driver counts on none of their replicas.
func TestFoundersKeepHistory(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		w.window, w.founded = 10*time.Minute, map[ids.KeyspaceID]time.Duration{}
		for i := 2; i <= 6; i++ {
			w.join(fmt.Sprintf("node-%d", i))
		}
		w.must(time.Minute, "three voters everywhere", func() bool { return len(w.stores) == 6 && w.replicated(3) })
		for i := range 12 {
			victim := ids.StoreID(1 + w.rng.IntN(6))
			w.kill(victim)
			w.create(hashKeyspace(fmt.Sprintf("k%d", i), uint32(1+w.rng.IntN(4))), func(*locuspb.Keyspace) {})
			w.run(time.Duration(w.rng.IntN(15000)) * time.Millisecond)
			w.revive(victim)
			w.run(time.Duration(w.rng.IntN(15000)) * time.Millisecond)
		}
	})
}

// TestNearlyFullStoreIsDrained fills the disk of a store with other files. Its replicas move away until all ranges take
// puts again. No other disk fills, and after that nothing moves. Once the disk has much more room, balancing brings
// replicas back, once.
func TestNearlyFullStoreIsDrained(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		const capacity = 400 << 20
		w.diskStory(5, capacity)
		victim := ids.StoreID(1 + w.rng.IntN(5))
		w.mayFill[victim] = true
		w.disks[victim].other = capacity - simMinFree
		w.must(10*time.Second, "a full disk", func() bool { return w.blocked() > 0 })
		if w.rng.IntN(2) == 0 {
			w.depose()
		}
		w.must(3*time.Minute, "puts everywhere", func() bool { return w.blocked() == 0 && w.replicated(3) })
		w.must(time.Minute, "rest", func() bool { return w.now-w.lastPlan > 15*time.Second })
		from := w.now
		w.run(3 * time.Minute)
		if w.lastAdd > from {
			w.fail("replicas move to and fro")
		}

		// With a little more room than when they left, the replicas stay where they are. With much more they return.
		w.disks[victim].other = capacity - simMinFree - simMinFree/4
		w.run(time.Minute)
		if w.lastAdd > from {
			w.fail("replicas came back to a store that they would fill")
		}
		w.mayFill[victim] = false
		w.disks[victim].other = 0
		w.must(5*time.Minute, "balance", func() bool { return w.replicated(3) && w.balanced() })
		w.quiet()
	})
}

// TestSystemRangeOnAFullDisk checks that the system range also leaves a full disk if some node has no replica of it. If
// all nodes have one, its replica stays as the only one, and the status says so.
func TestSystemRangeOnAFullDisk(t *testing.T) {
	for _, nodes := range []int{4, 5} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			eachSeed(t, true, func(w *world) {
				const capacity = 400 << 20
				w.diskStory(nodes, capacity)
				voters := w.ranges[ids.SystemRange].desc.Voters()
				victim := voters[w.rng.IntN(len(voters))].Store
				w.mayFill[victim] = true
				w.disks[victim].other = capacity
				left := uint64(0)
				if nodes == systemReplicas {
					left = 1
				}
				w.must(3*time.Minute, "the status", func() bool {
					s, err := w.driver.Status()
					_, has := w.ranges[ids.SystemRange].desc.On(victim)
					return err == nil && has == (left == 1) && len(s.Full) == 1 && s.Full[0].StoreId == uint64(victim) &&
						s.Full[0].Replicas == left && !s.Full[0].Stuck && s.Full[0].SystemStays == has
				})
			})
		})
	}
}

// TestNodesNeeded: a node takes one replica of each range, and a range takes puts only when its last replica has left the
// full disks. So a full cluster of three needs three more nodes, and the status must not say that one is enough.
func TestNodesNeeded(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		const capacity = 400 << 20
		w.diskStory(3, capacity)
		for id, d := range w.disks {
			w.mayFill[id], d.other = true, capacity
		}
		for needed := uint64(3); needed > 0; needed-- {
			w.must(time.Minute, fmt.Sprint(needed, " nodes needed"), func() bool {
				s, err := w.driver.Status()
				return err == nil && s.NodesNeeded == needed && len(s.Full) == 3
			})
			id := ids.StoreID(7 - needed)
			w.join(fmt.Sprint("node-", id))
			w.must(10*time.Second, "another node", func() bool { return len(w.stores) == int(id) })
			w.disks[id] = &simDisk{capacity: capacity, kept: map[ids.RangeID]time.Duration{}}
		}
		w.must(5*time.Minute, "puts everywhere", func() bool { return w.blocked() == 0 && w.replicated(3) })
	})
}

// TestNoCopyFillsTheNextDisk leaves room on the other disks for only some of the replicas that have to move. They get
// no more than that.
func TestNoCopyFillsTheNextDisk(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		const capacity = 400 << 20
		w.diskStory(4, capacity)
		victim := ids.StoreID(1 + w.rng.IntN(4))
		w.mayFill[victim] = true
		for id, d := range w.disks {
			if id != victim { // room for one or two more above the margin
				d.other = w.stores[id].info.AvailableBytes - simMinFree*5/4 - simRangeBytes*3/2
			}
		}
		w.run(3 * time.Second)
		w.disks[victim].other = capacity
		w.run(5 * time.Minute) // lookAtDisk fails the test if another disk becomes nearly full
		s, err := w.driver.Status()
		if err != nil || len(s.Full) != 1 || !s.Full[0].Stuck {
			w.fail("status %v, %v", s, err)
		}
		if w.now-w.lastAdd < 2*time.Minute {
			w.fail("replicas still move")
		}
	})
}

// TestOnlyReplicaOnASilentStore: its decommission could never end, unless the keyspace is dropped.
func TestOnlyReplicaOnASilentStore(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.operated("", "", "", "")
		require.NoError(t, w.alter(&locuspb.AlterKeyspaceRequest{Name: "k", Changes: []string{api.AlterReplicas}, Replicas: 1}))
		w.rest()
		id := w.ranges[5].leader
		w.kill(id)
		w.run(20 * time.Second)
		require.ErrorContains(t, w.decommission(id, false), "of keyspace k has no majority without it")
		w.dropUntil("k")
		w.run(10 * time.Second)
		require.NoError(t, w.decommission(id, false))
		w.must(time.Minute, "the store to leave", func() bool {
			s, _ := w.driver.NodeStatus(id)
			return s.GetNode().GetState() == "left"
		})
	})
}

// Rule T16: a range of a dropped keyspace is lost when a majority of its stores have left, and no sooner. Later drivers know it too.
func TestT16RangesAreLostWithTheirMajority(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.operated("", "", "", "", "", "", "")
		k := keys.KeyspaceSpan(ids.KeyspaceID(w.idOf("k")))
		ours := func(r *simRange) bool { return r.desc.Span.Intersect(k).Equal(r.desc.Span) }
		var doomed *topology.Descriptor // no range of another keyspace needs both of its first two stores
		for _, r := range w.sortedRanges() {
			spared := func(rep topology.Replica) bool {
				return rep.Store != r.desc.Replicas[0].Store && rep.Store != r.desc.Replicas[1].Store
			}
			if !slices.ContainsFunc(w.sortedRanges(), func(o *simRange) bool { return !ours(o) && !o.desc.Quorum(spared) }) {
				doomed = r.desc
			}
		}
		lostAfter := func(leaves ids.StoreID) bool {
			require.NoError(t, w.decommission(leaves, false))
			w.must(2*time.Minute, "the store to leave", func() bool {
				s, _ := w.driver.NodeStatus(leaves)
				return s.GetNode().GetState() == "left"
			})
			w.depose()
			w.run(time.Minute)
			resp := &locuspb.HeartbeatResponse{}
			w.driver.step(func(c *core) { c.addMap(c.o.Now(), resp, 0) })
			require.NotEmpty(t, resp.Keyspaces)
			return slices.ContainsFunc(resp.Lost, func(s *locuspb.Span) bool { return api.SpanFromProto(s).Equal(doomed.Span) })
		}
		w.kill(doomed.Replicas[0].Store)
		w.kill(doomed.Replicas[1].Store)
		w.run(20 * time.Second)
		w.dropUntil("k")
		w.run(10 * time.Second)
		require.False(t, lostAfter(doomed.Replicas[0].Store), "the second store may come back")
		require.True(t, lostAfter(doomed.Replicas[1].Store))
		w.create(hashKeyspace("next", 12), func(*locuspb.Keyspace) {})
		w.run(time.Minute)
		added := w.joinLatest("node-8", "")
		w.must(2*time.Minute, "balancing beside the lost range", func() bool { return w.on(added) > 0 })
	})
}

// TestAlterKeyspace changes all rules while messages are lost and the driver moves, and loses the lease zone for a while.
func TestAlterKeyspace(t *testing.T) {
	all := []string{api.AlterReplicas, api.AlterZones, api.AlterLeaseZone}
	eachSeed(t, true, func(w *world) {
		w.operated("a", "a", "b", "b", "c", "c", "d")
		for want, req := range map[string]*locuspb.AlterKeyspaceRequest{
			`no node is in zone "e": the zones are a, b, c and d`: {Name: "k", Changes: all, Zones: []string{"a", "e"}},
			`no node is in zone "A"`:                              {Name: "k", Changes: all, LeaseZone: "A"},
			"its zones have 2 nodes":                              {Name: "k", Changes: all, Zones: []string{"a"}},
			"its leases in zone d, but replicas only in a and b":  {Name: "k", Changes: all, Zones: []string{"b", "a"}, LeaseZone: "d"},
			"number of replicas":                                  {Name: "k", Changes: all, Replicas: 8},
			`can't alter "color"`:                                 {Name: "k", Changes: []string{"color"}},
			"nothing":                                             {Name: "nothing"},
		} {
			require.ErrorContains(t, w.alter(req), want)
		}
		require.NoError(t, w.alter(&locuspb.AlterKeyspaceRequest{Name: "k", Changes: all, Replicas: 5, Zones: []string{"a", "b", "c"}, LeaseZone: "a"}))
		w.after(2*time.Second, w.depose)
		placed := func(ledFromA bool) bool {
			return !slices.ContainsFunc(w.sortedRanges(), func(r *simRange) bool {
				zones := ""
				for _, rep := range r.desc.Voters() {
					zones += w.stores[rep.Store].info.Zone
				}
				distinct := string(slices.Compact(slices.Sorted(slices.Values([]byte(zones)))))
				if id, _ := keys.KeyspaceOf(r.desc.Span.Start); id != 2 {
					return len(distinct) < 3
				}
				return len(r.desc.Replicas) != 5 || distinct != "abc" || (w.stores[r.leader].info.Zone == "a") != ledFromA
			})
		}
		w.must(5*time.Minute, "the rules to be kept", func() bool { return placed(true) })
		w.rest()
		status, err := w.driver.Status()
		require.NoError(t, err)
		require.Zero(t, status.Misplaced)

		w.kill(1)
		w.kill(2)
		w.must(time.Minute, "leases outside the zone", func() bool { return placed(false) })
		w.revive(1)
		w.revive(2)
		w.must(2*time.Minute, "leases to return", func() bool { return placed(true) })
		w.rest()
	})
}

// TestO15RepairsGoToOneStore: on three stores damaged replicas are made anew (rule O14), but without anybody's word only on
// one store in a day, and once in a week, whichever driver there is.
func TestO15RepairsGoToOneStore(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		w.operated("", "", "")
		follower := func(store ids.StoreID, nth int) ids.RangeID {
			return slices.DeleteFunc(w.sortedRanges()[1:], func(r *simRange) bool { return r.leader == store })[nth].desc.ID
		}
		repaired := func(id ids.RangeID, replica ids.ReplicaID) bool {
			return w.until(time.Minute, func() bool {
				_, has := w.ranges[id].desc.Replica(replica)
				return !has && w.replicated(3)
			})
		}
		pass := func(d time.Duration) {
			for _, s := range w.stores {
				s.clock += uint64(hlc.FromTime(time.Unix(0, 0).Add(d)))
			}
			w.depose()
			w.rest()
		}
		first := follower(1, 0)
		require.True(t, repaired(first, w.damage(1, first)))
		id := follower(1, 3)
		require.True(t, repaired(id, w.damage(1, id)), "another range on the same store")

		pass(time.Hour)
		id = follower(2, 5)
		replica := w.damage(2, id)
		require.False(t, repaired(id, replica), "a second store")
		w.must(time.Minute, "the alarm", func() bool {
			s, _ := w.driver.Status()
			return len(s.GetDamage()) == 1 && !s.Damage[0].Repairing && s.Damage[0].StoreId == 2
		})
		refused := w.ask(func(d *Driver, done func(error)) {
			d.TransferRange(&locuspb.TransferRangeRequest{RangeId: uint64(id), ToStore: 2}, done)
		})
		require.ErrorContains(t, refused, "is damaged", "such a transfer would wait for ever")
		w.must(2*time.Minute, "the repair on somebody's word", func() bool {
			if w.driver != nil {
				_, _ = w.driver.RepairRange(id)
			}
			_, has := w.ranges[id].desc.Replica(replica)
			return !has && w.replicated(3)
		})

		pass(48 * time.Hour)
		id = follower(1, 6)
		replica = w.damage(1, id)
		require.False(t, repaired(id, replica), "the first store again")
		pass(6 * 24 * time.Hour)
		require.True(t, repaired(id, replica), "after a week")
	})
}

// TestNoticesAreBounded lets a hundred stores die within a second. Without a pause between notices, each would have its
// own.
func TestNoticesAreBounded(t *testing.T) {
	b := started(t, newTable())
	var told []Notice
	b.core.o.OnNotice = func(n Notice) { told = append(told, n) }
	for i := range 100 {
		if _, err := b.join(fmt.Sprintf("n%d", i+2), fmt.Sprintf("a%d", i+2)); err != nil {
			t.Fatal(err)
		}
	}
	clock := uint64(1)
	pass := func(d time.Duration) {
		for end := b.now + d; b.now < end; b.now += 100 * time.Millisecond {
			clock++
			b.beat(1, clock, bootstrapped(1)...)
			b.Tick()
		}
	}
	for i := range 100 {
		b.beat(uint64(i+2), 1)
		if i%10 == 0 {
			pass(100 * time.Millisecond)
		}
	}
	pass(10 * time.Second)
	if len(told) > 0 {
		t.Fatalf("notices of a healthy cluster: %v", told)
	}
	pass(10 * time.Minute)
	named, more := 0, 0
	for _, n := range told {
		if n.Kind != StoresDead {
			t.Errorf("notice %s", noticeText(n))
		}
		named, more = named+len(n.Stores), more+n.More
	}
	if len(told) > 2 || named > 2*maxNamed || named+more != 100 {
		t.Errorf("%d notices name %d stores and count %d more", len(told), named, more)
	}
}

// TestStoppedClusterHasNoDead stops the whole cluster for an hour. Its processes either end and start again one after
// the other, or are suspended and resumed. No node may be declared dead, because no driver could have heard from any.
func TestStoppedClusterHasNoDead(t *testing.T) {
	for name, stop := range map[string]func(w *world){
		"ended": func(w *world) {
			for id := range ids.StoreID(5) {
				w.kill(id + 1)
			}
			w.run(time.Hour)
			for id := range ids.StoreID(5) {
				w.revive(id + 1)
				w.run(time.Duration(w.rng.IntN(5000)) * time.Millisecond)
			}
		},
		"stopped": func(w *world) { w.stand(time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, true, func(w *world) {
				w.fiveNodes()
				w.run(10 * time.Second)
				adds := w.lastAdd
				stop(w)
				w.until(time.Minute, func() bool {
					for id := range w.stores {
						if n := w.of(id); n != nil && n.State == "dead" {
							w.fail("%s is dead: %v", id, n)
						}
					}
					return false
				})
				if w.lastAdd != adds {
					w.fail("replicas moved")
				}
			})
		})
	}
}

// TestSplitsBySize lets a keyspace grow while messages are lost, the driver moves and a store dies. Its ranges are
// split until none is too large, none is split needlessly, and all is balanced in the end.
func TestSplitsBySize(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		w.options.DeadAfter = 10 * time.Second
		w.options.Grace = 6 * time.Second
		for i := 2; i <= 4; i++ {
			w.join(fmt.Sprintf("node-%d", i))
		}
		var ks *locuspb.Keyspace
		w.create(hashKeyspace("grows", 2), func(k *locuspb.Keyspace) { ks = k })
		w.must(time.Minute, "keyspace", func() bool { return ks != nil })
		sizes := func() (least, most uint64) {
			least = math.MaxUint64
			for _, r := range w.ranges {
				if id, _ := keys.KeyspaceOf(r.desc.Span.Start); uint32(id) == ks.Id && r.desc.Span.End != nil {
					_, _, bytes := w.size(r)
					least, most = min(least, bytes), max(most, bytes)
				}
			}
			return least, most
		}
		for step := range 5 { // up to 2^3 times two ranges of the largest size
			w.density = simMaxRange >> (16 - step)
			w.run(time.Duration(w.rng.IntN(3000)) * time.Millisecond)
			switch step {
			case 2:
				w.depose()
			case 3:
				w.kill(ids.StoreID(1 + w.rng.IntN(4)))
			}
		}
		w.must(2*time.Minute, "splits", func() bool { _, most := sizes(); return most <= simMaxRange })
		if least, _ := sizes(); least < simMaxRange/2 {
			w.fail("a range of %d bytes was split", 2*least)
		}
		for id, s := range w.stores {
			if !s.up {
				w.revive(id)
			}
		}
		w.must(3*time.Minute, "balance", func() bool { return w.replicated(3) && w.balanced() && w.heldRight() })
		w.quiet()
	})
}

// TestChaos kills and restarts stores at random, up to two of five at a time, while the driver moves and keyspaces are
// created. Once all stores are back, the cluster must become replicated, balanced and quiet.
func TestChaos(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		w.options.DeadAfter = 10 * time.Second
		w.options.Grace = 6 * time.Second
		for i := 2; i <= 5; i++ {
			w.join(fmt.Sprintf("node-%d", i))
		}
		w.must(30*time.Second, "five nodes", func() bool { return len(w.stores) == 5 })
		made := 0
		for i := range 3 {
			w.create(hashKeyspace(fmt.Sprintf("ks-%d", i), 4), func(*locuspb.Keyspace) { made++ })
		}
		w.must(time.Minute, "three voters everywhere", func() bool { return w.replicated(3) })
		w.disturb(2 * time.Minute)
		for id, s := range w.stores {
			if !s.up {
				w.revive(id)
			}
		}
		w.must(2*time.Minute, "keyspaces", func() bool { return made == 3 })
		w.must(3*time.Minute, "recovery", func() bool { return w.replicated(3) && w.balanced() && w.heldRight() })
		w.quiet()
	})
}
