package reserve

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/internal/base/ordered"
)

func aged(age int) Txn { return Txn{ID: ID{byte(age), byte(age >> 8)}, Age: uint64(age), Run: 1} }

func settled(string, bool) bool { return true }

func TestRounds(t *testing.T) {
	table := NewTable(&Account{MaxBytes: 1 << 20})
	var holders []int
	ask := func(age int, shared bool) {
		table.Acquire(nil, &Request{Txn: aged(age), Shared: shared, Wait: time.Hour, Done: func(Outcome, time.Duration) { holders = append(holders, age) }}, 0)
		table.Advance(0, settled)
	}
	commit := func(want ...int) {
		t.Helper()
		require.Equal(t, want, holders)
		for _, age := range want {
			table.Committed(aged(age).ID)
		}
		holders = nil
		table.Advance(0, settled)
	}
	ask(2, true)
	ask(3, true)
	ask(6, false)
	ask(5, true)
	ask(4, false)
	ask(7, true)
	commit(2, 3)
	ask(1, false) // a client with a slow clock does not get into a round that has begun
	commit(4)
	commit(6)
	commit(5, 7)
	commit(1)
	require.True(t, table.Empty())
}

func TestALateReleaseSparesTheNextRun(t *testing.T) {
	table, second := NewTable(&Account{MaxBytes: 1 << 20}), aged(1)
	second.Run++
	table.Acquire(nil, &Request{Txn: second, Done: func(Outcome, time.Duration) {}}, 0)
	table.Advance(0, settled)
	table.Release(nil, aged(1))
	require.True(t, table.Blocks(nil, &Writer{}))
}

func TestTheNumberOfWaitersIsBounded(t *testing.T) {
	table := NewTable(&Account{MaxBytes: 1 << 30})
	var outcomes []Outcome
	for age := range MaxWaiters + 1 {
		table.Acquire(nil, &Request{Txn: aged(age), Done: func(o Outcome, _ time.Duration) { outcomes = append(outcomes, o) }}, 0)
	}
	require.Equal(t, []Outcome{Declined}, outcomes)
}

// Transactions take random keys of two ranges, in random modes and orders. All of them finish although time stands still.
func TestNoDeadlock(t *testing.T) {
	type run struct {
		Txn
		asked   int
		waiting bool
	}
	for seed := range uint64(500) {
		rng, account := rand.New(rand.NewPCG(seed, 0)), &Account{MaxBytes: 1 << 20}
		tables := []*Table{NewTable(account), NewTable(account)}
		var runs []*run
		for age := range 8 {
			runs = append(runs, &run{Txn: aged(age + 1)})
		}
		for len(runs) > 0 {
			require.True(t, slices.ContainsFunc(runs, func(r *run) bool { return !r.waiting }), "seed %d", seed)
			r := runs[rng.IntN(len(runs))]
			key := rng.IntN(4)
			switch {
			case r.waiting:
			case r.asked == 3:
				tables[0].Committed(r.ID)
				tables[1].Committed(r.ID)
				runs = without(runs, r)
			default:
				r.asked, r.waiting = r.asked+1, true
				tables[key%2].Acquire([]byte{byte(key)}, &Request{
					Txn: r.Txn, Shared: rng.IntN(2) == 0, Holding: r.asked > 1, Wait: time.Hour,
					Done: func(o Outcome, _ time.Duration) { r.waiting = o != Granted },
				}, 0)
			}
			for _, table := range tables {
				for _, r := range runs {
					table.Renew(r.Txn, r.waiting, 0)
				}
				table.Advance(0, settled)
				for _, q := range ordered.AsMap(&table.queues).Values() {
					require.False(t, len(q.holders) > 1 && slices.ContainsFunc(q.holders, func(h *Request) bool { return !h.Shared }))
				}
			}
		}
		require.Zero(t, account.Bytes.Load())
	}
}
