package placement

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/placement/internal/holdtable"
)

// holdBench is a driver with three stores that have the newest map and enforce no holds.
type holdBench struct {
	*dropBench
	answers []string
}

func newHoldBench(t *testing.T) *holdBench {
	t.Helper()
	b := &holdBench{dropBench: newDropBench(t)}
	b.begin()
	return b
}

// begin has every store report, an hour into the cluster's life.
func (b *holdBench) begin() {
	b.holds, b.readable = map[uint64]uint64{}, map[uint64]uint64{}
	b.clock = uint64(hlc.Make(time.Hour.Milliseconds(), 0))
	for s := uint64(1); s <= 3; s++ {
		b.take(s)
	}
}

// next stops the driver and returns the bench of its successor.
func (b *holdBench) next() *holdBench {
	b.Stop()
	n := &holdBench{dropBench: &dropBench{bench: started(b.t, b.rec), clock: b.clock}}
	n.has = b.has
	n.holds = b.holds
	n.readable = b.readable
	return n
}

func holdID(i int) []byte { return fmt.Appendf(nil, "%016d", i) }

func (b *holdBench) request(i int, ts uint64, d time.Duration) *locuspb.HoldRequest {
	return &locuspb.HoldRequest{Id: holdID(i), Timestamp: ts, DurationMs: d.Milliseconds(), Owner: "test", Clock: b.clock}
}

func (b *holdBench) ask(req *locuspb.HoldRequest) {
	b.Hold(req, func(resp *locuspb.HoldResponse, err error) {
		if err != nil {
			b.answers = append(b.answers, err.Error())
			return
		}
		b.answers = append(b.answers, fmt.Sprint(hlc.Timestamp(resp.Deadline).Sub(hlc.Timestamp(req.Clock))))
	})
}

func (b *holdBench) release(i int) (err error) {
	b.Release(&locuspb.ReleaseRequest{Id: holdID(i)}, func(e error) { err = e })
	return err
}

// keep has a store enforce the holds of an answer, which its next heartbeat reports.
func (b *holdBench) keep(s uint64) *locuspb.HeartbeatResponse {
	resp := b.beatOf(s)
	if h := resp.Holds; h != nil {
		b.holds[s] = h.Version
		if len(h.Held) == 0 {
			b.holds[s] = 0
		}
	}
	return resp
}

// confirm has every store enforce the holds and report it.
func (b *holdBench) confirm() {
	for range 2 {
		for s := uint64(1); s <= 3; s++ {
			b.keep(s)
		}
	}
}

func (b *holdBench) wantAnswers(what string, want ...string) {
	b.t.Helper()
	if !slices.EqualFunc(b.answers, want, func(got, want string) bool { return strings.Contains(got, want) }) {
		b.t.Fatalf("%s: answers %q, want %q", what, b.answers, want)
	}
	b.answers = nil
}

func (b *holdBench) records() (n int) {
	for k := range b.rec.records {
		if recordSpan(prefixHold).Contains([]byte(k)) {
			n++
		}
	}
	return n
}

// TestHoldWaitsForAll checks rule C9: a hold is granted when the last store has confirmed it. Stores learn of it
// without delay.
func TestHoldWaitsForAll(t *testing.T) {
	b := newHoldBench(t)
	ts := b.clock
	b.ask(b.request(1, ts, time.Minute))
	b.ask(b.request(1, ts, time.Minute)) // a client that lost the answer repeats its request
	for s := uint64(1); s <= 3; s++ {
		b.wantAnswers("nobody, or not all, have confirmed")
		resp := b.keep(s)
		if h := resp.Holds; len(h.GetHeld()) != 1 || h.Held[0].Timestamp != ts || resp.NextMs != 1 {
			t.Fatalf("store %d is told %v, next in %d ms", s, h, resp.NextMs)
		}
	}
	b.ask(b.request(1, ts, time.Minute)) // the same hold, so that stores need not be told again
	b.beatOf(1)
	b.beatOf(2)
	b.wantAnswers("two have confirmed")
	if resp := b.beatOf(3); resp.Holds != nil || resp.NextMs == 1 {
		t.Errorf("told again: %v, next in %d ms", resp.Holds, resp.NextMs)
	}
	b.wantAnswers("all have confirmed", "1m0s", "1m0s", "1m0s")
	if s, _ := b.Status(); s.Holds != 1 || s.OldestHold != ts {
		t.Errorf("status: %d holds, the oldest %d", s.Holds, s.OldestHold)
	}
}

