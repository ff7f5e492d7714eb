package ophistory

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

// whole returns porcupine's verdict on the unreduced history.
func whole(ops []Operation) porcupine.CheckResult {
	model, history := plain(ops, &budget{left: 1 << 40})
	return porcupine.CheckOperationsTimeout(model, history, 0)
}

// TestReducedVerdicts has one case for each difficulty with writes of unknown outcome.
func TestReducedVerdicts(t *testing.T) {
	x := mismatch
	for _, tc := range []struct {
		name string
		ops  []Operation
		ok   bool
	}{
		{"seen by one reader, and a later one finds the value of before", []Operation{
			op(0, 1, 2, put("a"), at(1)), op(1, 3, Never, put("b"), unknown),
			op(2, 4, 5, get, saw(Of("b"), 2)), op(3, 6, 7, get, saw(Of("a"), 1)),
		}, false},
		{"seen by one reader, and one of the same time finds the value of before", []Operation{
			op(0, 1, 2, put("a"), at(1)), op(1, 3, Never, put("b"), unknown),
			op(2, 4, 6, get, saw(Of("b"), 2)), op(3, 5, 7, get, saw(Of("a"), 1)),
		}, true},
		{"seen, then gone without a delete", []Operation{
			op(1, 1, Never, put("b"), unknown), op(2, 4, 5, get, saw(Of("b"), 2)), op(2, 6, 7, get, saw(none, 0)),
		}, false},
		{"seen, then gone by a delete that may have been", []Operation{
			op(1, 1, Never, put("b"), unknown), op(2, 4, 5, get, saw(Of("b"), 2)), op(3, 3, Never, remove, unknown),
			op(2, 6, 7, get, saw(none, 0)),
		}, true},
		{"one delete that may have been explains one disappearance", []Operation{
			op(3, 1, Never, remove, unknown), op(0, 2, 3, put("a"), at(1)), op(0, 4, 5, get, saw(none, 0)),
			op(0, 6, 7, put("b"), at(3)), op(0, 8, 9, get, saw(none, 0)),
		}, false},
		{"and two explain two", []Operation{
			op(3, 1, Never, remove, unknown), op(4, 7, Never, remove, unknown), op(0, 2, 3, put("a"), at(1)),
			op(0, 4, 5, get, saw(none, 0)), op(0, 6, 7, put("b"), at(3)), op(0, 8, 9, get, saw(none, 0)),
		}, true},
		{"but not before they are called", []Operation{
			op(3, 1, Never, remove, unknown), op(4, 10, Never, remove, unknown), op(0, 2, 3, put("a"), at(1)),
			op(0, 4, 5, get, saw(none, 0)), op(0, 6, 7, put("b"), at(3)), op(0, 8, 9, get, saw(none, 0)),
		}, false},
		{"two orders", []Operation{
			op(0, 1, Never, put("a"), unknown), op(1, 1, Never, put("b"), unknown),
			op(2, 2, 3, get, saw(Of("a"), 1)), op(2, 4, 5, get, saw(Of("b"), 2)), op(3, 6, 7, get, saw(Of("a"), 1)),
		}, false},
		{"two orders, of readers at the same time", []Operation{
			op(0, 1, Never, put("a"), unknown), op(1, 1, Never, put("b"), unknown),
			op(2, 2, 9, get, saw(Of("a"), 1)), op(2, 10, 15, get, saw(Of("b"), 2)),
			op(3, 2, 9, get, saw(Of("b"), 2)), op(3, 10, 15, get, saw(Of("a"), 1)),
		}, false},
		{"a chain of swaps, the last of which was seen", []Operation{
			op(0, 1, Never, put("a"), unknown), op(1, 2, Never, cas(Of("a"), Of("b")), unknown),
			op(2, 3, Never, cas(Of("b"), Of("c")), unknown), op(3, 4, 5, get, saw(Of("c"), 3)),
		}, true},
		{"a chain whose beginning comes back", []Operation{
			op(0, 1, Never, put("a"), unknown), op(1, 2, Never, cas(Of("a"), Of("b")), unknown),
			op(2, 3, Never, cas(Of("b"), Of("c")), unknown), op(3, 4, 5, get, saw(Of("c"), 3)), op(3, 6, 7, get, saw(Of("a"), 1)),
		}, false},
		{"a chain whose beginning was called after its end was seen", []Operation{
			op(1, 2, Never, cas(Of("a"), Of("b")), unknown), op(3, 4, 5, get, saw(Of("b"), 3)), op(0, 6, Never, put("a"), unknown),
		}, false},
		{"a chain of nobody's", []Operation{
			op(1, 2, Never, cas(Of("a"), Of("b")), unknown), op(3, 4, 5, get, saw(Of("b"), 3)),
		}, false},
		{"a swap that nobody saw and whose comparison can't hold", []Operation{
			op(1, 2, Never, cas(Of("a"), Of("b")), unknown), op(3, 4, 5, get, saw(none, 0)),
		}, true},
		{"a swap held by a value of unknown outcome", []Operation{
			op(0, 1, Never, put("a"), unknown), op(1, 2, 3, cas(Of("a"), Of("b")), at(2)), op(2, 4, 5, get, saw(Of("b"), 2)),
		}, true},
		{"two swaps held by one value of unknown outcome", []Operation{
			op(0, 1, Never, put("a"), unknown), op(1, 2, 3, cas(Of("a"), Of("b")), at(2)), op(2, 2, 3, cas(Of("a"), Of("c")), at(3)),
		}, false},
		{"a swap that fails because of a write that may have been", []Operation{
			op(0, 1, 2, put("a"), at(1)), op(1, 3, Never, put("b"), unknown), op(2, 4, 5, cas(Of("a"), Of("c")), x(Of("b"), 2)),
		}, true},
		{"a swap that fails because of a write that came later", []Operation{
			op(0, 1, 2, put("a"), at(1)), op(2, 4, 5, cas(Of("a"), Of("c")), x(Of("b"), 2)), op(1, 6, Never, put("b"), unknown),
		}, false},
		{"an absent key by a delete that may have been", []Operation{
			op(0, 1, 2, put("a"), at(1)), op(1, 1, Never, remove, unknown), op(2, 4, 5, cas(none, Of("b")), at(2)),
		}, true},
		{"an absent key by an unseen swap's absence only", []Operation{
			op(0, 1, 2, put("a"), at(1)), op(1, 1, Never, cas(none, Of("z")), unknown), op(2, 4, 5, cas(none, Of("b")), at(2)),
		}, false},
		{"a swap of absence that was seen needs the delete", []Operation{
			op(0, 1, 2, put("a"), at(1)), op(3, 3, 4, get, saw(Of("a"), 1)), op(1, 1, Never, cas(none, Of("z")), unknown),
			op(2, 1, Never, remove, unknown), op(3, 5, 6, get, saw(Of("z"), 2)),
		}, true},
		{"acknowledged, seen, and lost", []Operation{
			op(0, 1, 9, put("a"), at(1)), op(1, 2, 3, get, saw(Of("a"), 1)), op(2, 4, 5, get, saw(none, 0)),
		}, false},
		{"called when its reader returns", []Operation{
			op(1, 1, 3, get, saw(Of("a"), 1)), op(0, 3, Never, put("a"), unknown),
		}, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			want := porcupine.Illegal
			if tc.ok {
				want = porcupine.Ok
			}
			require.True(t, unique(tc.ops))
			require.Equal(t, want, whole(tc.ops), "the whole history")
			got, _ := judge(tc.ops, stepLimit)
			require.Equal(t, want, got)
		})
	}
}

