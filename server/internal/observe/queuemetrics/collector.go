// Package queuemetrics exports the depth, the oldest job and the dead letters of each work queue whose range this node
// leads, so that a queue has one series in the cluster.
//
// It works only during a scrape, and reads the local replicas without a quorum, so it wakes no range. It measures a
// range again only after a write, or when a job has become due.
package queuemetrics

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/inventory"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/record/packed"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/queuefmt"
	"github.com/locuskv/locus/internal/text/recordtext"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
)

const (
	// maxNamed bounds the queues that have series of their own. The others share those with empty labels.
	maxNamed = 100
	// scrapeTime is the time after which a scrape measures no further range. The next one begins with those that are left.
	scrapeTime = 250 * time.Millisecond
	// rest is how many times longer than the last measuring the pause after it is, however often the node is scraped.
	rest = 10
	// ordinaryRest is the time between searches of a range that has much data and no queue.
	ordinaryRest = 10 * time.Minute
)

var (
	jobs = prometheus.NewDesc("locus_queue_jobs",
		"Jobs of a work queue whose range this node leads, by state: ready, delayed or in_flight. Beyond 100 queues, the rest share empty labels.",
		[]string{"keyspace", "queue", "state"}, nil)
	oldest = prometheus.NewDesc("locus_queue_oldest_ready_seconds",
		"How long the oldest job that a worker could claim has waited.", []string{"keyspace", "queue"}, nil)
	dead = prometheus.NewDesc("locus_queue_dead_letters", "Dead letters of a work queue.", []string{"keyspace", "queue"}, nil)
)

// Collector is a prometheus.Collector.
type Collector struct {
	store *raftstore.Store
	cmap  *clustermap.Map
	clock *hlc.Clock
	mu    struct {
		sync.Mutex
		ranges map[ids.RangeID]*candidate
		next   time.Time // nothing is measured before
	}
}

// candidate is a range that is led here, in a keyspace that can hold queues.
type candidate struct {
	raftstore.RangeInfo
	keyspace *locuspb.Keyspace
	siblings int // the local replicas of the keyspace

	// The last measurement.
	queues   []inventory.Queue
	measured ids.Index // the applied index
	due      int64     // when a job becomes ready, in Unix milliseconds
	next     time.Time // the range is not measured before
}

// New returns the collector of a store. It does no I/O.
func New(store *raftstore.Store, cmap *clustermap.Map, clock *hlc.Clock) *Collector {
	return &Collector{store: store, cmap: cmap, clock: clock}
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- jobs
	ch <- oldest
	ch <- dead
}

// Collect implements prometheus.Collector.
func (c *Collector) Collect(ch chan<- prometheus.Metric) {
	now := c.clock.Now().Millis()
	for _, q := range bounded(c.queues(now), now) {
		gauge := func(d *prometheus.Desc, value float64, state ...string) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, append([]string{q.Keyspace, recordtext.Printable([]byte(q.Name))}, state...)...)
		}
		gauge(jobs, float64(q.Ready), "ready")
		gauge(jobs, float64(q.Delayed), "delayed")
		gauge(jobs, float64(q.InFlight), "in_flight")
		gauge(oldest, q.Age(now))
		gauge(dead, float64(q.Dead))
	}
}

// bounded returns up to maxNamed queues, and one without a name that sums up the others. It prefers those that an alert
// may soon be about. Otherwise it chooses by name, so that the series do not change from one scrape to the next.
func bounded(all []inventory.Queue, now int64) []inventory.Queue {
	calm := func(q inventory.Queue) int {
		if q.Dead > 0 || q.Age(now) > time.Minute.Seconds() {
			return 0
		}
		return 1
	}
	slices.SortFunc(all, func(a, b inventory.Queue) int {
		return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Name, b.Name))
	})
	all = slices.CompactFunc(all, func(a, b inventory.Queue) bool { return a.Ref == b.Ref }) // a split or a rename is under way
	slices.SortStableFunc(all, func(a, b inventory.Queue) int { return calm(a) - calm(b) })
	named, others := min(len(all), maxNamed), inventory.Jobs{Oldest: queuefmt.Never}
	for _, q := range all[named:] {
		others.Ready = others.Ready + q.Ready
		others.Delayed = others.Delayed + q.Delayed
		others.InFlight = others.InFlight + q.InFlight
		others.Dead, others.Oldest = others.Dead+q.Dead, min(others.Oldest, q.Oldest)
	}
	return append(all[:named], inventory.Queue{Jobs: others})
}

