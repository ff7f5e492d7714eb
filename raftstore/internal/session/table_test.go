package session

import (
	"bytes"
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore/engine"
)

// rangeKey returns the engine key of a record of range 7.
func rangeKey(suffix []byte) []byte {
	return append([]byte("r\x00\x00\x00\x00\x00\x00\x00\x07"), suffix...)
}

// The session table in memory is the same as the one that is loaded from its records, in whatever order commands
// arrived.
func TestSessionTableMatchesItsRecords(t *testing.T) {
	e := engine.NewMemory(engine.Limits{})
	live := newTable(Limits{})
	seq := ids.Seq(0)
	for i := range uint64(200) {
		id := ID{byte(i % 7)}
		d := &Delta{TS: hlc.Timestamp(1000 + i), Floor: i / 3}
		for k := range i % 4 {
			d.Results = append(d.Results, Result{Number: i/2 + k, Place: uint32(k), Kind: Applied, Result: make([]byte, i%5), TS: d.TS})
		}
		seq++
		b := engine.Batch{Seq: seq}
		for _, w := range live.Record(id, i, d) {
			b.Ops = append(b.Ops, engine.Op{Key: rangeKey(w.Suffix), Value: w.Value, Delete: w.Value == nil})
		}
		if err := e.Apply([]engine.Batch{b}); err != nil {
			t.Fatal(err)
		}
	}
	loaded, err := Load(e, keys.PrefixSpan(rangeKey(nil)), seq, 0, Limits{})
	if err != nil {
		t.Fatal(err)
	}
	for id, s := range live.sessions {
		l := loaded.sessions[id]
		if l == nil || l.floor != s.floor || l.lastFirstAttempt != s.lastFirstAttempt || len(l.results) != len(s.results) || len(l.records) != len(s.records) {
			t.Fatalf("session %x: live %+v, loaded %+v", id[:1], s, l)
		}
		for n, r := range s.results {
			if got, ok := l.results[n]; !ok || got.TS != r.TS || got.Place != r.Place || len(got.Result) != len(r.Result) {
				t.Fatalf("session %x number %d: live %+v, loaded %+v", id[:1], n, r, got)
			}
		}
	}
	if live.short.bytes != loaded.short.bytes {
		t.Fatalf("live %d bytes, loaded %d", live.short.bytes, loaded.short.bytes)
	}
}

func command(id ID, number uint64, first hlc.Timestamp) *locuspb.Session {
	return &locuspb.Session{Id: id[:], Number: number, FirstAttempt: uint64(first)}
}

// A command is evaluated once. Its result is kept until the floor passes it; a copy that comes later is refused, and so
// is one that comes after the session window.
func TestCheckKnowsWhatWasApplied(t *testing.T) {
	table := newTable(Limits{Bytes: 1 << 20, MaxOffset: time.Second})
	id, first := ID{1}, hlc.Timestamp(0).Add(time.Hour)
	if r, err := table.Check(command(id, 1, first), first, &Pending{}, false); r != nil || err != nil {
		t.Fatalf("a new command: %+v, %v", r, err)
	}
	table.Record(id, 1, &Delta{TS: first, Floor: 1, Results: []Result{{Number: 1, Kind: Applied, TS: first}}})
	if r, err := table.Check(command(id, 1, first), first, &Pending{}, false); r == nil || r.TS != first || err != nil {
		t.Fatalf("a copy: %+v, %v", r, err)
	}
	if !table.Frees(id, 2) {
		t.Fatal("a higher floor frees nothing")
	}
	table.Record(id, 2, &Delta{Floor: 2})
	if _, err := table.Check(command(id, 1, first), first, &Pending{}, false); !errors.Is(err, api.ErrSessionExpired) {
		t.Fatalf("a copy below the floor: %v", err)
	}
	if _, err := table.Check(command(id, 2, first), first.Add(Window+time.Millisecond), &Pending{}, false); !errors.Is(err, api.ErrSessionExpired) {
		t.Fatalf("a command after the window: %v", err)
	}
	var ahead *api.ClockOffsetError
	if _, err := table.Check(command(id, 2, first.Add(2*time.Second)), first, &Pending{}, false); !errors.As(err, &ahead) {
		t.Fatalf("a command from the future: %v", err)
	}
}

