package placement

import (
	"cmp"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

var (
	simSeeds = flag.Int("placement.seeds", 0, "number of seeds that each simulation runs; 0: 4, or 15 with LOCUS_SOAK=1")
	simSeed  = flag.Uint64("placement.seed", 1, "the first seed")
)

// eachSeed runs a test with many seeds. A failure names its seed. To run that one again:
//
//	go test -tags integration ./placement -run NAME -placement.seeds 1 -placement.seed N
func eachSeed(t *testing.T, lossy bool, story func(w *world)) {
	t.Parallel()
	for i := range cmp.Or(*simSeeds, testflag.Size(4, 15)) {
		w := newWorld(t, *simSeed+uint64(i), lossy)
		if lossy && w.seed%2 == 0 {
			w.batch = 1 // no plan has all ranges, and a recount takes several steps
		}
		story(w)
	}
}

// replicated says whether every range has the given number of voters, all on stores that are up, without learners and
// without a joint configuration. The system range must have five if there are as many stores.
func (w *world) replicated(replicas int) bool {
	up := 0
	for _, s := range w.stores {
		if s.up {
			up++
		}
	}
	for _, r := range w.ranges {
		n := replicas
		if r.desc.ID == ids.SystemRange && up >= 5 {
			n = 5
		}
		if len(r.desc.Replicas) != n || len(r.desc.Voters()) != n || r.desc.Joint() {
			return false
		}
		for _, rep := range r.desc.Replicas {
			if !w.stores[rep.Store].up {
				return false
			}
		}
	}
	return true
}

// TestNewKeyspaceIsBalanced checks that in a new cluster the leases of a new keyspace are even within about a second of
// its last split: the leaseholder gets all transfers of one plan at once, and nodes report early enough for the next
// plan.
func TestNewKeyspaceIsBalanced(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.join("node-2")
		w.join("node-3")
		w.must(8*time.Second, "three voters everywhere", func() bool { return w.replicated(3) })
		ready := false
		w.create(hashKeyspace("k", 32), func(*locuspb.Keyspace) { ready = true })
		w.must(20*time.Second, "keyspace", func() bool { return ready })
		w.must(2*time.Second, "even leases", w.balanced)
	})
}

// balanced says whether the counts of replicas, and those of leases, differ by at most 1 between stores that are up.
func (w *world) balanced() bool {
	replicas, leases := map[ids.StoreID]int{}, map[ids.StoreID]int{}
	for _, r := range w.ranges {
		leases[r.leader]++
		for _, rep := range r.desc.Replicas {
			replicas[rep.Store]++
		}
	}
	return w.spread(replicas) <= 1 && w.spread(leases) <= 1
}

func (w *world) spread(count map[ids.StoreID]int) int {
	lo, hi := 1<<30, 0
	for id, s := range w.stores {
		if s.up {
			lo, hi = min(lo, count[id]), max(hi, count[id])
		}
	}
	return hi - lo
}

// heldRight says whether each store that is up holds exactly the replicas that descriptors give it.
func (w *world) heldRight() bool {
	for id, s := range w.stores {
		for rid, rep := range s.holding {
			if in, ok := w.ranges[rid].desc.On(id); s.up && (!ok || in.ID != rep) {
				return false
			}
		}
	}
	return true
}

// quiet waits for the cluster to be balanced. It then checks that the driver soon plans nothing for a long while, and
// that the cluster is still balanced.
func (w *world) quiet() {
	w.t.Helper()
	w.must(time.Minute, "rest", func() bool { return w.balanced() && w.now-w.lastPlan > 15*time.Second })
	from := w.now
	w.run(3 * time.Minute)
	if w.lastPlan > from {
		w.fail("operators after the cluster had settled at %s", from)
	}
	if !w.balanced() || !w.heldRight() {
		w.fail("not balanced, or stores hold what they should not")
	}
}

// depose moves the lease of range 1, and with it the driver, to another store if there is one that can take it.
func (w *world) depose() {
	r := w.ranges[ids.SystemRange]
	for _, rep := range r.desc.Voters() {
		if w.stores[rep.Store].up && rep.Store != r.leader && r.filled[rep.ID] && !r.desc.Joint() {
			r.leader = rep.Store
			r.term++
			return
		}
	}
}

// create requests a keyspace until it is complete, also across changes of the driver.
func (w *world) create(req *locuspb.CreateKeyspaceRequest, done func(*locuspb.Keyspace)) {
	retry := func() { w.after(200*time.Millisecond, func() { w.create(req, done) }) }
	if w.driver == nil {
		retry()
		return
	}
	to := w.driver
	to.CreateKeyspace(req, func(ks *locuspb.Keyspace, err error) {
		if err != nil {
			if got, e := to.LookupKeyspace(req.Name); e == nil && !got.Creating {
				done(got)
				return
			}
			retry()
			return
		}
		done(ks)
	})
}

func hashKeyspace(name string, n uint32) *locuspb.CreateKeyspaceRequest {
	return &locuspb.CreateKeyspaceRequest{Name: name, Partition: 1, SplitInto: n}
}