// TestNoHoldsCostNothing checks that answers have no holds before the first hold and after the last.
func TestNoHoldsCostNothing(t *testing.T) {
	b := newHoldBench(t)
	quiet := func(when string) {
		t.Helper()
		for s := uint64(1); s <= 3; s++ {
			if resp := b.beatOf(s); resp.Holds != nil {
				t.Fatalf("%s: %v", when, resp.Holds)
			}
		}
	}
	quiet("before")
	b.ask(b.request(1, b.clock, time.Minute))
	b.confirm()
	quiet("known to all")
	if err := b.release(1); err != nil {
		t.Fatal(err)
	}
	for s := uint64(1); s <= 3; s++ {
		if resp := b.keep(s); resp.Holds == nil || len(resp.Holds.Held) > 0 {
			t.Fatalf("the last one is gone: store %d is told %v", s, resp.Holds)
		}
	}
	quiet("after")
	if n := b.records(); n != 0 {
		t.Errorf("%d records are left", n)
	}
}

// TestHoldOfLostTimestamp checks rule C9: if a store may have let go of the timestamp, the hold ends with an error that
// names the oldest timestamp which that store can still read.
func TestHoldOfLostTimestamp(t *testing.T) {
	b := newHoldBench(t)
	b.readable[2] = b.clock - 10
	b.ask(b.request(1, b.clock-11, time.Minute))
	b.ask(b.request(2, b.clock-10, time.Minute))
	b.confirm()
	b.wantAnswers("one is too old", "store s2 may have garbage-collected it", "1m0s")
	if b.records() != 1 {
		t.Errorf("%d records", b.records())
	}
	if held := b.core.cat.holds.Frontier(); len(held) != 1 || held[0].Timestamp != b.readable[2] {
		t.Errorf("stores are told %v", held)
	}
	if err := b.release(1); err != nil {
		t.Error(err)
	}
}

// TestHoldPassesSilentStores checks that a hold does not wait for a store that has been silent for SuspectAfter,
// whatever that store reported before.
func TestHoldPassesSilentStores(t *testing.T) {
	b := newHoldBench(t)
	b.ask(b.request(1, b.clock, time.Minute))
	b.now += b.core.o.SuspectAfter - 1
	for range 2 {
		b.keep(1)
		b.keep(2)
	}
	b.Tick()
	b.wantAnswers("the third may still speak")
	b.now++
	b.Tick()
	b.wantAnswers("the third is suspect", "1m0s")
	if resp := b.keep(3); len(resp.Holds.GetHeld()) != 1 {
		t.Errorf("back again, it is told %v", resp.Holds)
	}
}

// TestHoldAcrossTerms checks rule C9: holds outlive the driver. The next driver tells all stores again, whatever they
// heard before, under a higher version. It answers a repeated request once all have confirmed.
func TestHoldAcrossTerms(t *testing.T) {
	b := newHoldBench(t)
	ts := b.clock
	b.ask(b.request(1, ts, 10*time.Minute))
	b.keep(1)
	before := b.holds[1]
	n := b.next()
	b.wantAnswers("the term has ended", "placement driver")
	n.ask(n.request(1, ts, 10*time.Minute))
	n.beatOf(1)
	n.wantAnswers("store 1 has heard of the other term alone")
	n.confirm()
	n.wantAnswers("all have confirmed", "10m0s")
	if n.holds[1] <= before {
		t.Errorf("version %d, before it was %d", n.holds[1], before)
	}
	n = n.next() // without a repeated request
	n.confirm()
	if held := n.core.cat.holds.Frontier(); len(held) != 1 || held[0].Timestamp != ts || n.holds[3]>>32 != n.core.cat.driverTerm {
		t.Errorf("the third driver holds %v; store 3 heard %x", held, n.holds[3])
	}
}

