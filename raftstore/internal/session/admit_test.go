//go:build integration || long

package session

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/locuskv/locus/internal/hlc"
)

// TestCountersMatchTheSessions: what the table counts is what its sessions have, after any steps.
func TestCountersMatchTheSessions(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	table := newTable(Limits{Bytes: 1 << 16, MaxOffset: 500 * time.Millisecond})
	now := hlc.Timestamp(0).Add(2 * time.Hour)
	floors, next := map[ID]uint64{}, map[ID]uint64{}
	refused, done := 0, 0
	for i := range 300_000 {
		now = now.Add(time.Duration(rng.IntN(int(200 * time.Millisecond))))
		id := ID{byte(rng.IntN(60)), 14: byte(rng.IntN(2)), 15: byte(rng.IntN(2))}
		switch rng.IntN(20) {
		case 0:
			table.Expire(now, 64)
		case 1:
			table.Drop(nil, id)
		case 2: // freeResults
			if table.Frees(id, floors[id]) {
				table.Record(id, uint64(i), &Delta{Floor: floors[id]})
			}
		default:
			left := time.Duration(rng.IntN(int(100 * time.Second)))
			if rng.IntN(10) == 0 {
				left = time.Duration(rng.IntN(int(time.Hour)))
			}
			next[id]++
			floors[id] = max(floors[id], next[id]-uint64(rng.IntN(int(min(next[id], 20)))))
			first := now.Add(left - Window)
			p := command(id, next[id], first)
			p.Floor = floors[id]
			if r, err := table.Check(p, now, &Pending{}, false); err != nil || r != nil {
				refused++
				continue
			}
			done++
			table.Record(id, uint64(i), &Delta{TS: first, Floor: p.Floor, Results: []Result{{Number: next[id], Kind: Applied, Result: make([]byte, rng.IntN(200))}}})
		}
		if i%50 != 0 {
			continue
		}
		var b, r [2]int
		var n [2]int
		pools := map[poolID]int{}
		for _, s := range table.sessions {
			k := 0
			if s.part == &table.long {
				k = 1
			}
			b[k] += s.size()
			r[k] += len(s.records)
			n[k]++
			pools[s.id.pool()] += s.size()
			if s.part.byEnd[s.index] != s {
				t.Fatal("slot")
			}
		}
		if b != [2]int{table.short.bytes, table.long.bytes} || r != [2]int{table.short.records, table.long.records} || n != [2]int{len(table.short.byEnd), len(table.long.byEnd)} {
			t.Fatalf("step %d: %v %v %v, table %+v %+v", i, b, r, n, table.short.bytes, table.long.bytes)
		}
		for p, x := range pools {
			if table.pools[p].bytes != x {
				t.Fatal("pool")
			}
		}
		if len(pools) != len(table.pools) {
			t.Fatal("pools")
		}
	}
	t.Log(done, refused, table.Len())
}

// TestLongResultsLeaveRoomBesideKilledClients: killed clients have filled the table as far as they can, and request ids take what is left for
// them. There is room for another client's only write.
func TestLongResultsLeaveRoomBesideKilledClients(t *testing.T) {
	table := newTable(Limits{Bytes: 2 << 20})
	now := hlc.Timestamp(0).Add(2 * time.Hour)
	write := writer(table, now)
	for killed := range 40 {
		for n := range uint64(4096) {
			_ = write(ID{1, byte(killed)}, n+1, time.Minute)
		}
	}
	t.Logf("killed clients use %d of %d", table.Used(), 2<<20)
	if err := write(ID{3}, 1, time.Minute); err != nil {
		t.Errorf("before: %v", err)
	}
	long := 0
	for ; write(ID{2, byte(long), byte(long >> 8)}, 1, time.Hour) == nil; long++ {
	}
	t.Logf("%d request ids, %d bytes, all %d", long, table.long.size(), table.Used())
	if err := write(ID{4}, 1, time.Minute); err != nil {
		t.Errorf("a short command of a new client: %v", err)
	}
}

// TestOneClientWithALongTimeoutLeavesRoom: one client writes with thousands of commands in flight after many were killed.
func TestOneClientWithALongTimeoutLeavesRoom(t *testing.T) {
	for _, left := range []time.Duration{time.Minute, 10 * time.Minute} {
		table := newTable(Limits{Bytes: 2 << 20})
		now := hlc.Timestamp(0).Add(2 * time.Hour)
		write := writer(table, now)
		for killed := range 12 {
			for n := range uint64(4096) {
				_ = write(ID{1, byte(killed)}, n+1, time.Minute)
			}
		}
		before, admitted := table.Used(), 0
		for s := range 16 { // sessions of one client
			for n := range uint64(4096) {
				if write(ID{2, 14: 1, 15: byte(s)}, n+1, left) == nil {
					admitted++
				}
			}
		}
		t.Logf("left %s: before %d of %d, the client's commands take %d, then %d", left, before, 2<<20, admitted, table.Used())
		if err := write(ID{3}, 1, time.Minute); err != nil {
			t.Errorf("left %s: a new client's only write: %v", left, err)
		}
	}
}