// TestThreeNodes checks that without message loss every range has three voters within seconds of a third node's
// arrival.
func TestThreeNodes(t *testing.T) {
	eachSeed(t, false, func(w *world) {
		w.run(3 * time.Second)
		w.join("node-2")
		w.run(time.Duration(w.rng.IntN(3000)) * time.Millisecond)
		w.join("node-3")
		w.must(8*time.Second, "three voters everywhere", func() bool { return w.replicated(3) })
		w.must(20*time.Second, "balance", w.balanced)
		w.must(5*time.Second, "status", func() bool {
			s, err := w.driver.Status()
			return err == nil && s.Underreplicated == 0 && s.Unavailable == 0 && s.LiveNodes == 3 && s.WantedReplicas == 3 && s.Ranges == 3
		})
		made := false
		w.create(hashKeyspace("flights", 8), func(*locuspb.Keyspace) { made = true })
		w.must(8*time.Second, "keyspace", func() bool { return made })
		if n := len(w.ranges); n != 11 {
			w.fail("%d ranges", n)
		}
		w.must(time.Minute, "balance", w.balanced)
		w.quiet()
	})
}

// TestGrowKillRevive adds, kills and restarts nodes, while messages are lost, delayed, duplicated and reordered, and
// the driver moves.
func TestGrowKillRevive(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		made := false
		w.run(time.Second)
		w.create(hashKeyspace("flights", 6), func(*locuspb.Keyspace) { made = true })
		w.run(time.Duration(w.rng.IntN(2000)) * time.Millisecond)
		for i := 2; i <= 5; i++ {
			w.join(fmt.Sprintf("node-%d", i))
			w.run(time.Duration(w.rng.IntN(5000)) * time.Millisecond)
		}
		w.depose()
		w.must(time.Minute, "keyspace", func() bool { return made })
		w.must(time.Minute, "three voters everywhere", func() bool { return w.replicated(3) })
		w.must(3*time.Minute, "balance", func() bool { return w.balanced() && w.heldRight() })
		w.quiet()

		victim := ids.StoreID(1 + w.rng.IntN(5))
		w.kill(victim)
		killed := w.now
		w.run(20 * time.Second)
		if w.lastAdd > killed {
			w.fail("replicas replaced before the store is dead")
		}
		if w.rng.IntN(2) == 0 {
			w.depose()
		}
		w.must(2*time.Minute, "replicas replaced", func() bool { return w.replicated(3) })
		w.must(3*time.Minute, "balance", w.balanced)
		w.quiet()

		w.revive(victim)
		w.must(3*time.Minute, "balance", func() bool { return w.replicated(3) && w.balanced() && w.heldRight() })
		w.quiet()
	})
}

// disturb kills and restarts stores and moves the driver at random for a while.
func (w *world) disturb(d time.Duration) {
	for end := w.now + d; w.now < end; w.run(time.Duration(w.rng.IntN(8000)) * time.Millisecond) {
		id := ids.StoreID(1 + w.rng.IntN(5))
		down := 0
		for _, s := range w.stores {
			if !s.up {
				down++
			}
		}
		switch s := w.stores[id]; {
		case w.rng.IntN(4) == 0:
			w.depose()
		case !s.up:
			w.revive(id)
		case down < 2:
			w.kill(id)
		}
	}
}

// TestDropUnderLoss checks that the name of a dropped keyspace is free at once, that its data is deleted in steps, and
// that the next driver continues the deletion.
func TestDropUnderLoss(t *testing.T) {
	eachSeed(t, true, func(w *world) {
		w.erased = 20_000
		var first *locuspb.Keyspace
		w.run(time.Second)
		w.create(hashKeyspace("a", 3), func(ks *locuspb.Keyspace) { first = ks })
		w.must(time.Minute, "keyspace", func() bool { return first != nil })
		w.join("node-2")
		w.join("node-3")
		w.dropUntil("a")
		w.must(time.Minute, "drop", func() bool { return w.records[string(spaceKey("a"))] == nil })
		w.must(time.Minute, "three voters everywhere", func() bool { return w.replicated(3) })
		w.depose()
		var second *locuspb.Keyspace
		w.create(hashKeyspace("a", 2), func(ks *locuspb.Keyspace) { second = ks })
		w.must(time.Minute, "the name again", func() bool { return second != nil })
		if second.Id <= first.Id {
			w.fail("keyspace id %d after %d", second.Id, first.Id)
		}
		w.must(2*time.Minute, "collection", func() bool {
			_, left := w.records[string(droppedKey(first.Id))]
			return !left && w.erased == 0
		})
	})
}

func (w *world) dropUntil(name string) {
	retry := func() { w.after(200*time.Millisecond, func() { w.dropUntil(name) }) }
	if w.driver == nil {
		retry()
		return
	}
	w.driver.DropKeyspace(&locuspb.DropKeyspaceRequest{Name: name}, func(err error) {
		if err != nil && api.CodeOf(err) != api.CodeKeyspaceNotFound {
			retry()
		}
	})
}