// TestHoldDeadlines checks that a hold ends at its deadline, by the highest clock that the driver has heard of, and
// that renewals extend it until the timestamp is a day old.
func TestHoldDeadlines(t *testing.T) {
	b := newHoldBench(t)
	pass := func(d time.Duration) {
		b.clock = uint64(hlc.Timestamp(b.clock).Add(d))
		b.confirm()
		b.Tick()
	}
	ts := b.clock
	b.ask(b.request(1, ts, 20*time.Minute))
	b.ask(b.request(2, ts+1, 10*time.Minute))
	pass(0)
	b.wantAnswers("made", "20m0s", "10m0s")
	pass(9 * time.Minute)
	if b.records() != 2 {
		t.Fatal("one ended before its deadline")
	}
	pass(2 * time.Minute)
	if b.records() != 1 || len(b.core.cat.holds.All()) != 1 {
		t.Fatalf("%d records after the deadline of one", b.records())
	}
	b.ask(b.request(1, ts, time.Minute)) // shorter than what is left
	pass(0)
	b.wantAnswers("a renewal never shortens", "9m0s")
	for range 24 {
		b.ask(b.request(1, ts, time.Hour))
		pass(0)
		b.wantAnswers("renewed", "1h0m0s")
		pass(58 * time.Minute)
	}
	b.ask(b.request(1, ts, time.Hour))
	pass(0)
	b.wantAnswers("a day since its timestamp", "37m0s")
	pass(36 * time.Minute)
	if b.records() != 1 {
		t.Fatal("it ended before its day")
	}
	b.clock = uint64(hlc.Timestamp(ts).Add(24 * time.Hour))
	b.ask(b.request(1, ts, time.Hour))
	b.wantAnswers("at the end of the day", "seconds that a hold can be renewed for")
	pass(0)
	if b.records() != 0 {
		t.Fatal("it outlives its day")
	}
}

// TestRenewableUntil checks how long holds can be renewed: a new hold of a timestamp does not begin another day, but
// every hold can last an hour. A timestamp ahead of the clock gets no more time than others.
func TestRenewableUntil(t *testing.T) {
	made := hlc.Make(100*time.Hour.Milliseconds(), 0)
	for age, want := range map[time.Duration]time.Duration{
		0: 24 * time.Hour, 10 * time.Hour: 14 * time.Hour, 23*time.Hour + 30*time.Minute: time.Hour, 90 * time.Hour: time.Hour, -time.Hour: 24 * time.Hour,
	} {
		got := renewableUntil(&locuspb.Hold{Created: uint64(made), Timestamp: uint64(made.Add(-age))})
		if got != made.Add(want) {
			t.Errorf("a timestamp of age %v can be held for %v, not %v", age, got.Sub(made), want)
		}
	}
}

func TestHoldRefuses(t *testing.T) {
	b := newHoldBench(t)
	ts := b.clock
	for _, c := range []struct {
		spoil func(*locuspb.HoldRequest)
		want  api.Code
	}{
		{func(r *locuspb.HoldRequest) { r.Id = r.Id[1:] }, api.CodeInvalidArgument},
		{func(r *locuspb.HoldRequest) { r.Timestamp = 0 }, api.CodeInvalidArgument},
		{func(r *locuspb.HoldRequest) { r.DurationMs = 0 }, api.CodeInvalidArgument},
		{func(r *locuspb.HoldRequest) { r.DurationMs = time.Hour.Milliseconds() + 1 }, api.CodeLimit},
		{func(r *locuspb.HoldRequest) { r.Owner = strings.Repeat("o", maxOwnerLen+1) }, api.CodeLimit},
		{func(r *locuspb.HoldRequest) { r.Owner = "\xff" }, api.CodeInvalidArgument},
	} {
		req := b.request(1, ts, time.Minute)
		c.spoil(req)
		var got error
		b.Hold(req, func(_ *locuspb.HoldResponse, err error) { got = err })
		if api.CodeOf(got) != c.want {
			t.Errorf("%v: %v", req, got)
		}
	}
	const maxHolds = 1024
	for i := range maxHolds {
		b.ask(b.request(i, ts, time.Minute))
	}
	b.wantAnswers("made, and not confirmed yet")
	b.ask(b.request(maxHolds, ts, time.Minute))
	b.wantAnswers("one too many", "number of holds")
	b.ask(b.request(1, ts+1, time.Minute))
	b.wantAnswers("another timestamp under the same id", "a different timestamp")
	for range 2 {
		if err := b.release(1); err != nil {
			t.Errorf("a release is not repeatable: %v", err)
		}
	}
	b.wantAnswers("who waits hears of the release", "released")
	b.ask(b.request(maxHolds, ts, time.Minute))
	b.wantAnswers("there is room again")
}

