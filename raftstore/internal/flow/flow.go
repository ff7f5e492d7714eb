// Package flow slows writers down before the stores that they write to would have to stop them.
//
// Each store has a pressure between 0 and 1, which it tells its peers. A leaseholder admits writes at a rate that falls
// exponentially with the pressure, so the rate settles where the store keeps up, however fast its disk is:
//
//	pressure   0          0.25      0.5        0.75      1
//	Bulk       unlimited  8 MiB/s   1 MiB/s    128 KiB/s 128 KiB/s
//	Regular    unlimited  unlimited unlimited  3 MiB/s   128 KiB/s
//
// Bulk writes follow the replica with the highest pressure. Regular writes follow the leaseholder and the quickest
// majority, so that one slow follower does not delay them. Writes wait in the order of their arrival, in one queue for each
// store and class.
package flow

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/topology"
)

// Class says how early a write is slowed.
type Class uint8

// The classes of writes.
const (
	Regular Class = iota
	Bulk          // bulk writers and jobs
)

// BulkOnly is the highest pressure that slows only bulk writes.
const BulkOnly = 0.5

const (
	topRate, bottomRate = 64 << 20, 128 << 10 // bytes a second
	// maxWait bounds a queue: further writes are refused.
	maxWait = time.Second
	// quantum is the interval at which waiting writes are admitted. Those of one interval can share Raft entries.
	quantum = 10 * time.Millisecond
	// healthLifetime is how long a store's report counts. A store that is not well reports several times a second.
	healthLifetime = 3 * time.Second
)

// rate returns the bytes a second that are admitted at a pressure; +Inf if there is no limit.
func (c Class) rate(pressure float64) float64 {
	from, to := 0.0, 0.75
	if c == Regular {
		from, to = BulkOnly, 1
	}
	if pressure <= from {
		return math.Inf(1)
	}
	return topRate * math.Pow(float64(bottomRate)/topRate, min(1, (pressure-from)/(to-from)))
}

// Health is what a store reports about itself.
type Health struct {
	Pressure float64
	// Stalled says that its disk or engine makes no progress.
	Stalled bool
}

// Write is a write that asks for admission.
type Write struct {
	Class Class
	Bytes int
	// Patient writes are never refused. Their number must be bounded by their sender.
	Patient bool
	// Start is called once the write is admitted. It must not wait.
	Start func()
}

// Controller admits the writes of one store's leaseholders. It is safe for concurrent use.
type Controller struct {
	self  ids.StoreID
	now   func() time.Duration
	after func(time.Duration, func())

	limiting atomic.Bool
	delayed  atomic.Uint64

	mu     sync.Mutex
	stores map[ids.StoreID]report // only those with pressure or a stall
	queues map[queueID]*queue     // only those with a timer
}

type report struct {
	Health
	at time.Duration
}

type queueID struct {
	store ids.StoreID
	class Class
}

// queue is a token bucket with the writes that wait for it. A write is admitted while the balance is positive and may
// overdraw it, so that writes of any size pass.
type queue struct {
	waiting []Write
	bytes   int
	balance float64
	filled  time.Duration
}

// NewController returns the controller of a store. now is a monotonic clock; after calls a function later.
func NewController(self ids.StoreID, now func() time.Duration, after func(time.Duration, func())) *Controller {
	return &Controller{self: self, now: now, after: after, stores: map[ids.StoreID]report{}, queues: map[queueID]*queue{}}
}

// Report records the health of a store. The controller's own store must report regularly, which expires old reports.
func (c *Controller) Report(store ids.StoreID, h Health) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	c.stores[store] = report{h, now}
	for id, r := range c.stores {
		if r.Health == (Health{}) || now-r.at > healthLifetime {
			delete(c.stores, id)
		}
	}
	c.limiting.Store(len(c.stores) > 0)
}

// Health returns a store's last report; the zero value if there is no recent one.
func (c *Controller) Health(store ids.StoreID) Health {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stores[store].Health
}

// Limiting reports whether Admit may delay anything. It is cheap, so that callers can skip Admit.
func (c *Controller) Limiting() bool { return c.limiting.Load() }

// Delayed returns the number of writes that had to wait.
func (c *Controller) Delayed() uint64 { return c.delayed.Load() }

// Admit starts a write to a range, at once or later. It returns false, and never starts it, if too much is waiting.
func (c *Controller) Admit(d *topology.Descriptor, w Write) bool {
	c.mu.Lock()
	id := queueID{c.limiterLocked(d, w.Class), w.Class}
	rate := w.Class.rate(c.stores[id.store].Pressure)
	q := c.queues[id]
	if q == nil && !math.IsInf(rate, 1) {
		q = &queue{balance: rate * quantum.Seconds(), filled: c.now()}
		c.queues[id] = q
		c.after(quantum, func() { c.release(id, q) })
	}
	switch {
	case q == nil:
	case q.balance > 0 && len(q.waiting) == 0:
		q.balance -= float64(w.Bytes)
	case !w.Patient && float64(q.bytes) > rate*maxWait.Seconds():
		c.mu.Unlock()
		return false
	default:
		q.waiting, q.bytes = append(q.waiting, w), q.bytes+w.Bytes
		c.mu.Unlock()
		c.delayed.Add(1)
		return true
	}
	c.mu.Unlock()
	w.Start()
	return true
}

// limiterLocked returns the store whose pressure limits a class of writes to a range. A follower that is stalled counts
// for nothing, like one that is down: waiting would not help it.
func (c *Controller) limiterLocked(d *topology.Descriptor, class Class) ids.StoreID {
	stores, voters := make([]ids.StoreID, 0, 8), 0
	for _, r := range d.Replicas {
		if r.Role == topology.Learner {
			continue
		}
		voters++
		if !c.stores[r.Store].Stalled {
			stores = append(stores, r.Store)
		}
	}
	byPressure := func(a, b ids.StoreID) int { return cmp.Compare(c.stores[a].Pressure, c.stores[b].Pressure) }
	if class == Regular {
		slices.SortFunc(stores, byPressure)
		stores = stores[:min(len(stores), voters/2+1)]
	}
	return slices.MaxFunc(append(stores, c.self), byPressure)
}

// release refills a queue's bucket, and starts the writes that it covers.
func (c *Controller) release(id queueID, q *queue) {
	c.mu.Lock()
	now := c.now()
	q.balance += id.class.rate(c.stores[id.store].Pressure) * min(max(now-q.filled, 1), maxWait).Seconds()
	q.filled = now
	n := 0
	for ; n < len(q.waiting) && q.balance > 0; n++ {
		q.balance, q.bytes = q.balance-float64(q.waiting[n].Bytes), q.bytes-q.waiting[n].Bytes
	}
	admitted := slices.Clone(q.waiting[:n])
	q.waiting = slices.Delete(q.waiting, 0, n)
	if q.balance > 0 {
		delete(c.queues, id)
	} else {
		c.after(quantum, func() { c.release(id, q) })
	}
	c.mu.Unlock()
	for _, w := range admitted {
		w.Start()
	}
}
