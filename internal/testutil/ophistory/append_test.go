package ophistory

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

func appendTo(key string, n uint64) Step     { return Step{Key: key, Append: n} }
func readOf(key string, list ...uint64) Step { return Step{Key: key, List: list} }

// txn returns a committed transaction that is concurrent with all others of txn.
func txn(steps ...Step) Transaction { return Transaction{Steps: steps, Return: 100} }

func (t Transaction) during(call, ret Instant) Transaction {
	t.Call, t.Return = call, ret
	return t
}

func (t Transaction) ending(o Outcome) Transaction {
	t.Outcome = o
	return t
}

func TestAppendAnomalies(t *testing.T) {
	type ts = []Transaction
	a, r := appendTo, readOf
	for _, c := range []struct {
		name    string
		want    Anomaly
		history ts
	}{
		{"empty", "", nil},
		{"own appends", "", ts{txn(r("x"), a("x", 1), r("x", 1), a("x", 2), r("x", 1, 2))}},
		{"appends that nobody read", "", ts{txn(a("x", 1)), txn(r("x"), a("x", 2)), txn(r("x")), txn(a("x", 3))}},
		{"reads of an aborted transaction", "", ts{txn(r("x", 9)).ending(Aborted)}},
		{"a call at the instant of a return", "", ts{txn(a("x", 1)).during(0, 1), txn(r("x")).during(1, 2)}},
		{"an indeterminate one commits late", "", ts{
			txn(a("x", 1)).during(0, 1).ending(Indeterminate), txn(r("x")).during(2, 3), txn(r("x", 1)).during(4, 5),
		}},
		{"an indeterminate one lost a conflict", "", ts{txn(r("x"), a("x", 1)).ending(Indeterminate), txn(r("x"), a("x", 2))}},

		{"aborted", AbortedRead, ts{txn(a("x", 1)).ending(Aborted), txn(r("x", 1))}},
		{"intermediate", IntermediateRead, ts{txn(a("x", 1), a("x", 2)), txn(r("x", 1))}},
		{"applied twice", DuplicateAppend, ts{txn(a("x", 1)), txn(r("x", 1, 1))}},
		{"never appended", GarbageRead, ts{txn(r("x", 7))}},
		{"appended to another key", GarbageRead, ts{txn(a("y", 1)), txn(r("x", 1))}},
		{"two orders", IncompatibleOrders, ts{txn(a("x", 1)), txn(a("x", 2)), txn(r("x", 1, 2)), txn(r("x", 2, 1))}},
		{"own append missed", InternalInconsistency, ts{txn(a("x", 1), r("x"))}},
		{"own append foreseen", InternalInconsistency, ts{txn(r("x", 1), a("x", 1))}},
		{"read not repeatable", InternalInconsistency, ts{txn(a("x", 1)), txn(r("x"), r("x", 1))}},
		{"own appends swapped", InternalInconsistency, ts{txn(a("x", 1), a("x", 2)), txn(r("x", 2, 1))}},
		{"G0", WriteCycle, ts{txn(a("x", 1), a("y", 2)), txn(a("x", 3), a("y", 4)), txn(r("x", 1, 3), r("y", 4, 2))}},
		{"G0 on one key", WriteCycle, ts{txn(a("x", 1), a("x", 2)), txn(a("x", 3)), txn(r("x", 1, 3, 2))}},
		{"G1c", CircularFlow, ts{txn(a("x", 1), r("y", 2)), txn(a("y", 2), r("x", 1))}},
		{"G-single", ReadSkew, ts{txn(a("x", 1), a("y", 2)), txn(r("x"), r("y", 2))}},
		{"half of an indeterminate one", ReadSkew, ts{txn(a("x", 1), a("y", 2)).ending(Indeterminate), txn(r("x"), r("y", 2))}},
		{"G2", WriteSkew, ts{txn(r("x"), a("y", 1)), txn(r("y"), a("x", 2))}},
		{"G2 with an indeterminate one", WriteSkew, ts{
			txn(r("x"), a("y", 1)).ending(Indeterminate), txn(r("y"), a("x", 2)), txn(r("x", 2), r("y", 1)),
		}},
		{"long fork", WriteSkew, ts{txn(a("x", 1)), txn(a("y", 2)), txn(r("x", 1), r("y")), txn(r("x"), r("y", 2))}},
		{"two updates of one version", LostUpdate, ts{txn(r("x"), a("x", 1)), txn(r("x"), a("x", 2)), txn(r("x", 2))}},
		{"an append between read and update", LostUpdate, ts{txn(r("x"), a("x", 1)), txn(a("x", 2)), txn(r("x", 2, 1))}},
		{"acknowledged and missed", StaleRead, ts{txn(a("x", 1)).during(0, 1), txn(r("x")).during(2, 3)}},
		{"read and then missed", StaleRead, ts{txn(a("x", 1)), txn(r("x", 1)).during(0, 1), txn(r("x")).during(2, 3)}},
		{"appends against real time", RealTimeOrder, ts{txn(a("x", 1)).during(0, 1), txn(a("x", 2)).during(2, 3), txn(r("x", 2, 1))}},
		{"read from the future", RealTimeOrder, ts{txn(r("x", 1)).during(0, 1), txn(a("x", 1)).during(2, 3)}},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := CheckAppends(c.history)
			var found *AppendError
			if c.want == "" && err != nil || c.want != "" && (!errors.As(err, &found) || found.Anomaly != c.want) {
				t.Fatalf("got %v, want %q", err, c.want)
			}
		})
	}
}