// Sessions are dropped in the order of their ends, each with all of its records, and their clients are remembered.
func TestExpireDropsWholeSessions(t *testing.T) {
	table := newTable(Limits{Bytes: 1 << 20})
	mine, other := ID{1}, ID{2}
	table.Record(mine, 1, &Delta{TS: 20, Results: []Result{{Number: 1}}})
	if table.Shared(mine) || !table.Shared(other) {
		t.Fatal("the table has the sessions of one client")
	}
	table.Record(other, 2, &Delta{TS: 10, Results: []Result{{Number: 1}}})
	table.Record(other, 3, &Delta{TS: 10, Results: []Result{{Number: 2}}})
	if w := table.Expire(hlc.Timestamp(10).Add(Window), 9); len(w) != 0 {
		t.Fatalf("%d records were deleted before the end", len(w))
	}
	w := table.Expire(hlc.Timestamp(11).Add(Window), 1)
	if len(w) != 2 || w[0].Value != nil || !bytes.Equal(w[0].Suffix, suffix(other, 2)) || !bytes.Equal(w[1].Suffix, suffix(other, 3)) {
		t.Fatalf("deleted %+v", w)
	}
	if _, _, ok := table.Lookup(other); ok || table.Len() != 1 || !table.Shared(mine) {
		t.Fatal("the session is left, or its client is forgotten")
	}
	if w = table.Drop(nil, mine); len(w) != 1 || table.Used() != 0 {
		t.Fatalf("%d deletions, %d bytes are left", len(w), table.Used())
	}
	if w = table.Drop(nil, mine); w != nil {
		t.Fatalf("an absent session has %d records", len(w))
	}
}

// A split's child gets one record per session, which loads as the same table as the parent's records.
func TestSplitMergesRecords(t *testing.T) {
	e := engine.NewMemory(engine.Limits{})
	table := newTable(Limits{})
	for i := range uint64(6) {
		d := &Delta{TS: hlc.Timestamp(i), Floor: i / 2, Results: []Result{{Number: i + 1, Kind: Applied, Result: []byte{byte(i)}}}}
		apply(t, e, ids.Seq(i+1), table.Record(ID{byte(i % 2)}, i, d))
	}
	merged, err := Split(e, keys.PrefixSpan(rangeKey(nil)), 6, 9)
	if err != nil || len(merged) != 2 {
		t.Fatalf("%d records of 2 sessions, %v", len(merged), err)
	}
	for i, w := range merged {
		id, base, err := parseKey(rangeKey(w.Suffix))
		if err != nil || id != (ID{byte(i)}) || base != 9 {
			t.Fatalf("record %d is of session %x and base %d, %v", i, id, base, err)
		}
		d, err := decodeDelta(w.Value)
		if floor, results, _ := table.Lookup(id); err != nil || d.Floor != floor || len(d.Results) != results {
			t.Fatalf("record %d: %+v, %v; the table has floor %d and %d results", i, d, err, floor, results)
		}
	}
}

// TestMemoryOfKeptResults: what is left of a batch does not keep the rest of the batch in memory.
func TestMemoryOfKeptResults(t *testing.T) {
	table := newTable(Limits{Bytes: 16 << 20})
	heap := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before, number := heap(), uint64(1)
	for base := range uint64(200) {
		d := &Delta{TS: 10, Floor: number}
		for range 1000 {
			d.Add(Result{Number: number, Result: make([]byte, 100)})
			number++
		}
		d.Add(Result{Number: 1<<40 + base})
		table.Record(ID{1}, base, d)
	}
	if got := heap() - before; got > int64(30*table.Used()) {
		t.Errorf("%d bytes in memory, %d counted", got, table.Used())
	}
	runtime.KeepAlive(table)
}

func TestSharedWithAClientWhoseIDIsZero(t *testing.T) {
	table := newTable(Limits{Bytes: 1 << 20})
	table.Record(ID{}, 1, &Delta{TS: 10, Results: []Result{{Number: 1}}})
	table.Record(ID{1}, 2, &Delta{TS: 10, Results: []Result{{Number: 1}}})
	if !table.Shared(ID{1}) {
		t.Error("the other client's session is not seen")
	}
}

// Rule B3: bulk clients are killed one after another, each with as many results in the table as it was allowed. There is
// still room for others: for clients that write once, and for the next bulk client's lowest numbers.
func TestKilledBulkClientsLeaveRoom(t *testing.T) {
	table := newTable(Limits{Bytes: 2 << 20})
	now := hlc.Timestamp(0).Add(2 * time.Hour)
	first := now.Add(time.Minute - Window)
	write := func(id ID, number uint64) bool {
		p := command(id, number, first)
		p.Floor = 1
		if _, err := table.Check(p, now, &Pending{}, false); err != nil {
			var full *api.OverloadedError
			if !errors.As(err, &full) {
				t.Fatal(err)
			}
			return false
		}
		table.Record(id, number, &Delta{TS: first, Floor: 1, Results: []Result{{Number: number, Kind: Applied}}})
		return true
	}
	admitted := 0
	for killed := range 60 {
		for n := range uint64(4096) {
			if write(ID{1, byte(killed)}, n+1) {
				admitted++
			}
		}
		if !write(ID{2, byte(killed)}, 1) {
			t.Fatalf("after %d killed clients with %d results the table, %d bytes full, refuses another", killed+1, admitted, table.Used())
		}
		// The floor of a client rises only when its lowest number is answered, so that number is never above its share.
		lowest := command(ID{1, byte(killed)}, 5000, first)
		lowest.Floor = 5000
		if _, err := table.Check(lowest, now, &Pending{}, false); err != nil {
			t.Fatalf("the lowest number of killed client %d: %v", killed, err)
		}
	}
	if admitted < 10_000 {
		t.Fatalf("only %d results were admitted", admitted)
	}
}

