package storesim

import (
	"time"

	"github.com/locuskv/locus/internal/ids"
)

// nemesis injects faults at random for as long as chaos is set.
func (r *run) nemesis() {
	c, w := r.c, r.c.W
	w.After(w.Between(200*time.Millisecond, 5*time.Second), "nemesis", func() {
		if !r.chaos {
			return
		}
		if n := r.victim(); n != nil {
			r.injectFault(n)
		} else {
			c.Heal()
		}
		r.nemesis()
	})
}

// bursts lets all clients use one key at the same time for a moment, from time to time.
func (r *run) bursts() {
	c, w := r.c, r.c.W
	w.After(w.Between(time.Second, 12*time.Second), "faults", func() {
		if !r.chaos || c.lull.postpones(r.bursts) {
			return
		}
		c.burstUntil = w.Now() + w.Between(50*time.Millisecond, 300*time.Millisecond)
		for _, cl := range r.clients {
			cl.startSoon()
		}
		r.bursts()
	})
}

// victim draws a store. It returns nil if that store is lost.
func (r *run) victim() *Node {
	n := r.c.Nodes[r.c.W.Rand.IntN(len(r.c.Nodes))]
	if n.lost {
		return nil
	}
	return n
}

// injectFault injects a random fault into a store.
func (r *run) injectFault(n *Node) {
	c, w := r.c, r.c.W
	up := n.Up()
	switch x := w.Rand.IntN(100); {
	case x < 14 && up:
		n.crashInWrite(func() bool { return r.chaos && n.Up() }, func() { r.restartLater(n) })
	case x < 28 && up:
		n.Crash()
		r.restartLater(n)
	case x < 34: // power loss everywhere
		for _, n := range c.Nodes {
			if n.Up() {
				n.Crash()
				r.restartLater(n)
			}
		}
	case x < 52:
		r.partition(n)
	case x < 58:
		r.lag(n)
	case x < 63 && up:
		r.pause(n)
	case x < 69:
		r.suspend()
	case x < 72 && up:
		n.failDisk()
	case x < 76 && up:
		c.Stats.SlowDisks++
		n.slow = w.Now() + w.Between(time.Second, 15*time.Second)
	case x < 80 && up && c.mayLoseStore():
		r.damageLog(n, w.Chance(0.5))
	case x < 82:
		r.jump(n)
	case x < 86:
		n.clock.SetRate(w.Rand.Int64N(2*c.Faults.Drift+1) - c.Faults.Drift)
	case x < 92 && !n.jumped: // within the allowed skew
		n.clock.Jump(w.Between(-c.Faults.Skew, c.Faults.Skew))
		n.clock.Discipline(c.Faults.Skew)
	default:
		c.Heal()
	}
}

func (r *run) restartLater(n *Node) {
	c, w := r.c, r.c.W
	down := w.Between(100*time.Millisecond, 4*time.Second)
	if w.Chance(0.3) {
		down = w.Between(time.Millisecond, 200*time.Millisecond) // before the leases end that it has helped to renew
	}
	w.After(down, "restart", func() {
		if n.Up() || n.lost {
			return
		}
		c.Stats.Restarts++
		r.start(n)
	})
}

// start starts a node. If that fails, the node is tried again, or replaced if its disk is damaged.
func (r *run) start(n *Node) {
	err := n.Start()
	if bad := n.checkStart(err); bad != nil {
		r.c.violate(bad)
		return
	}
	if err != nil {
		r.storeStopped(n, err)
	}
}

// storeStopped restarts a store that stopped by itself, or replaces it if its log is damaged.
func (r *run) storeStopped(n *Node, err error) {
	c, w := r.c, r.c.W
	if bad := n.checkEnd(err); bad != nil {
		c.violate(bad)
		return
	}
	switch found, lasting := n.damaged(err); {
	case !found:
		c.Stats.DiskErrors++
		r.restartLater(n)
		return
	case !lasting:
		c.Stats.DamagedSnapshots++
		r.restartLater(n)
		return
	}
	c.Stats.Damaged++
	n.lost = true
	w.After(w.Between(100*time.Millisecond, 5*time.Second), "replacement", func() {
		fresh, err := c.add(false)
		if err != nil {
			c.violate(err)
			return
		}
		c.Stats.Replaced++
		r.start(fresh)
		if c.lull.active {
			r.chooseHome()
		}
	})
}