// played simulates a register whose clients don't learn the outcome of some writes.
type played struct {
	rng    *rand.Rand
	ops    []Operation
	values int
}

// play simulates n operations, each of which takes effect at some time between its call and its return.
func play(rng *rand.Rand, n int) []Operation {
	p := &played{rng: rng}
	type effect struct {
		at Instant
		op int
	}
	var effects []effect
	width := 1 + rng.IntN(8)
	lost := rng.Float64() * 0.6
	for i := range n {
		o := op(i, Instant(rng.IntN(3*n)), 0, p.draw(), Output{})
		at := o.Call + Instant(rng.IntN(width))
		o.Return = at + Instant(rng.IntN(width))
		if rng.Float64() < lost && o.Input.Kind != Get {
			o.Output.Unknown, o.Return = true, Never
			at += Instant(rng.IntN(2 * n))
			if rng.IntN(3) == 0 {
				at = Never
			}
		}
		p.ops = append(p.ops, o)
		if at != Never {
			effects = append(effects, effect{at, i})
		}
	}
	rng.Shuffle(len(effects), func(i, j int) { effects[i], effects[j] = effects[j], effects[i] })
	slices.SortStableFunc(effects, func(a, b effect) int { return int(a.at - b.at) })
	var now Value
	for _, e := range effects {
		o := &p.ops[e.op]
		if o.Input.Kind == CompareAndSwap && rng.IntN(2) == 0 {
			o.Input.Old = now
		}
		holds := o.Input.Kind != CompareAndSwap || o.Input.Old == now
		if !o.Output.Unknown && (o.Input.Kind == Get || !holds) {
			o.Output.Value, o.Output.Failed = now, !holds
		}
		if o.Input.Kind != Get && holds {
			now = o.Input.New
		}
	}
	return p.ops
}