// Commands with little time left don't wait for the results of a client's long ones.
func TestLongResultsDoNotHoldUpShortCommands(t *testing.T) {
	table := newTable(Limits{Bytes: 2 << 20})
	now := hlc.Timestamp(0).Add(2 * time.Hour)
	write := func(id ID, number uint64, left time.Duration, size int) error {
		first := now.Add(left - Window)
		p := command(id, number, first)
		if _, err := table.Check(p, now, &Pending{}, false); err != nil {
			return err
		}
		table.Record(id, number, &Delta{TS: first, Results: []Result{{Number: number, Kind: Applied, Result: make([]byte, size)}}})
		return nil
	}
	long, short := ID{1, 14: 1}, ID{1, 14: 0}
	for n := range uint64(160) {
		if err := write(long, n+2, 10*time.Minute, 1024); err != nil {
			t.Fatalf("long command %d: %v", n, err)
		}
	}
	for n := range uint64(64) {
		if err := write(short, n+1, 10*time.Second, 0); err != nil {
			t.Fatalf("short command %d: %v", n, err)
		}
	}
}

// Rule B3: long commands find room however much of the table the results of killed clients take, and leave half of it to
// others.
func TestLongCommandsHaveTheirHalf(t *testing.T) {
	table := newTable(Limits{Bytes: 2 << 20})
	now := hlc.Timestamp(0).Add(2 * time.Hour)
	write := writer(table, now)
	for killed := range 40 {
		for n := range uint64(4096) {
			_ = write(ID{1, byte(killed)}, n+1, time.Minute)
		}
	}
	if !table.Crowded() {
		t.Fatalf("killed clients fill only %d bytes", table.Used())
	}
	short, long := table.Used(), 0
	for ; write(ID{2, byte(long), byte(long >> 8)}, 1, time.Hour) == nil; long++ {
	}
	if long < 1000 {
		t.Errorf("%d long commands are admitted beside %d bytes of short ones", long, short)
	}

	table = newTable(Limits{Bytes: 2 << 20})
	write = writer(table, now)
	var err error
	for long = 0; err == nil; long++ {
		err = write(ID{2, byte(long), byte(long >> 8)}, 1, time.Hour)
	}
	if used := table.Used(); used < 1<<20 || used > 1<<20+200 {
		t.Errorf("long commands take %d bytes", used)
	}
	var full *api.OverloadedError
	if !errors.As(err, &full) || !strings.Contains(full.What, "half of the session table") || full.RetryAfter != time.Second {
		t.Errorf("the refusal is %#v", err)
	}
	if err := write(ID{3}, 1, time.Minute); err != nil {
		t.Errorf("a short command: %v", err)
	}

	// The next leaseholder counts the same.
	e := engine.NewMemory(engine.Limits{})
	b := engine.Batch{Seq: 1}
	for id, s := range table.sessions {
		d := &Delta{TS: s.lastFirstAttempt, Results: []Result{{Number: 1, Kind: Applied}}}
		b.Ops = append(b.Ops, engine.Op{Key: rangeKey(suffix(id, 1)), Value: d.encode()})
	}
	if err := e.Apply([]engine.Batch{b}); err != nil {
		t.Fatal(err)
	}
	loaded, err := Load(e, keys.PrefixSpan(rangeKey(nil)), 1, now, Limits{Bytes: 2 << 20})
	if err != nil || loaded.long.bytes != table.long.bytes || loaded.short.records != table.short.records || table.short.records != 1 {
		t.Errorf("loaded %+v and %+v, was %+v and %+v, %v", loaded.long.bytes, loaded.short.records, table.long.bytes, table.short.records, err)
	}
	table.Expire(now.Add(2*Window), 1<<30)
	if table.Used() != 0 || table.long.bytes != 0 || table.short.records != 0 {
		t.Errorf("%d bytes are left", table.Used())
	}
}

// writer returns a function that writes as a client whose number 1 is not answered. left is the time until the command's
// until. The entries have up to 64 commands of a session.
func writer(table *Table, now hlc.Timestamp) func(id ID, number uint64, left time.Duration) error {
	return func(id ID, number uint64, left time.Duration) error {
		first := now.Add(left - Window)
		p := command(id, number, first)
		p.Floor = 1
		if _, err := table.Check(p, now, &Pending{}, false); err != nil {
			return err
		}
		table.Record(id, number/64, &Delta{TS: first, Floor: 1, Results: []Result{{Number: number, Kind: Applied}}})
		return nil
	}
}