// queues measures the ranges that have changed, as far as time allows, and returns the queues of all.
func (c *Collector) queues(now int64) (all []inventory.Queue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	began, list := time.Now(), c.candidates()
	if !began.Before(c.mu.next) {
		// Of new ranges, those of small keyspaces are the most likely to have queues.
		slices.SortFunc(list, func(a, b *candidate) int { return cmp.Or(a.next.Compare(b.next), a.siblings-b.siblings) })
		for _, r := range list {
			if (r.Applied != r.measured || r.due <= now) && !time.Now().Before(r.next) && time.Since(began) < scrapeTime {
				c.measure(r, now)
			}
		}
		c.mu.next = time.Now().Add(rest * max(0, time.Since(began)-scrapeTime/10))
	}
	for _, r := range list {
		for _, q := range r.queues {
			q.Keyspace = r.keyspace.Name
			all = append(all, q)
		}
	}
	return all
}

// candidates brings c.mu.ranges up to date, and returns them.
func (c *Collector) candidates() (list []*candidate) {
	known := c.mu.ranges
	c.mu.ranges = make(map[ids.RangeID]*candidate)
	for _, k := range c.cmap.Keyspaces() {
		layout := message.Layout(k)
		if k.Dropped || keys.ForRestores(k.Name) || client.GroupRule(layout.Group) != inventory.QueueGroups && layout.Group.Elements != 1 {
			continue
		}
		replicas := c.store.RangesIn(queueSpan(layout))
		for _, info := range replicas {
			if !info.Leaseholder {
				continue
			}
			r := known[info.Descriptor.ID]
			if r == nil || r.keyspace.Id != k.Id || r.Descriptor.Epoch.Bounds != info.Descriptor.Epoch.Bounds {
				r = new(candidate)
			}
			r.RangeInfo = info
			r.keyspace = k
			r.siblings = len(replicas)
			c.mu.ranges[info.Descriptor.ID], list = r, append(list, r)
		}
	}
	return list
}

// queueSpan returns the part of a keyspace that can have queues.
func queueSpan(layout keys.Layout) keys.Span {
	if layout.Group.Elements == 1 {
		return keys.PrefixSpan(layout.Encode([]byte(appfmt.Queues)))
	}
	return layout.All()
}

// measure keeps the last measurement if the range can't be read, as during a split.
func (c *Collector) measure(r *candidate, now int64) {
	scan := c.scanner(r)
	budget := new(inventory.Budget)
	due := int64(queuefmt.Never)
	found, more, err := inventory.FindQueues(scan, nil, inventory.MaxListed)
	queues := make([]inventory.Queue, len(found))
	for i := 0; i < len(found) && err == nil; i++ {
		queues[i].Name = found[i].Name()
		queues[i].Jobs, err = inventory.CountJobs(scan, found[i], now, budget)
		due = min(due, queues[i].NextDue)
	}
	r.next = time.Now()
	if err == nil {
		r.queues = queues
		r.measured = r.Applied
		r.due = due
	}
	if more && len(found) == 0 {
		r.next = r.next.Add(ordinaryRest)
	}
}

func (c *Collector) scanner(r *candidate) inventory.Scanner {
	layout := message.Layout(r.keyspace)
	return func(s inventory.Scan, visit func(client.Item) bool) error {
		span := queueSpan(layout)
		if s.Prefix != nil {
			span = keys.PrefixSpan(layout.Encode(s.Prefix))
		}
		if s.After != nil {
			span.Start = keys.Next(layout.Encode(s.After))
		}
		for span, left := span.Intersect(r.Descriptor.Span), uint64(s.Limit); !span.Empty() && left > 0; {
			done := make(chan *locuspb.Response, 1)
			c.store.Do(&locuspb.Request{
				RangeId: uint64(r.Descriptor.ID), BoundsEpoch: r.Descriptor.Epoch.Bounds,
				Consistency: &locuspb.Consistency{Level: locuspb.ConsistencyLevel_EVENTUAL},
				Op:          &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: api.SpanToProto(span), Limit: left, MaxBytes: 256 << 10, KeysOnly: s.KeysOnly}},
			}, func(resp *locuspb.Response) { done <- resp })
			resp := <-done
			page := resp.GetScan()
			for _, batch := range page.GetBatches() {
				for records := packed.NewReader(batch); records.Next(); {
					if !visit(client.Item{Key: records.Key()[layout.HeaderLen():], Value: records.Value(), Timestamp: client.Timestamp(records.Timestamp())}) {
						return nil
					}
				}
			}
			if len(page.GetResume()) == 0 {
				return api.FromProto(resp.Error)
			}
			span.Start, left = page.Resume, left-page.Records
		}
		return nil
	}
}