// damageLog flips a bit in the log of a store. If dead is set the store crashes first, and must find the damage when it
// starts. Otherwise it runs on and crashes later, so it may not find the damage before that.
func (r *run) damageLog(n *Node, dead bool) {
	if n.disk.flipped != "" {
		return
	}
	w := r.c.W
	if dead {
		n.Crash()
		r.restartLater(n)
	}
	done, err := n.flip()
	if err != nil {
		r.c.violate(err)
		return
	}
	if done && !dead {
		proc := n.proc
		proc.After(w.Between(0, 5*time.Second), "crash with a damaged disk", func() {
			n.Crash()
			r.restartLater(n)
		})
	}
}

// jump sets the wall clock of a store forward or back by an hour for a while. The store must give up its leases, and no
// timestamp may be an hour ahead (rule C4; see ledger.plausible).
func (r *run) jump(n *Node) {
	c, w := r.c, r.c.W
	// Only one clock jumps at a time, so that most clocks are right as seen from every store, and each range has
	// other stores to lead it.
	if r.jumped != nil || !r.replicated() {
		return
	}
	r.jumped = n
	c.Stats.ClockJumps++
	d := time.Hour
	if w.Chance(0.4) {
		d = -d
	}
	n.jumped = true
	if n.Up() {
		// The batch that each range is evaluating may still be completed.
		n.mayEvaluate = n.Store.Collect().EvaluatedBatches + uint64(len(n.Store.Ranges()))
		n.led = n.ledRanges()
	}
	n.clock.Jump(d)
	c.logger.Info("clock jumps", "store", n.ID, "by", d)
	w.After(w.Between(time.Second, 20*time.Second), "clock jumps back", func() {
		if n.jumped && n.Up() { // its clock has not been corrected since
			n.checkJump()
		}
		n.jumped = false
		n.clock.Discipline(c.Faults.Skew)
		w.After(staleClockTime, "clock is known to be back", func() { r.jumped = nil })
	})
}

// staleClockTime is for how long a store may still use what it heard of another store's clock: until the allowed drift
// of 5% has made that uncertain by half of the maximum offset, and a moment more for stores that are paused. If two
// clocks of three go wrong within this time, even one after the other, the wrong ones are the majority.
const staleClockTime = 6 * time.Second

// pause pauses a store's process. Its clock runs on and its messages wait.
func (r *run) pause(n *Node) {
	w, proc := r.c.W, n.proc
	if proc.Paused() {
		return
	}
	r.c.Stats.Pauses++
	proc.Pause()
	w.After(w.Between(100*time.Millisecond, 8*time.Second), "resume", proc.Resume)
}

// lag delays all messages to a store, and often drops those from it after a while. Then the store still receives
// answers from others that have already given it up.
func (r *run) lag(n *Node) {
	c, w := r.c, r.c.W
	c.Stats.Lags++
	d := w.Between(100*time.Millisecond, 1500*time.Millisecond)
	for _, other := range c.Nodes {
		c.lag[[2]ids.StoreID{other.ID, n.ID}] = d
	}
	w.After(w.Between(0, 3*time.Second), "what it says is lost", func() {
		if len(c.lag) > 0 && w.Chance(0.7) {
			for _, other := range c.Nodes {
				c.Cut(n.ID, other.ID)
			}
		}
	})
	w.After(w.Between(2*time.Second, 7*time.Second), "heal", c.Heal)
}

// partition drops the messages between a store and most others, in one direction or in both.
func (r *run) partition(n *Node) {
	c, w := r.c, r.c.W
	c.Stats.Partitions++
	both := w.Chance(0.6)
	for _, other := range c.Nodes {
		if other == n || w.Chance(0.3) {
			continue
		}
		c.Cut(n.ID, other.ID)
		if both {
			c.Cut(other.ID, n.ID)
		}
	}
	w.After(w.Between(500*time.Millisecond, 5*time.Second), "heal", c.Heal)
}