// TestHoldsFrontier checks that stores are only told of the holds that matter to them.
func TestHoldsFrontier(t *testing.T) {
	holds := holdtable.New()
	for i, h := range [][2]uint64{{10, 50}, {20, 40}, {20, 60}, {30, 60}, {40, 55}, {50, 70}, {10, 45}} {
		holds.Put(&locuspb.Hold{Id: holdID(i), Timestamp: h[0], Deadline: h[1]})
	}
	want := &locuspb.Holds{Held: []*locuspb.Held{{Timestamp: 10, Deadline: 50}, {Timestamp: 20, Deadline: 60}, {Timestamp: 50, Deadline: 70}}}
	if got := (&locuspb.Holds{Held: holds.Frontier()}); !proto.Equal(got, want) {
		t.Errorf("told %v, want %v", got, want)
	}
}

// TestALateRenewalEndsNoHold checks rule C9: a store was silent when a hold was granted, and has let go of the
// timestamp since. Renewing the hold fails, and the other stores still enforce it.
func TestALateRenewalEndsNoHold(t *testing.T) {
	b := newHoldBench(t)
	ts := b.clock
	b.ask(b.request(1, ts, time.Minute))
	b.confirm()
	b.wantAnswers("granted", "1m0s")
	b.readable[3] = ts + 1
	b.ask(b.request(1, ts, 2*time.Minute))
	b.confirm()
	b.wantAnswers("renewed too late", "may have garbage-collected it")
	if n := b.records(); n != 1 {
		t.Fatalf("%d holds are left", n)
	}
}

// of returns the request of an owner for a hold. All have the same timestamp.
func (b *holdBench) of(by *locuspb.Holder, i int, name string) *locuspb.HoldRequest {
	req := b.request(i, uint64(hlc.Make(time.Hour.Milliseconds(), 0)), time.Minute)
	req.Holder = by
	req.Name = name
	req.Backup = new(false)
	return req
}

func (b *holdBench) wantHolds(what string, want ...int) {
	b.t.Helper()
	all, _ := b.Holds()
	slices.SortFunc(all, func(a, b *locuspb.Hold) int { return slices.Compare(a.Id, b.Id) })
	if !slices.EqualFunc(all, want, func(h *locuspb.Hold, i int) bool { return string(h.Id) == string(holdID(i)) }) || b.records() != len(want) {
		b.t.Fatalf("%s: %d records, and the holds %v, want %v", what, b.records(), all, want)
	}
}

func TestU19AHoldBelongsToItsUser(t *testing.T) {
	b := newHoldBench(t)
	ann := &locuspb.Holder{Owner: "ann"}
	bob := &locuspb.Holder{Owner: "bob"}
	root := &locuspb.Holder{Owner: "root", Admin: true}
	b.ask(b.of(ann, 1, ""))
	b.ask(b.of(ann, 2, ""))
	b.ask(b.of(&locuspb.Holder{Owner: "@10.0.0.1", Admin: true}, 3, ""))
	b.confirm()
	b = b.next() // the owner is in the record
	b.confirm()
	b.ask(b.of(bob, 1, ""))
	b.wantAnswers("another user renews it", "belongs to another user")
	b.ask(b.of(root, 1, ""))
	b.confirm()
	b.wantAnswers("an administrator renews it", "1m0s")
	release := func(by *locuspb.Holder, i int) (err error) {
		b.Release(&locuspb.ReleaseRequest{Id: holdID(i), Holder: by}, func(e error) { err = e })
		return err
	}
	if err := release(bob, 1); api.CodeOf(err) != api.CodePermission {
		t.Fatalf("another user releases it: %v", err)
	}
	b.wantHolds("refused", 1, 2, 3)
	if err := errors.Join(release(ann, 1), release(root, 2), release(bob, 3)); err != nil {
		t.Fatal(err)
	}
	b.wantHolds("released")
}

