package fairqueue

import (
	"fmt"
	"testing"
	"time"

	"github.com/locuskv/locus/api/locuspb"
)

// queueModel is a fair queue whose callers always have a call waiting. Time passes only in calls and pauses.
type queueModel struct {
	Queue[*locuspb.Request]
	now time.Duration
	// took is the time that each caller has used, by its number.
	took map[byte]time.Duration
}

// callBy returns a call of a function by the caller with a number.
func callBy(who byte, function string) *locuspb.Request {
	return &locuspb.Request{
		Session: &locuspb.Session{Id: append([]byte{who}, make([]byte, 15)...)},
		Op:      &locuspb.Request_Call{Call: &locuspb.CallRequest{Function: function}},
	}
}

// newQueueModel returns a model whose queue has recorded the functions as slow.
func newQueueModel(functions ...string) *queueModel {
	b := &queueModel{took: make(map[byte]time.Duration)}
	for _, f := range functions {
		b.Evaluated(callBy(0, f), b.now, 10*SlowCall, false)
	}
	return b
}

func (b *queueModel) wait(c *locuspb.Request) { b.Add(c, c, 0, b.now) }

// turn evaluates the next call and queues it again for the same caller, whose number it returns. cost decides how long
// the call takes and whether it ends at its limit.
func (b *queueModel) turn(cost func(who byte) (took time.Duration, limited bool)) byte {
	c := b.Next(b.now)
	for c == nil {
		b.now = b.NextRound()
		c = b.Next(b.now)
	}
	who := c.Session.Id[0]
	took, limited := cost(who)
	b.now += took
	b.took[who] += took
	b.Evaluated(c, b.now, took, limited)
	b.wait(c)
	return who
}

// The queue shares time equally between functions, and between the callers of one function, by the time that their
// calls take and not by the number of calls.
func TestFairQueueSharesTime(t *testing.T) {
	b := newQueueModel("f", "g")
	for who := range byte(8) {
		b.wait(callBy(1+who, "f"))
	}
	b.wait(callBy(10, "g"))
	b.wait(callBy(11, "g"))
	cost := map[byte]time.Duration{10: 2 * time.Millisecond, 11: 50 * time.Millisecond}
	for b.now < 20*time.Second {
		b.turn(func(who byte) (time.Duration, bool) { return max(cost[who], 5*time.Millisecond), false })
	}
	g := b.took[10] + b.took[11]
	if f := b.now - g; f < b.now*45/100 || f > b.now*55/100 {
		t.Errorf("of %s one function had %s, the other %s", b.now, f, g)
	}
	for who := range byte(8) {
		if took := b.took[1+who]; took < time.Second {
			t.Errorf("caller %d of 8 had %s of 10 s", who, took)
		}
	}
	if b.took[10] < b.now/25 {
		t.Errorf("beside a caller with calls of 50 ms, one with calls of 5 ms had %s of 10 s", b.took[10])
	}
}

// A caller who has used much time gets its turn in spite of an endless stream of new callers.
func TestFairQueueStarvesNobody(t *testing.T) {
	b := newQueueModel("f")
	b.wait(callBy(1, "f"))
	b.turn(func(byte) (time.Duration, bool) { return time.Second, false })
	for range 20 {
		b.wait(callBy(2, "f"))
	}
	for turns := 1; ; turns++ {
		clear(b.function("f").callers)
		b.function("f").callers[callerOf(callBy(1, "f"))] = &load{used: time.Hour}
		if b.turn(func(byte) (time.Duration, bool) { return 5 * time.Millisecond, false }) == 1 {
			return
		}
		if turns > 4 {
			t.Fatalf("after %d turns the oldest call still waits", turns)
		}
	}
}

// A function pauses after calls that end at their limit. The pauses get long if that keeps happening, and end when it
// stops.
func TestFairQueuePauses(t *testing.T) {
	b := newQueueModel("f")
	b.wait(callBy(1, "f"))
	pauseAfter := func(took time.Duration, limited bool) time.Duration {
		b.turn(func(byte) (time.Duration, bool) { return took, limited })
		return max(0, b.function("f").resume-b.now)
	}
	const took = 20 * time.Millisecond
	if got := pauseAfter(took, false); got != 0 {
		t.Errorf("after a call that came to its end the function pauses for %s", got)
	}
	tolerated := 0
	for pauseAfter(took, true) == took {
		tolerated++
	}
	if tolerated < 50 || tolerated > 55 {
		t.Errorf("%d calls of 20 ms were tolerated", tolerated)
	}
	for range 10 {
		pauseAfter(took, true)
	}
	if got := pauseAfter(took, true); got < 600*time.Millisecond || got > pauseFactor*took {
		t.Errorf("the function pauses for %s", got)
	}
	if got := pauseAfter(took/100, false); got != 0 {
		t.Errorf("after a short call the function pauses for %s", got)
	}
	if got := pauseAfter(endlessCall, false); got != longestPause { // as of a compiled-in function, which can't be stopped
		t.Errorf("after a call of %s the function pauses for %s", endlessCall, got)
	}
	if got := pauseAfter(2*longestPause, true); got != 2*longestPause {
		t.Errorf("after a call of %s the function pauses for %s", 2*longestPause, got)
	}
	b.now += pauseFactor * 2 * tolerance * 10
	if got := pauseAfter(took, true); got != took {
		t.Errorf("long after its last call at the limit the function pauses for %s", got)
	}
}

// A busy machine delays some calls, often several in a row. That does not make a caller slow.
func TestBusyMachineMakesNoCallerSlow(t *testing.T) {
	b := newQueueModel("f")
	for i := range 10_000 {
		took := SlowCall / 50
		if i%200 < 4 {
			took = 10 * SlowCall
		}
		if b.IsSlow(callBy(0, "f"), b.now) {
			t.Fatalf("call %d waits, though one in fifty takes long", i)
		}
		b.Evaluated(callBy(0, "f"), b.now, took, false)
	}
	long := 0
	for !b.IsSlow(callBy(0, "f"), b.now) {
		b.Evaluated(callBy(0, "f"), b.now, 10*SlowCall, false)
		long++
		if long > remembered/2 {
			t.Fatalf("after %d long calls in a row, the next one doesn't wait", long)
		}
	}
}

// The queue forgets functions and callers, so that its memory is bounded.
func TestFairQueueForgets(t *testing.T) {
	b := newQueueModel("f")
	for i := range 3 * maxCallers {
		c := callBy(1, "f")
		copy(c.Session.Id, fmt.Sprint(i))
		b.Evaluated(c, b.now, 0, false)
		if n := len(b.function("f").callers); n > maxCallers {
			t.Fatalf("%d callers are remembered", n)
		}
	}
	b.Expire(b.now+limitMemory-1, nil)
	if len(b.functions) != 1 {
		t.Error("a slow function is forgotten at once")
	}
	b.Expire(b.now+limitMemory, nil)
	if len(b.functions) != 0 {
		t.Error("a function is remembered for ever")
	}
}
