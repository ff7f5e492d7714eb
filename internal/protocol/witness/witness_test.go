package witness

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
)

const (
	node, elsewhere = 1, 2
	lease           = 940 * time.Millisecond
	ms              = time.Millisecond
)

func clock(machine uint64, at time.Duration) *locuspb.CallerClock {
	return &locuspb.CallerClock{Machine: machine, Monotonic: int64(at)}
}

// vouches is the store's part of rule D15, for a lease that began at a time of the node's clock.
func vouches(w *locuspb.Witness, began time.Duration) bool {
	return w.GetSince() != 0 && time.Duration(w.Since) < began && time.Duration(w.At) < began+lease
}

func TestCallersThatAreNoWitness(t *testing.T) {
	for name, c := range map[string]struct {
		machine, own uint64
		silent       bool
	}{
		"no clock":             {own: node, silent: true},
		"the caller has no ID": {own: node},
		"the node has no ID":   {machine: elsewhere},
		"the same machine":     {machine: node, own: node},
	} {
		var s Stream
		var w *locuspb.Witness
		for now := time.Hour; now < time.Hour+time.Second; now += 100 * ms {
			sent := clock(c.machine, now)
			if c.silent {
				sent = nil
			}
			w = s.Observe(sent, c.own, now)
		}
		require.Zero(t, w.Since, name)
	}
}

// A caller that reads at any pace up to one read in 5 s can use a lease that is renewed when half of it is left.
func TestASteadyCallerVouches(t *testing.T) {
	for _, every := range []time.Duration{ms, 100 * ms, 449 * ms, 451 * ms, 2 * time.Second, 5 * time.Second} {
		var s Stream
		for passed := time.Duration(0); passed < time.Minute; passed += every {
			now := time.Hour + passed
			w := s.Observe(clock(elsewhere, passed), node, now)
			require.True(t, passed < lease || vouches(w, now-lease/2), "every %s, after %s", every, passed)
		}
	}
}

// After a long silence the first read takes a round, and the next one can use the lease of that round.
func TestACallerVouchesSoonAfterASilence(t *testing.T) {
	var s Stream
	s.Observe(clock(elsewhere, 0), node, time.Hour)
	s.Observe(clock(elsewhere, time.Minute), node, time.Hour+time.Minute)
	w := s.Observe(clock(elsewhere, time.Minute+100*ms), node, time.Hour+time.Minute+100*ms)
	require.True(t, vouches(w, time.Hour+time.Minute+ms))
}

// The caller sleeps for 10 s with its clock. Then the node begins a lease, and is paused for 5 s.
func TestACallersLossDoesNotHideTheNodes(t *testing.T) {
	var s Stream
	s.Observe(clock(elsewhere, 0), node, time.Hour)
	began := time.Hour + 11*time.Second
	require.False(t, vouches(s.Observe(clock(elsewhere, 6200*ms), node, began+200*ms), began))
}

// Whatever the delays, the drift and the pauses of the node are, a witness vouches only for a lease that was valid
// when the message was sent. The caller's clock is right, and the node's runs fast or slow.
func TestNoWitnessOutlastsALease(t *testing.T) {
	const electionTimeout = time.Second
	vouched := 0
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		upTo := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
		rate := 1 + MaxDrift*(2*rng.Float64()-1)
		var s Stream
		var caller, callerAtGrant, ownAtGrant time.Duration
		own := time.Hour
		for range 500 {
			step := upTo([]time.Duration{10 * ms, 500 * ms, 3 * time.Second}[rng.IntN(3)])
			caller += step
			if rng.IntN(8) > 0 { // otherwise the node is paused
				own += time.Duration(rate * float64(step))
			}
			if rng.IntN(4) == 0 {
				callerAtGrant, ownAtGrant = caller, own
			}
			behind := upTo([]time.Duration{ms, ms, 2 * time.Second}[rng.IntN(3)])
			sent := caller - behind
			if vouches(s.Observe(clock(elsewhere, sent), node, own), ownAtGrant) {
				vouched++
				require.Less(t, sent-callerAtGrant, electionTimeout, "seed %d", seed)
			}
		}
	}
	require.Greater(t, vouched, 1000)
}

func TestSameMachine(t *testing.T) {
	require.True(t, SameMachine(clock(node, 5*ms), node, 4*ms, 6*ms))
	require.False(t, SameMachine(clock(node, 9*ms), node, 4*ms, 6*ms), "a clone has another clock")
	require.False(t, SameMachine(clock(elsewhere, 5*ms), node, 4*ms, 6*ms))
	require.False(t, SameMachine(clock(0, 5*ms), 0, 4*ms, 6*ms))
	require.False(t, SameMachine(nil, node, 0, 6*ms))
}

func TestBoth(t *testing.T) {
	early, late := &locuspb.Witness{At: 5, Since: 3}, &locuspb.Witness{At: 7, Since: 2}
	require.EqualExportedValues(t, &locuspb.Witness{At: 7, Since: 3}, Both(early, late))
	require.Zero(t, Both(early, &locuspb.Witness{At: 6}).Since)
	require.Nil(t, Both(early, nil))
}