// draw chooses a random operation. A swap compares with a value that was or will be written, or with none.
func (p *played) draw() Input {
	p.values++
	fresh := Of(fmt.Sprint(p.values))
	switch x := p.rng.IntN(10); {
	case x < 4:
		return get
	case x < 6:
		return put(fresh.Data)
	case x < 8:
		old := none
		if p.rng.IntN(3) > 0 {
			old = Of(fmt.Sprint(1 + p.rng.IntN(p.values)))
		}
		if old == fresh {
			old = none
		}
		return cas(old, fresh)
	default:
		return remove
	}
}

// mutate changes a history at random. The result may be linearizable or not.
func mutate(rng *rand.Rand, ops []Operation) {
	o := &ops[rng.IntN(len(ops))]
	other := &ops[rng.IntN(len(ops))]
	switch max(0, rng.IntN(7)-2) {
	case 0: // it found another value
		if v, ok := other.observed(); ok && !o.Output.Unknown && (o.Input.Kind == Get || o.Output.Failed) {
			o.Output.Value = v
		} else if o.Input.Kind == Get {
			o.Output.Value = other.Input.New
		}
	case 1: // it happened at another time
		shift := Instant(rng.IntN(15))
		o.Call += shift
		if o.Return != Never {
			o.Return += shift
		}
	case 2: // it took less time
		if o.Return != Never {
			o.Return = o.Call
		}
	case 3: // it had the other outcome
		if o.Input.Kind == CompareAndSwap && !o.Output.Unknown {
			o.Output.Failed = !o.Output.Failed
			o.Output.Value = none
			if v, ok := other.observed(); ok && o.Output.Failed {
				o.Output.Value = v
			}
		}
	case 4: // its outcome became known, or unknown
		switch {
		case o.Input.Kind == Get:
		case o.Output.Unknown:
			o.Output, o.Return = Output{}, o.Call+Instant(rng.IntN(20))
		default:
			o.Output, o.Return = unknown, Never
		}
	}
}

// TestManyUnknownOutcomes: long histories with many writes of unknown outcome are decided in few steps, whether they
// are linearizable or not. Without the reduction, most of them take too many steps.
func TestManyUnknownOutcomes(t *testing.T) {
	const histories = 30
	hard := 0
	refused := 0
	most := 0
	for seed := range histories {
		rng := rand.New(rand.NewPCG(uint64(seed), 2))
		ops := play(rng, 300)
		result, steps := judge(ops, stepLimit)
		require.Equal(t, porcupine.Ok, result, "seed %d", seed)
		most = max(most, steps)
		b := &budget{left: 20_000}
		if model, history := plain(ops, b); b.verdict(model, history) == porcupine.Unknown {
			hard++
		}
		mutate(rng, ops)
		mutate(rng, ops)
		result, steps = judge(ops, stepLimit)
		require.NotEqual(t, porcupine.Unknown, result, "seed %d", seed)
		most = max(most, steps)
		if result == porcupine.Illegal {
			refused++
		}
	}
	t.Logf("at most %d steps; %d of %d are hard as they are; %d were refused when mutated", most, hard, histories, refused)
	require.Less(t, most, stepLimit/10)
	require.Greater(t, hard, histories/2)
	require.Greater(t, refused, histories/5)
}
