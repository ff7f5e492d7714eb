package check

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/locuskv/locus/client"
)

const (
	mergedKeyspace = "check-merged"
	// mergedPairs is the number of pairs of ranges that merge and split, independently of each other.
	mergedPairs = 6
	// mustMergeWithin is the length from which a run fails if it was asked for merges and had none.
	mustMergeWithin = 5 * time.Minute
)

// retention returns the retention window of the nodes. It is short in a run with merges, because ranges merge only after
// they were at rest for so long. But it must outlast the faults, or watchers would lose their positions.
func (o Options) retention() time.Duration {
	if !slices.Contains(o.Faults, Merge) {
		return defaultRetention
	}
	return min(max(o.Time/10, 30*time.Second), opTimeout)
}

// merges is the workload for merges. The other workloads write all the time, so their ranges never merge.
type merges struct {
	load  *Load
	pairs [mergedPairs]pair
	count atomic.Int64 // of acknowledged merges
}

// pair is two counters in neighbouring ranges. One goroutine uses it, through any of the clients, so the result of
// every read is known.
type pair struct {
	cells   [2]cell
	written time.Time
	// floor is the highest timestamp at which both were read.
	floor client.Timestamp
}

// cell is what is known about one counter of a pair.
type cell struct {
	key           []byte
	done, unknown int64            // increments
	timestamp     client.Timestamp // of the last acknowledged increment
}

// check returns a violation unless the counter can have a value with a timestamp. A missing record has neither.
func (c cell) check(who string, value []byte, ts client.Timestamp) error {
	n, _ := strconv.ParseInt(string(value), 10, 64)
	if n < c.done || n > c.done+c.unknown || ts < c.timestamp || c.unknown == 0 && ts != c.timestamp {
		return violates(string(c.key), "%s of %s:%s shows %q @%d after %d increments, the last @%d, and %d of unknown outcome",
			who, mergedKeyspace, c.key, value, ts, c.done, c.timestamp, c.unknown)
	}
	return nil
}

// startMerges adds the workload. REQUIRES: no fault has been injected yet.
func (l *Load) startMerges(ctx context.Context) error {
	m := &merges{load: l}
	var o client.KeyspaceOptions
	for i := range 2 * mergedPairs {
		key := fmt.Appendf(nil, "m/%02d", i)
		m.pairs[i/2].cells[i%2].key, o.SplitAt = key, append(o.SplitAt, key)
	}
	if err := l.admin.CreateKeyspace(ctx, mergedKeyspace, o); err != nil {
		return err
	}
	l.merges = m
	for i := range m.pairs {
		l.run(m.step, i)
	}
	return nil
}

// through returns the keyspace of a random client, whose routes may be from before several merges and splits.
func (m *merges) through(rng *rand.Rand) *client.Keyspace {
	return m.load.clients[rng.IntN(len(m.load.clients))].db.Keyspace(mergedKeyspace)
}

// step reads a pair. If it is at rest, step also merges or splits it.
func (m *merges) step(ctx context.Context, id, n int, rng *rand.Rand) {
	p := &m.pairs[id]
	if n == 0 {
		m.increment(ctx, p, rng)
	}
	m.read(ctx, p.cells, rng, "a get")
	if time.Since(p.written) > m.load.retention+time.Second {
		if err := m.change(ctx, p, rng); err != nil {
			m.load.errors.add("merge or split", err)
		}
	}
	m.load.sleep(time.Duration(rng.Int64N(int64(2 * time.Second))))
}

