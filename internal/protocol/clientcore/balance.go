package clientcore

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
)

// Policy says how a store is chosen for requests that more than one store can serve: calls that touch no key,
// reads that allow staleness, and reads of old snapshots.
type Policy uint8

const (
	// LeastOutstanding chooses two stores at random and takes the one with fewer unanswered requests (Mitzenmacher,
	// "The Power of Two Choices in Randomized Load Balancing", 2001). For gets it also considers how long the two
	// take to answer (latency.go).
	LeastOutstanding Policy = iota
	// Random takes a random store.
	Random
	// RoundRobin takes one store after another, in proportion to their weights.
	RoundRobin
)

// store is what a Core knows about one store.
type store struct {
	id          ids.StoreID
	outstanding int
	weight      int
	// credit is the state of smooth weighted round-robin: it rises by weight whenever the store is a candidate, and
	// falls by the sum of the candidates' weights when the store is chosen.
	credit  int
	heardAt Instant // when the store answered last
	pinged  bool    // a ping is on its way
	// failures counts consecutive connection failures. Until downUntil the store is chosen last. A silent store has the
	// value never there (see ping.go).
	failures  int
	downUntil Instant
	// lastErr says why the store was down last.
	lastErr error
	// listed: the last routes response listed the store as up or suspect.
	listed bool
	// near: the store is in Options.Zone, and not in another region. inRegion: it is in Options.Region.
	near, inRegion bool
	// restUntil is the end of the pause that the store asked for when it last refused a request, or of AvoidSlowFor.
	restUntil Instant
	latency   latency
}

// oldSnapshot is the age from which a read at a timestamp may go to any replica (rule L17). Under writes a follower has
// closed what is a second old, and clocks may be half a second apart.
const oldSnapshot = 3 * time.Second

// readsOldSnapshot says whether an operation is a get or a scan at a timestamp that followers have probably closed.
//
// Rule L17: Any replica can serve an old snapshot.
// A get or scan at a timestamp more than 3 s behind the latest clock that the client has seen is routed by the
// load-balancing policy. A follower that has not closed the timestamp redirects the client to the leaseholder.
//
// Without it: a long export reads everything from the leaseholders while the followers are idle.
//
// Tests: TestL17OldSnapshotsAreReadAnywhere.
func (c *Core) readsOldSnapshot(o *op) bool {
	at := o.tmpl.GetConsistency()
	return at.GetLevel() == locuspb.ConsistencyLevel_SNAPSHOT && (o.tmpl.GetGet() != nil || o.tmpl.GetScan() != nil) &&
		hlc.Timestamp(at.Timestamp) < c.clock && c.clock.Sub(hlc.Timestamp(at.Timestamp)) > oldSnapshot
}

// balance chooses the store for an operation that all candidates can serve, nil if there are none. It modifies
// candidates. Each preference holds only among the stores that the ones before it leave, and only if it leaves one.
//
// Rule L18: Clients back off from overloaded stores.
// The load-balancing policies avoid a store for the retry delay in its rejection, up to 1 s, unless all other stores
// are being avoided too. Requests that need the leaseholder still go to it.
//
// Without it: an overloaded store rejects requests quickly, appears idle, and attracts more of them.
//
// Tests: TestL18AStoreThatRefusesRests.
//
// Rule L19: Clients prefer their own zone, and then their own region.
// With Options.Zone, the policies choose a store in that zone as long as one is up and not being avoided. A retry goes
// to a different store from the previous attempt, in another zone if necessary. Options.Region does the same for the region.
//
// Without it: two thirds of stale reads cross zones. Or every retry goes to the zone's only replica while it is being
// rebuilt.
//
// Tests: TestL19…; in client, TestZone.
func (c *Core) balance(o *op, candidates []*store) *store {
	// A retry goes elsewhere, or the only store of the client's zone would get every attempt.
	candidates = prefer(candidates, func(s *store) bool { return s != o.store })
	candidates = prefer(candidates, func(s *store) bool { return s.restUntil <= c.now }) // rule L18
	candidates = prefer(candidates, func(s *store) bool { return s.near && s.listed })   // rule L19
	candidates = prefer(candidates, func(s *store) bool { return s.inRegion && s.listed })
	if c.o.Policy == LeastOutstanding && o.tmpl.GetGet() != nil && len(candidates) > 1 {
		a, b := twoOf(c.o.Rand, candidates)
		return quicker(c.now, a, b)
	}
	return pick(c.o.Policy, c.o.Rand, candidates)
}

// prefer returns the good stores, or all if none is good. It modifies stores.
func prefer(stores []*store, good func(*store) bool) []*store {
	if !slices.ContainsFunc(stores, good) {
		return stores
	}
	return slices.DeleteFunc(stores, func(s *store) bool { return !good(s) })
}

// pick chooses a store, nil if there are no candidates. It may reorder candidates.
func pick(p Policy, rng *rand.Rand, candidates []*store) *store {
	switch {
	case len(candidates) == 0:
		return nil
	case len(candidates) == 1:
		return candidates[0]
	}
	switch p {
	case Random:
		return candidates[rng.IntN(len(candidates))]
	case RoundRobin:
		return roundRobin(candidates)
	}
	return lessBusy(twoOf(rng, candidates))
}

// twoOf returns two different stores at random. REQUIRES: there are two.
func twoOf(rng *rand.Rand, candidates []*store) (a, b *store) {
	i := rng.IntN(len(candidates))
	j := rng.IntN(len(candidates) - 1)
	if j >= i {
		j++
	}
	return candidates[i], candidates[j]
}

// lessBusy returns the store with fewer unanswered requests for its weight.
func lessBusy(a, b *store) *store {
	if b.outstanding*a.weight < a.outstanding*b.weight {
		return b
	}
	return a
}

func roundRobin(candidates []*store) *store {
	sum := 0
	best := candidates[0]
	for _, s := range candidates {
		s.credit += s.weight
		sum += s.weight
		if s.credit > best.credit {
			best = s
		}
	}
	best.credit -= sum
	return best
}
