package check

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/locuskv/locus/bench/history"
	"github.com/locuskv/locus/client"
)

const (
	// opsOfCut is the number of a goroutine's operations per snapshot. A snapshot reads about 150 records, and is kept
	// until the end of the run, because it can be checked only when all writes at or below its timestamp have ended.
	opsOfCut = 300
	// leastBetween is the minimum time between a client's snapshots.
	leastBetween = 250 * time.Millisecond
	// tail is how many of a writer's newest unique keys a snapshot reads, apart from those that are written at the same
	// time.
	tail = 16
	// remembered is how many of the newest snapshots per client are read again.
	remembered = 8
)

// cut is a consistent cut of the data: what a client read at one timestamp from all ranges.
type cut struct {
	client       int // from 1
	at           uint64
	call, answer history.Instant
	// generation is the newest generation of registers in it. The one before is also included.
	generation int
	// from has, for each prefix, the number of the first unique key of the prefix's last writer that was read.
	from [prefixes]int
	// records is sorted by key.
	records []record
	// again says that it is a second reading of a timestamp, which differs from the first.
	again bool
}

func byKey(r record, key string) int { return strings.Compare(r.key, key) }

// find returns the record of a key.
func (c *cut) find(key string) (record, bool) {
	i, ok := slices.BinarySearchFunc(c.records, key, byKey)
	if !ok {
		return record{key: key}, false
	}
	return c.records[i], true
}

// cuts collects the snapshots of all clients.
type cuts struct {
	mu     sync.Mutex
	all    []*cut
	again  int           // number of snapshots that were read again
	newest history.Event // the acknowledged write with the highest timestamp
}

// acknowledged records an acknowledged write, if its timestamp is the highest so far.
func (c *cuts) acknowledged(e history.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.Timestamp > c.newest.Timestamp {
		c.newest = e
	}
}

func (c *cuts) add(x *cut) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = append(c.all, x)
}

// list returns all snapshots, and how many of them were read again.
func (c *cuts) list() ([]*cut, int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.all), c.again
}

func (c *cuts) floor() history.Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.newest
}

// snapshot takes a fresh snapshot and reads the registers, the counters and the newest unique keys of all ranges at its
// timestamp. Every other time, it reads an older snapshot again, which may be another client's.
func (w *worker) snapshot(ctx context.Context, id, n int, rng *rand.Rand) {
	w.load.sleep(max(leastBetween, opsOfCut*w.load.every))
	if n%2 == 1 {
		w.checkFreshSpan(ctx, id)
		w.readAgain(ctx, id, rng)
		return
	}
	floor := w.load.cuts.floor()
	c := &cut{client: id + 1, call: w.load.clock.Now(), generation: max(0, int(w.load.register.generations.Load())-1)}
	for p := range c.from {
		if last := w.load.lastWriter(p); last >= 0 {
			c.from[p] = max(0, w.load.writers[last].len()-tail)
		}
	}
	snapshot, err := w.db.Snapshot(ctx)
	if err != nil {
		w.load.errors.add("snapshot", err)
		return
	}
	c.at = uint64(snapshot.Timestamp())
	if c.at < floor.Timestamp {
		w.load.fail(&Violation{Client: c.client, Reason: fmt.Errorf(
			"C2: client %d asked for a fresh timestamp in [%d,%d] and got %d, below what was acknowledged before: %s",
			c.client, c.call, w.load.clock.Now(), c.at, floor)})
		return
	}
	if err := w.readCut(ctx, c); err != nil {
		w.load.errors.add("snapshot scan", err)
		return
	}
	w.session.add(history.Event{Call: c.call, Return: c.answer, Timestamp: c.at, Name: "snapshot"})
	w.load.cuts.add(c)
}

// checkFreshSpan checks the fresh timestamp of a span. It comes from the leaseholders, whereas a snapshot asks the stores.
func (w *worker) checkFreshSpan(ctx context.Context, id int) {
	floor := w.load.lastPut.Load()
	if at, err := w.ks.Fresh(ctx, w.ks.All()); err != nil {
		w.load.errors.add("fresh timestamp", err)
	} else if uint64(at) < floor {
		w.load.fail(&Violation{Client: id + 1, Reason: fmt.Errorf(
			"C2: client %d got the fresh timestamp %d for a span in which a put at %d was acknowledged before", id+1, uint64(at), floor)})
	}
}

// sleep waits for d, or until the load stops.
func (l *Load) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-l.quit:
	case <-l.ctx.Done():
	}
}

// lastWriter returns the writer whose keys are the last of a prefix, or -1 if there is none.
func (l *Load) lastWriter(p int) int {
	for id := len(l.writers) - 1; id >= 0; id-- {
		if id%prefixes == p {
			return id
		}
	}
	return -1
}

// readCut reads the records of a snapshot. Each scan but the first crosses the boundary of two initial ranges: it reads
// the newest unique keys of one, and the counters and registers of the next.
func (w *worker) readCut(ctx context.Context, c *cut) error {
	ks := w.ks
	c.records = nil
	start := fmt.Appendf(nil, "%c/c", prefix(0))
	for p := range prefixes + 1 {
		end := []byte{prefix(prefixes-1) + 1}
		if p < prefixes {
			end = fmt.Appendf(nil, "%c/s", prefix(p))
		}
		for item, err := range ks.Scan(ctx, ks.Span(start, end), client.AtTimestamp(client.Timestamp(c.at))) {
			if err != nil {
				return err
			}
			c.take(item)
		}
		if p < prefixes {
			start = fmt.Appendf(nil, "%c/v", prefix(p))
			if last := w.load.lastWriter(p); last >= 0 {
				start = uniqueKey(last, c.from[p])
			}
		}
	}
	c.answer = w.load.clock.Now()
	for i := 1; i < len(c.records); i++ {
		if key := c.records[i].key; key <= c.records[i-1].key {
			w.load.fail(violates(key, "the snapshot at %d is not in order: %q comes after %q", c.at, key, c.records[i-1].key))
		}
	}
	return nil
}