// change splits a pair that is in one range, and merges one that is in two. A snapshot must be the same before and after.
func (m *merges) change(ctx context.Context, p *pair, rng *rand.Rand) error {
	ks := m.load.admin.Keyspace(mergedKeyspace)
	ranges, err := ks.Ranges(ctx)
	if err != nil {
		return err
	}
	var in [2]client.RangeID
	for _, r := range ranges {
		for i, c := range p.cells {
			if bytes.Compare(r.Start, c.key) <= 0 {
				in[i] = r.ID
			}
		}
	}
	at, err := ks.Fresh(ctx, ks.Span(p.cells[0].key, append(bytes.Clone(p.cells[1].key), 0)))
	if err != nil {
		return err
	}
	if m.read(ctx, p.cells, rng, "a snapshot", client.AtTimestamp(at)) {
		p.floor = at
		defer m.read(ctx, p.cells, rng, "an earlier snapshot", client.AtTimestamp(at))
	}
	if in[0] == in[1] {
		_, err = ks.Split(ctx, p.cells[1].key)
		return err
	}
	return m.merge(ctx, p, in[0], rng)
}

// merge merges a pair while it reads it. Sometimes it increments the counters during the merge, or right after it.
func (m *merges) merge(ctx context.Context, p *pair, left client.RangeID, rng *rand.Rand) error {
	merging, ended := context.WithTimeout(ctx, 15*time.Second)
	result := make(chan error, 1)
	go func() {
		defer ended()
		result <- m.load.admin.MergeRange(merging, left)
	}()
	during := rng.IntN(8) == 0
	for Sleep(merging, time.Duration(rng.Int64N(int64(100*time.Millisecond)))) {
		if during && rng.IntN(4) == 0 {
			m.increment(ctx, p, rng)
		}
		m.read(ctx, p.cells, rng, "a get during a merge")
	}
	if err := <-result; err != nil {
		return err
	}
	m.count.Add(1)
	if rng.IntN(6) == 0 {
		m.increment(ctx, p, rng)
	}
	m.read(ctx, p.cells, rng, "a get after a merge")
	return nil
}

// increment adds 1 to both counters, first to that of the range which a merge freezes.
func (m *merges) increment(ctx context.Context, p *pair, rng *rand.Rand) {
	for _, c := range []*cell{&p.cells[1], &p.cells[0]} {
		r, err := addTo.Do(ctx, m.through(rng).Key(c.key), 1)
		switch m.load.outcomeOf("call in a merging range", err) {
		case ambiguous:
			c.unknown++
		case acknowledged:
			if floor := max(p.floor, c.timestamp); r.Timestamp <= floor {
				m.load.violation(c.key, "%s:%s was written at %d, after it was read or written at %d", mergedKeyspace, c.key, r.Timestamp, floor)
			}
			c.done, c.timestamp = c.done+1, r.Timestamp
			m.load.failOnViolation(c.check("an increment", strconv.AppendInt(nil, r.Value, 10), r.Timestamp))
		}
	}
	p.written = time.Now()
}

// read gets and checks both counters, and reports whether it got them.
func (m *merges) read(ctx context.Context, cells [2]cell, rng *rand.Rand, who string, opts ...client.ReadOption) bool {
	for _, c := range cells {
		item, err := m.through(rng).Get(ctx, c.key, opts...)
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			m.load.errors.add(who+" of a merging range", err)
			return false
		}
		m.load.failOnViolation(c.check(who, item.Value, item.Timestamp))
		m.load.reads.Add(1)
	}
	return true
}

// judgeMerges checks the counters on every replica.
func (l *Load) judgeMerges(ctx context.Context) error {
	if l.merges == nil {
		return nil
	}
	records, err := l.scanEqualReplicas(ctx, mergedKeyspace)
	if err != nil {
		return err
	}
	found := cut{records: records}
	for _, p := range l.merges.pairs {
		for _, c := range p.cells {
			r, _ := found.find(string(c.key))
			if err := c.check("the scan at the end", []byte(r.value), client.Timestamp(r.timestamp)); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkMerged returns an error if a long run was meant to test merges, and did not.
func (s *Summary) checkMerged() error {
	if n, asked := s.Faults[Merge]; asked && n == 0 && s.Took >= mustMergeWithin {
		return fmt.Errorf("no ranges merged in %s; the clients' errors:%s", s.Took.Round(time.Second), s.Errors)
	}
	return nil
}
