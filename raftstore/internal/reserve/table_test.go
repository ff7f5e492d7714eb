package reserve

import (
	"math/rand/v2"
	"slices"
	"strconv"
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

// hold grants a request at the time 0.
func hold(table *Table, key string, r *Request) {
	r.Done = func(Outcome, time.Duration) {}
	table.Acquire([]byte(key), r, 0)
	table.Advance(0, settled)
}

func TestC25ASpanStopsItsWriters(t *testing.T) {
	table := NewTable(&Account{MaxBytes: 1 << 20})
	hold(table, "b", &Request{Txn: aged(1), Shared: true, End: "d"})
	for key, blocked := range map[string]bool{"a": false, "b": true, "c": true, "d": false} {
		require.Equal(t, blocked, table.Blocks([]byte(key), &Writer{}), key)
	}

	// A writer that another reservation still stops resumes, so that it can wait for that one.
	key, w := []byte("c"), &Writer{}
	table.Wait(key, w, 0)
	hold(table, "a", &Request{Txn: aged(2), Shared: true, End: "z", Holding: true})
	table.Release([]byte("b"), aged(1))
	require.True(t, table.Unblocked())
	require.False(t, table.Blocks(key, w))
	w.Resume()
	require.True(t, table.Blocks(key, w))
	table.Wait(key, w, 0)

	table.Renew(aged(2), false, BriefLife)
	table.Advance(BriefLife, settled)
	require.True(t, table.Unblocked())
	require.True(t, table.Empty(), "a brief reservation ends although it is renewed")
	require.Empty(t, table.spans)
}

// A reader asks for a new reservation every 100 ms, claims to be the oldest transaction, and never releases one.
func TestC25ASeriesOfReadersLeavesWritersHalfOfTheTime(t *testing.T) {
	const step, steps = 10 * time.Millisecond, 1000
	for _, end := range []string{"", "z"} {
		table := NewTable(&Account{MaxBytes: 1 << 20})
		blocked := 0
		for i := range steps {
			now := time.Duration(i) * step
			if i%10 == 0 {
				r := &Request{Txn: aged(i), Shared: true, Brief: true, Holding: true, End: end, Wait: time.Second}
				r.Age, r.Done = 0, func(Outcome, time.Duration) {}
				table.Acquire([]byte("a"), r, now)
			}
			table.Advance(now, settled)
			if table.Blocks([]byte("a"), &Writer{Txn: aged(steps)}) {
				blocked++
			}
		}
		require.Equal(t, steps/2, blocked)
	}
}

func TestC25ReadersWaitForTheWritersThatTheyHaveStopped(t *testing.T) {
	const held = 30 * time.Millisecond
	table, key := NewTable(&Account{MaxBytes: 1 << 20}), []byte("a")
	hold(table, "a", &Request{Txn: aged(1), Shared: true, Brief: true})
	require.True(t, table.Blocks(key, &Writer{}))

	var outcomes []Outcome
	note := func(o Outcome, _ time.Duration) { outcomes = append(outcomes, o) }
	table.Acquire(key, &Request{Txn: aged(2), Shared: true, Brief: true, Wait: time.Second, Done: note}, 0)
	table.Advance(0, settled)
	table.Release(key, aged(1))
	require.Equal(t, 2*held, table.Advance(held, settled))
	require.Empty(t, outcomes)
	require.False(t, table.Blocks(key, &Writer{}))

	table.Advance(2*held, settled)
	require.Equal(t, []Outcome{Granted}, outcomes)
}

func TestC25TheNumberOfSpansIsBounded(t *testing.T) {
	table := NewTable(&Account{MaxBytes: 1 << 20})
	for i := range 300 {
		hold(table, strconv.Itoa(i), &Request{Txn: aged(i), Shared: true, End: "z"})
	}
	require.Equal(t, 256, len(table.spans))
}