func TestC16ANamedHoldReplacesItsNamesakes(t *testing.T) {
	b := newHoldBench(t)
	ann, bob := &locuspb.Holder{Owner: "ann"}, &locuspb.Holder{Owner: "bob"}
	b.ask(b.of(ann, 1, "w"))
	b.ask(b.of(bob, 2, "w"))
	b.ask(b.of(ann, 3, "other"))
	b.confirm()
	b.ask(b.of(ann, 4, "w"))
	b.wantHolds("the new one is not in force yet", 1, 2, 3, 4)
	b.confirm()
	b.wantHolds("it is in force", 2, 3, 4)

	b.ask(b.of(ann, 5, "w"))
	b.ask(b.of(ann, 6, "w"))
	b.confirm()
	if all, _ := b.Holds(); len(all) != 3 {
		t.Fatalf("two of one name were confirmed together: %v", all)
	}
	b.answers, b.readable[2] = nil, b.clock+1
	b.ask(b.of(bob, 7, "w"))
	b.confirm()
	b.wantAnswers("too late", "may have garbage-collected it")
	if b.core.cat.holds.Get(string(holdID(2))) == nil {
		t.Fatal("a hold that was refused has replaced its namesake")
	}
}

// TestACrashLoopLeavesRoomForHolds fills the share of an owner who may do everything.
func TestACrashLoopLeavesRoomForHolds(t *testing.T) {
	table := holdtable.New()
	add := func(owner string, admin bool, label string, backup *bool) error {
		h := &locuspb.Hold{Id: holdID(len(table.All())), Holder: owner, Owner: label, Backup: backup}
		err := table.Admit(h, &locuspb.Holder{Owner: owner, Admin: admin})
		if err == nil {
			table.Put(h)
		}
		return err
	}
	for add("root", true, "watch", new(false)) == nil {
	}
	if u := table.Usage(); u.Top != "root" || u.TopUsed != 1024 || u.Fullness() < 1 {
		t.Fatalf("usage: %+v", u)
	}
	named := func(id int) *locuspb.Hold { return &locuspb.Hold{Id: holdID(id), Holder: "root", Name: "w"} }
	table.Put(named(0))
	if err := table.Admit(named(5000), nil); err != nil {
		t.Fatalf("a hold that replaces another: %v", err)
	}
	table.Put(named(1))
	if table.Admit(named(5000), nil) == nil {
		t.Fatal("a third hold of one name was admitted above the limit")
	}
	if err := errors.Join(add("ann", false, "watch", nil), add("root", true, "snapshot", nil)); err != nil {
		t.Fatalf("another user, and the backup of a released client: %v", err)
	}
	for i := 0; add(fmt.Sprint("user", i), false, "snapshot", new(true)) == nil; i++ {
	}
	if err := add("root", true, "backup", new(true)); err != nil {
		t.Fatalf("a backup, after users have taken all that they can: %v", err)
	}
}

// TestHoldsCostTicksNothing counts allocations. Each hold is on the frontier, so computing that allocates for each.
func TestHoldsCostTicksNothing(t *testing.T) {
	cost := func(n int) float64 {
		b := newHoldBench(t)
		for i := range n {
			b.ask(b.request(i, b.clock+uint64(i), time.Minute+time.Duration(i)*time.Second))
		}
		b.confirm()
		return testing.AllocsPerRun(10, func() {
			b.core.expire()
			b.core.addHolds(new(locuspb.HeartbeatResponse), 0)
		})
	}
	if few, many := cost(30), cost(300); many > few {
		t.Fatalf("%v allocations with 30 holds, and %v with 300", few, many)
	}
}
