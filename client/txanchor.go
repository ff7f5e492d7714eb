package client

import (
	"bytes"
	"hash/maphash"
	"maps"
	"slices"
	"sync"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
)

// noteTurn records how long the run has waited for a key, if the response shows that the key is contended.
func (tx *Tx) noteTurn(c claim, g *locuspb.GetResponse) {
	if !g.GetReserved() || c.always && g.WaitedUs == 0 {
		return
	}
	if tx.waited == nil {
		tx.waited = make(map[string]int64)
	}
	tx.waited[string(c.key)] = g.WaitedUs
}

// chooseAnchor moves one write to the front, so that its key needs no lock. That is the busiest key that is only added
// to, or else the most contended one, or else the busiest key that is often written without being read. Without any,
// the first write stays, unless there are many. The order of the writes names the anchor, because nodes before cluster
// version 8 do not know TransactRequest.anchor.
//
// Every copy of a commit must go to the same range, which alone has its outcome (rule B5). So this is called once, before
// the first send. A later run is another command and may choose differently, except in a procedure, whose runs are all
// anchored at its home (rule T24).
func (tx *Tx) chooseAnchor() {
	all := tx.request.Mutations
	if len(all) <= 1 {
		return
	}
	var candidates []*locuspb.Mutation
	best, most := all[0], int64(0)
	if len(all) >= manyWrites {
		best = tx.inHeaviestRange()
	}
	for _, m := range all {
		_, added := tx.adds[string(m.Key)]
		if _, read := tx.got[string(m.Key)]; added || !read && len(tx.adds) == 0 {
			candidates = append(candidates, m)
		}
		waited, contended := tx.waited[string(m.Key)]
		if _, conflicted := tx.t.busy[string(m.Key)]; (contended || conflicted) && waited+1 > most {
			best, most = m, waited+1
		}
	}
	// A conflict on a key that was not read may only mean that it is outside the anchor on which the others agree.
	_, read := tx.got[string(best.Key)]
	if m, often := tx.db.hints.writes.busiest(candidates); len(tx.adds) > 0 || often && (most == 0 || !read) {
		best = m
	}
	i := slices.Index(all, best)
	all[0], all[i] = all[i], all[0] // each key has one mutation, so their order means nothing else
}

// From manyWrites on, locks are most of the cost of a commit.
const manyWrites = 256

// inHeaviestRange returns a write in the known range whose lock would cost most. A lock and its release store each key about
// five more times, and each value once more.
func (tx *Tx) inHeaviestRange() *locuspb.Mutation {
	var spans []keys.Span
	var costs [MaxTxRanges]int
	best, most := tx.request.Mutations[0], 0
	for _, m := range tx.request.Mutations {
		i := slices.IndexFunc(spans, func(s keys.Span) bool { return s.Contains(m.Key) })
		if i < 0 {
			span, known := tx.db.driver.RangeOf(m.Key)
			if !known || len(spans) == len(costs) {
				continue
			}
			i, spans = len(spans), append(spans, span)
		}
		if costs[i] += 5*(len(m.Key)+keys.WriteOverhead) + len(m.Value); costs[i] > most {
			best, most = m, costs[i]
		}
	}
	return best
}

// writeCounts estimates which keys are busy from a DB's own transactions. The leaseholders cannot tell it, because they
// report contention only to reads.
type writeCounts struct {
	mu     sync.Mutex
	counts map[uint64]int // by the hash of a global key
	added  int            // since the counts were halved
}

const (
	// The counts are halved after halveAfter writes, which also bounds their number.
	halveAfter = 1024
	// countUpTo is the most writes of a transaction that are counted. A larger one would displace the busy keys.
	countUpTo = 64
	// A key with a count of oftenWritten is taken to be busy.
	oftenWritten = 4
	// Keys whose counts are within a factor of alikeWithin are equally busy.
	alikeWithin = 3
)

// busiest counts some writes, and returns the one with the busiest key. Of equally busy keys it takes the lowest, so
// that all clients agree on it. Otherwise two transactions would each lock the key at which the other one commits.
func (c *writeCounts) busiest(writes []*locuspb.Mutation) (best *locuspb.Mutation, often bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = make(map[uint64]int)
	}
	if c.added >= halveAfter {
		for hash := range c.counts {
			c.counts[hash] /= 2
		}
		maps.DeleteFunc(c.counts, func(_ uint64, n int) bool { return n == 0 })
		c.added = 0
	}
	most := 0
	for _, m := range writes {
		hash := maphash.Bytes(hintSeed, m.Key)
		if len(writes) <= countUpTo {
			c.counts[hash]++
			c.added++
		}
		most = max(most, c.counts[hash])
	}
	for _, m := range writes {
		busy := alikeWithin*c.counts[maphash.Bytes(hintSeed, m.Key)] >= most
		if busy && (best == nil || bytes.Compare(m.Key, best.Key) < 0) {
			best = m
		}
	}
	return best, most >= oftenWritten
}