func TestMalformedAppends(t *testing.T) {
	for _, ts := range [][]Transaction{{txn(appendTo("x", 1)), txn(appendTo("y", 1))}, {txn().during(2, 1)}} {
		var anomaly *AppendError
		if err := CheckAppends(ts); err == nil || errors.As(err, &anomaly) {
			t.Errorf("%v: got %v", ts, err)
		}
	}
}

func ExampleCheckAppends() {
	fmt.Println(CheckAppends([]Transaction{
		{Client: 1, Call: 0, Return: 10, Steps: []Step{{Key: "x", Append: 1}}},
		{Client: 2, Call: 20, Return: 30, Steps: []Step{{Key: "x"}}},
	}))
	// Output:
	// history: stale read: no serial order exists, because T1 read "x" before T0 appended to it (the read lacks that append); and T0 returned before T1 was called
	//   T1: [20, 30] client 2, committed: read "x" = []
	//   T0: [0, 10] client 1, committed: append 1 to "x"
}

// serialHistory runs n transactions one after another, and gives them overlapping intervals and all outcomes. Every 100
// transactions it takes new keys.
func serialHistory(rng *rand.Rand, n, keys int) []Transaction {
	var ts []Transaction
	var last uint64
	state := map[string][]uint64{}
	for i := range n {
		now := Instant(100 + 10*i)
		t := Transaction{Client: i, Call: now - Instant(rng.IntN(40)), Return: now + Instant(rng.IntN(40))}
		t.Outcome = []Outcome{Aborted, Indeterminate, Committed}[min(2, rng.IntN(8))]
		if i%100 == 0 {
			clear(state)
		}
		next := maps.Clone(state)
		for range 1 + rng.IntN(4) {
			key := fmt.Sprint(i/100, "/", rng.IntN(keys))
			if rng.IntN(2) == 0 {
				t.Steps = append(t.Steps, readOf(key, next[key]...))
				continue
			}
			last++
			t.Steps, next[key] = append(t.Steps, appendTo(key, last)), append(slices.Clip(next[key]), last)
		}
		if t.Outcome == Committed || t.Outcome == Indeterminate && rng.IntN(2) == 0 {
			state = next
		}
		if t.Outcome == Indeterminate {
			t.Return = t.Call // the client gave up before the commit
		}
		ts = append(ts, t)
	}
	rng.Shuffle(n, func(i, j int) { ts[i], ts[j] = ts[j], ts[i] })
	return ts
}

func TestValidAppendsPass(t *testing.T) {
	for seed := range uint64(200) {
		if err := CheckAppends(serialHistory(rand.New(rand.NewPCG(seed, 0)), 300, 1+int(seed%8))); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// A read at the end of a long history misses an append from its beginning. The cycle has only these two transactions.
func TestCycleIsShort(t *testing.T) {
	ts := serialHistory(rand.New(rand.NewPCG(1, 2)), 20_000, 4)
	ts = append(ts, txn(appendTo("x", 1<<40)).during(0, 1), txn(readOf("x")).during(1<<30, 1<<31))
	var found *AppendError
	if err := CheckAppends(ts); !errors.As(err, &found) || len(found.Transactions) != 2 {
		t.Fatal(err)
	}
}

func BenchmarkCheckAppends(b *testing.B) {
	for _, n := range []int{10_000, 500_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			ts := serialHistory(rand.New(rand.NewPCG(1, 2)), n, 8)
			b.ReportAllocs()
			for b.Loop() {
				if err := CheckAppends(ts); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
