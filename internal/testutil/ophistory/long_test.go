//go:build integration || long

package ophistory

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

// serializable tries every order of the transactions that agrees with real time.
func serializable(rest []Transaction, state map[string][]uint64) bool {
	if !slices.ContainsFunc(rest, func(t Transaction) bool { return t.Outcome == Committed }) {
		return true
	}
	for i, t := range rest {
		ok := t.Outcome != Aborted &&
			!slices.ContainsFunc(rest, func(u Transaction) bool { return u.Outcome == Committed && u.Return < t.Call })
		next := maps.Clone(state)
		for _, s := range t.Steps {
			if s.Append != 0 {
				next[s.Key] = append(slices.Clip(next[s.Key]), s.Append)
			} else {
				ok = ok && slices.Equal(s.List, next[s.Key])
			}
		}
		if ok && serializable(slices.Delete(slices.Clone(rest), i, i+1), next) {
			return true
		}
	}
	return false
}

// damage changes the outcome, the interval or one read of a transaction.
func damage(rng *rand.Rand, t *Transaction) {
	s := &t.Steps[rng.IntN(len(t.Steps))]
	s.List = slices.Clone(s.List)
	n := len(s.List)
	switch rng.IntN(6) {
	case 0:
		t.Outcome = Outcome(rng.IntN(3))
	case 1:
		t.Call = Instant(50 + rng.IntN(150))
		t.Return = t.Call + 5
	case 2:
		s.List = append(s.List, 1+rng.Uint64N(8))
	case 3:
		rng.Shuffle(n, func(i, j int) { s.List[i], s.List[j] = s.List[j], s.List[i] })
	default:
		s.List = s.List[:rng.IntN(n+1)]
	}
}

// On small histories, the verdict is that of an exhaustive search, and the same each time.
func TestAppendsAgainstAllOrders(t *testing.T) {
	wrong := 0
	const histories = 30_000
	for seed := range uint64(histories) {
		rng := rand.New(rand.NewPCG(seed, 1))
		ts := serialHistory(rng, 2+rng.IntN(5), 2)
		for range 1 + rng.IntN(3) {
			damage(rng, &ts[rng.IntN(len(ts))])
		}
		err := CheckAppends(ts)
		if want := serializable(ts, map[string][]uint64{}); want != (err == nil) {
			t.Fatalf("seed %d: serializable: %v, but got %v for %v", seed, want, err, ts)
		}
		if again := CheckAppends(ts); fmt.Sprint(again) != fmt.Sprint(err) {
			t.Fatalf("seed %d: first %v, then %v", seed, err, again)
		}
		if err != nil {
			wrong++
		}
	}
	if wrong < histories/10 {
		t.Errorf("only %d of %d histories are wrong", wrong, histories)
	}
}

// TestReductionKeepsTheVerdict compares the verdict with porcupine's on the unreduced history, for random histories.
func TestReductionKeepsTheVerdict(t *testing.T) {
	cases := 30_000
	if testing.Short() {
		cases = 3_000
	}
	var count [2]int // rejected, accepted
	unsure := 0
	for seed := range cases {
		rng := rand.New(rand.NewPCG(uint64(seed), 1))
		ops := play(rng, 3+rng.IntN(11))
		if seed%4 == 0 {
			require.Equal(t, porcupine.Ok, whole(ops), "seed %d: a register did this", seed)
		}
		for range 2 * (seed % 4) {
			mutate(rng, ops)
		}
		want := whole(ops)
		got, _ := judge(ops, stepLimit)
		if got != want {
			for _, o := range ops {
				t.Logf("[%d, %d] %s", o.Call, o.Return, Describe(o.Input, o.Output))
			}
		}
		require.Equal(t, want, got, "seed %d", seed)
		if want == porcupine.Ok {
			count[1]++
		} else {
			count[0]++
		}
		for i := range ops {
			if ops[i].Output.Unknown {
				unsure++
				break
			}
		}
	}
	t.Logf("%d refused, %d passed, %d with unknown outcomes", count[0], count[1], unsure)
	require.Greater(t, count[0], cases/5)
	require.Greater(t, count[1], cases/5)
	require.Greater(t, unsure, cases/2)
}
