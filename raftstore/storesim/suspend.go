package storesim

import (
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/witness"
)

// suspend pauses the machine of a register's leaseholder together with its clocks, as a hypervisor does (rule D15). A
// client reads the register before the pause, so that there is a lease, and again right after it. That client has seen no
// timestamp in between, and it knows of no other leaseholder. Another client writes the register during the pause.
func (r *run) suspend() {
	c, w := r.c, r.c.W
	if r.jumped != nil || c.lull.active || !r.replicated() { // as in jump
		return
	}
	key := r.keys[w.Rand.IntN(len(r.keys))]
	at := slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.holdsLease(key) })
	if at < 0 {
		return
	}
	n := c.Nodes[at]
	r.jumped = n
	reader := r.addClient(0, key)
	read := func() { reader.get(key, w.Chance(0.3), func() {}) }
	const warmUp = 600 * time.Millisecond
	for at := time.Duration(0); at < warmUp; at += warmUp / 4 {
		w.After(at, "a read before a pause", read)
	}

	proc := n.proc
	w.After(warmUp, "suspend", func() {
		if proc.Ended() || proc.Paused() {
			r.jumped = nil
			return
		}
		c.Stats.Suspensions++
		w.After(2500*time.Millisecond, "writes during a pause", func() {
			if r.chaos && !c.lull.active {
				r.addClient(6, key).Start()
			}
		})
		proc.Pause()
		n.suspended = true
		n.clock.Stop()
		for _, other := range c.Nodes { // so it does not learn of its successor at once
			c.Cut(other.ID, n.ID)
		}
		w.After(w.Between(time.Second, 8*time.Second), "resume", func() {
			n.clock.Start()
			proc.Resume()
			read()
			w.After(w.Between(0, 2*time.Second), "the time service notices", func() {
				n.suspended = false
				n.clock.Discipline(c.Faults.Skew)
				c.Heal()
				w.After(staleClockTime, "clock is known to be back", func() { r.jumped = nil })
			})
		})
	})
}

// addClient adds a client that knows one register to the run.
func (r *run) addClient(operations int, key []byte) *Client {
	cl := NewClient(r.c, 100+len(r.clients), operations, 20*time.Millisecond, [][]byte{key}, r.counter)
	cl.ttlKeys = r.clients[0].ttlKeys
	r.clients = append(r.clients, cl)
	return cl
}

// holdsLease reports whether the store runs, and is the leaseholder of a key.
func (n *Node) holdsLease(key []byte) bool {
	if !n.Up() {
		return false
	}
	info, ok := n.Store.Lookup(key)
	return ok && info.Leaseholder
}

// callerClock returns the clock of a client, which is never paused.
func (c *Cluster) callerClock() *locuspb.CallerClock {
	return &locuspb.CallerClock{Machine: ^uint64(0), Monotonic: int64(c.W.Now())}
}

// callerClock returns the clock of a store that sends a request.
func (n *Node) callerClock() *locuspb.CallerClock {
	return &locuspb.CallerClock{Machine: uint64(n.ID), Monotonic: int64(n.clock.Monotonic())}
}

// caller identifies the stream of a client or of a store.
type caller struct {
	client *Client
	store  ids.StoreID
}

// observe gives a request that has arrived its witness.
func (n *Node) observe(req *locuspb.Request, from caller, clock *locuspb.CallerClock) {
	if n.callers[from] == nil {
		n.callers[from] = &witness.Stream{}
	}
	req.Witness = n.callers[from].Observe(clock, uint64(n.ID), n.clock.Monotonic())
}