// take adds a record if it will be checked. The values of unique keys are checked here.
func (c *cut) take(item client.Item) {
	r := record{string(item.Key), string(item.Value), uint64(item.Timestamp)}
	if g, _, ok := parseRegister(r.key); ok && g != c.generation && g != c.generation-1 {
		return
	}
	if isUnique(r.key) && r.value == string(uniqueValue(item.Key)) {
		r.value = "" // correct, so it need not be kept
	}
	c.records = append(c.records, r)
}

// isUnique says whether uniqueKey made a key.
func isUnique(key string) bool { return len(key) > 3 && key[1:3] == "/u" }

// parseRegister is the inverse of registerKey.
func parseRegister(key string) (generation, i int, ok bool) {
	if len(key) < 3 || key[1:3] != "/r" {
		return 0, 0, false
	}
	_, err := fmt.Sscanf(key[3:], "/%05d/%02d", &generation, &i)
	return generation, i, err == nil
}

// readAgain reads an earlier snapshot again. The result must be the same.
func (w *worker) readAgain(ctx context.Context, id int, rng *rand.Rand) {
	list, _ := w.load.cuts.list()
	list = slices.DeleteFunc(list[max(0, len(list)-remembered*len(w.load.clients)):], func(c *cut) bool { return c.again || !w.load.readable(c) })
	if len(list) == 0 {
		return
	}
	was := list[rng.IntN(len(list))]
	if err := w.compare(ctx, id+1, was, rng.IntN(2) == 0); err != nil {
		w.load.errors.add("snapshot again", err)
	}
}

// compare reads a snapshot again, by scans or by gets, and compares the results.
func (w *worker) compare(ctx context.Context, id int, was *cut, scans bool) error {
	now := &cut{
		client: id, at: was.at, call: w.load.clock.Now(), generation: was.generation, from: was.from, again: true,
	}
	read := w.getCut
	if scans {
		read = func(ctx context.Context, now, _ *cut) error { return w.readCut(ctx, now) }
	}
	if err := read(ctx, now, was); err != nil {
		return err
	}
	w.load.cuts.mu.Lock()
	w.load.cuts.again++
	w.load.cuts.mu.Unlock()
	if err := sameCut(was, now); err != nil {
		w.load.cuts.add(now)
		w.load.fail(err)
	}
	return nil
}

// defaultRetention is a node's default retention window.
const defaultRetention = 10 * time.Minute

// readable reports whether a snapshot is well within the retention window.
func (l *Load) readable(c *cut) bool { return time.Duration(l.clock.Now()-c.call) < l.retention*4/5 }

// readAllAgain reads the newest snapshots again, which are those from the time of the last faults.
func (l *Load) readAllAgain(ctx context.Context) {
	list, _ := l.cuts.list()
	for i, c := range list[max(0, len(list)-4*remembered):] {
		if !l.readable(c) {
			continue
		}
		client := i % len(l.clients)
		if err := l.clients[client].compare(ctx, client+1, c, i%2 == 0); err != nil {
			l.errors.add("snapshot again", err)
		}
	}
}

// getCut reads the keys of a snapshot one by one, and some keys that it does not have.
func (w *worker) getCut(ctx context.Context, now, was *cut) error {
	wanted := make(map[string]bool)
	for _, r := range was.records {
		wanted[r.key] = true
	}
	for _, key := range was.fixed() {
		wanted[key] = true
	}
	for p := range prefixes {
		if last := w.load.lastWriter(p); last >= 0 {
			wanted[string(uniqueKey(last, max(0, w.load.writers[last].len()-1)))] = true // usually newer than the snapshot
		}
	}
	for key := range wanted {
		item, err := w.ks.Get(ctx, []byte(key), client.AtTimestamp(client.Timestamp(was.at)))
		if errors.Is(err, client.ErrNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		now.take(item)
	}
	slices.SortFunc(now.records, func(a, b record) int { return byKey(a, b.key) })
	now.answer = w.load.clock.Now()
	return nil
}

// sameCut compares two readings of one snapshot.
func sameCut(was, now *cut) error {
	for _, a := range was.records {
		if b, ok := now.find(a.key); !ok || a != b {
			return violates(a.key, "as of %d client %d found %s, and client %d, later, %s", was.at, was.client, a.describe(true), now.client, b.describe(ok))
		}
	}
	for _, b := range now.records {
		if a, ok := was.find(b.key); !ok {
			return violates(b.key, "as of %d client %d found %s, and client %d, later, %s", was.at, was.client, a.describe(false), now.client, b.describe(true))
		}
	}
	return nil
}

// describe returns what a reader found of a key.
func (r record) describe(found bool) string {
	switch {
	case !found:
		return "no " + r.key
	case r.value == "":
		return fmt.Sprintf("%s @%d", r.key, r.timestamp)
	}
	return fmt.Sprintf("%s=%q @%d", r.key, r.value, r.timestamp)
}

// fixed returns the keys of the counters and registers that every snapshot reads.
func (c *cut) fixed() []string {
	var out []string
	for i := range counters {
		out = append(out, string(counterKey(i)))
	}
	for g := max(0, c.generation-1); g <= c.generation; g++ {
		for i := range registers {
			out = append(out, registerKey(g, i))
		}
	}
	return out
}
