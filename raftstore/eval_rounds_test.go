package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// In these tests a call takes the time that is in its function's name, and everything else takes no time. A user sends
// the next command when the last one was answered, or when it may retry.

// user is a client that sends one command at a time.
type user struct {
	session *testSession
	request *locuspb.Request
	fresh   bool // use a new client id for each command
	p       *pending
	sent    time.Duration
	again   time.Duration // the next command is not sent before this time
	number  uint64
	// done is the number of commands that ran, waits their latencies, refused the last refusal.
	done    int
	waits   []time.Duration
	refused error
}

// crowd is a range on one store, with its users.
type crowd struct {
	*testCluster
	n     *testNode
	timer *timedStepper
	users []*user
	// ran has the users whose calls ran, in order.
	ran []byte
}

func newCrowd(t *testing.T) *crowd {
	c := &crowd{}
	c.testCluster = newTestCluster(t, 1, func(o *Options) {
		withParts(o)
		c.timer = &timedStepper{stepper: o.Executor.(*stepper), elapsed: o.Monotonic}
		o.Executor = c.timer
	})
	c.n = c.node(1)
	c.eval = func(req *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		c.ran = append(c.ran, req.Argument...)
		took, err := time.ParseDuration(strings.TrimPrefix(req.Function, "loop "))
		c.must(err)
		if string(req.Argument) == "q" { // short, whatever the function
			took = 20 * time.Microsecond
		}
		c.elapse(took)
		if took > time.Millisecond && strings.HasPrefix(req.Function, "loop") {
			return nil, &api.FuelError{Function: req.Function, Limit: 1}
		}
		return addOne(req, tx)
	}
	return c
}

// timedStepper is a stepper that implements Timer. Its timers fire when the test calls ring.
type timedStepper struct {
	*stepper
	elapsed func() time.Duration
	alarms  []alarm
}

type alarm struct {
	at   time.Duration
	step func()
}

func (s *timedStepper) Elapsed() time.Duration { return s.elapsed() }

func (s *timedStepper) After(d time.Duration, step func()) {
	s.alarms = append(s.alarms, alarm{s.elapsed() + d, step})
}

func (s *timedStepper) ring() {
	due := s.alarms
	s.alarms = nil
	for _, a := range due {
		if a.at <= s.elapsed() {
			a.step()
		} else {
			s.alarms = append(s.alarms, a)
		}
	}
}

func (c *crowd) join(count int, req *locuspb.Request) (joined []*user) {
	for range count {
		u := &user{request: req, session: newTestSession(0, c.n.clock.Now())}
		binary.BigEndian.PutUint32(u.session.id[:], uint32(len(c.users)+1))
		c.users, joined = append(c.users, u), append(joined, u)
	}
	return joined
}

func (u *user) step(c *crowd) {
	now := c.n.mono
	if u.p != nil && u.p.answered() {
		var full *api.OverloadedError
		if err := u.p.err(); errors.As(err, &full) {
			u.refused, u.again = err, now+min(full.RetryAfter, time.Second)
		} else {
			u.done++
			u.waits = append(u.waits, now-u.sent)
			u.sent = 0
		}
		u.p = nil
	}
	if u.p != nil || now < u.again {
		return
	}
	if u.sent == 0 {
		u.sent = now
		u.number++
		if u.fresh {
			binary.BigEndian.PutUint64(u.session.id[4:], u.number)
		}
	}
	u.session.floor = u.number
	u.p = c.n.send(testRange, u.session.with(u.number, u.request))
}

// live lets time pass. Everything that the range can do at one moment costs half a millisecond, in addition to the time
// of its calls.
func (c *crowd) live(d time.Duration) {
	end, tick := c.n.mono+d, c.n.mono
	for c.n.mono < end {
		for _, u := range c.users {
			u.step(c)
		}
		if c.n.mono >= tick {
			c.n.Tick()
			tick += testTick
		}
		c.timer.ring()
		c.settle()
		c.elapse(500 * time.Microsecond)
	}
	c.healthy()
}

func done(users []*user) (n int) {
	for _, u := range users {
		n += u.done
	}
	return n
}

// TestLoopingCallsLeaveTimeToOthers: calls that run to their limit must not delay other commands by much. Without the
// fair queue each put waits for one call of every looping caller, 320 ms.
func TestLoopingCallsLeaveTimeToOthers(t *testing.T) {
	for name, fresh := range map[string]bool{"clients that stay": false, "a client for each call": true} {
		t.Run(name, func(t *testing.T) {
			c := newCrowd(t)
			puts := c.join(testflag.Size(1, 4), put("a", "1"))
			c.live(time.Second)
			alone := done(puts)
			loops := c.join(16, call("loop 20ms", "b", "l"))
			for _, u := range loops {
				u.fresh = fresh
			}
			c.live(3 * time.Second) // the first call of each caller is tolerated
			begun, before := done(puts), done(loops)
			for _, u := range puts {
				u.waits = nil
			}
			c.live(5 * time.Second)
			beside := done(puts) - begun
			if beside < 5*alone*9/10 {
				t.Errorf("%d puts in 5 s beside looping calls, %d in 1 s without them", beside, alone)
			}
			late := 0
			for _, u := range puts {
				for _, w := range u.waits {
					if w > 2*time.Millisecond {
						late++
					}
				}
			}
			if late > beside/100 {
				t.Errorf("%d of %d puts waited for a looping call", late, beside)
			}
			if n := done(loops) - before; n < 5 {
				t.Errorf("only %d looping calls ran in 5 s", n)
			}
			told := 0
			for _, u := range loops {
				if u.refused != nil && strings.Contains(u.refused.Error(), `"loop 20ms" (throttled because`) {
					told++
				}
			}
			if told < len(loops)/2 {
				t.Errorf("%d of %d callers were told why they wait", told, len(loops))
			}
		})
	}
}

// TestSlowCallsHaveTheirShare: slow calls get half of the time beside other commands, and all of it without them.
func TestSlowCallsHaveTheirShare(t *testing.T) {
	c := newCrowd(t)
	slow := c.join(8, call("5ms", "b", "s"))
	c.live(2 * time.Second)
	if n := done(slow); n < 350 {
		t.Errorf("%d calls of 5 ms in 2 s, with the range for themselves", n)
	}
	puts, before := c.join(4, put("a", "1")), done(slow)
	c.live(4 * time.Second)
	if n := 5 * (done(slow) - before); n < 1500 || n > 2200 {
		t.Errorf("of 4 s slow calls had %d ms beside puts", n)
	}
	if n := done(puts); n < 4*3500 {
		t.Errorf("%d puts beside slow calls", n)
	}
}

// TestQuickCallersPassLoopingOnes: a caller whose calls are short waits only once behind the looping callers of the
// same function, until the range knows how long its calls take.
func TestQuickCallersPassLoopingOnes(t *testing.T) {
	c := newCrowd(t)
	c.join(16, call("loop 20ms", "b", "l"))
	c.live(5 * time.Second)
	quick := c.join(4, call("loop 20ms", "c", "q"))
	c.live(5 * time.Second)
	for _, u := range quick {
		if u.done < 2000 || u.waits[0] > 2*time.Second {
			t.Errorf("a quick caller waited %v and called %d times in 5 s", u.waits[:min(1, len(u.waits))], u.done)
		}
	}
}

// TestStandstillMakesNoCallerSlow: a machine that stands still makes the call that is under way take as long as one that
// never ends. The calls after it run as before.
func TestStandstillMakesNoCallerSlow(t *testing.T) {
	c := newCrowd(t)
	quick := c.join(4, call("700ms", "c", "q"))
	c.live(time.Second)
	before := done(quick)
	c.ok(testRange, call("700ms", "x", "l")) // no tick meanwhile
	c.live(time.Second)
	after := done(quick) - before
	if after < before*9/10 {
		t.Errorf("%d calls in the second before a standstill, %d in the one after it", before, after)
	}
	usual := c.eval
	c.eval = func(req *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		c.eval = usual
		c.elapse(700 * time.Millisecond)
		return nil, &api.FuelError{Function: req.Function, Bound: 200 * time.Millisecond}
	}
	c.do(c.n, testRange, call("700ms", "x", "l"))
	c.live(time.Second)
	if now := done(quick) - before - after; now < before*9/10 {
		t.Errorf("%d calls in the second after a standstill in which a call reached its limit of time", now)
	}
}

// queue adds calls to the fair queue and returns while they wait there.
func (c *crowd) queue(count int) (calls []*pending) {
	seq := c.n.replica(testRange).seq
	stranger := newTestSession(255, c.n.clock.Now()).with(1, call("10ms", "x", "l"))
	for !seq.slow.IsSlow(stranger, c.n.mono) { // a few long calls are tolerated
		c.ok(testRange, call("10ms", "x", "l"))
	}
	c.n.exec.hold(true, QueueEval)
	for i := range count {
		s := newTestSession(byte(i+1), c.n.clock.Now())
		calls = append(calls, c.n.send(testRange, s.with(1, call("10ms", fmt.Sprint("k", i), "l"))))
	}
	c.n.exec.hold(false, QueueEval)
	seq.slow.Evaluated(stranger, c.n.mono, time.Minute, true) // the function pauses for as long as this call took
	c.settle()
	if n := seq.slow.Len(); n != count {
		c.t.Fatalf("%d calls wait for their turn", n)
	}
	return calls
}

// TestSplitPassesSlowCalls: a call that waits in the fair queue is not evaluated after a split has moved its key or
// changed the range's bounds.
func TestSplitPassesSlowCalls(t *testing.T) {
	c := newCrowd(t)
	calls := c.queue(3)
	c.split(testRange, "k1", 7)
	c.elapse(time.Minute)
	c.tick(1)
	for i, p := range calls {
		var moved *api.EpochMismatchError
		if err := p.err(); !errors.As(err, &moved) {
			t.Errorf("call %d: %v", i, err)
		}
	}
	c.healthy()
}

// TestSlowCallsLearnOfANewLeaseholder: when leadership changes, waiting slow calls are answered at once and removed
// from the queue.
func TestSlowCallsLearnOfANewLeaseholder(t *testing.T) {
	c := newCrowd(t)
	calls := c.queue(3)
	c.n.replica(testRange).seq.stop(1 << 40)
	c.settle()
	for i, p := range calls {
		var moved *api.NotLeaseholderError
		if err := p.err(); !errors.As(err, &moved) {
			t.Errorf("call %d: %v", i, err)
		}
	}
	if slow := &c.n.replica(testRange).seq.slow; slow.Len() != 0 || slow.Bytes() != 0 {
		t.Errorf("%d calls of %d bytes are left", slow.Len(), slow.Bytes())
	}
}

// TestCopiesOfASlowCallRunOnce: of several copies of a slow call only one runs, in whatever order they leave the queue.
func TestCopiesOfASlowCallRunOnce(t *testing.T) {
	c := newCrowd(t)
	c.queue(0)
	s := newTestSession(9, c.n.clock.Now())
	first := c.n.send(testRange, s.with(1, call("10ms", "n", "l")))
	again := s.with(1, call("10ms", "n", "l"))
	again.Session.Retry = true
	second := c.n.send(testRange, again)
	c.settle()
	if first.answered() || second.answered() {
		t.Fatal("a call did not wait for its turn")
	}
	c.elapse(time.Minute)
	c.tick(1)
	for _, p := range []*pending{first, second} {
		if err := p.err(); err != nil || number(p.resp.GetCall().GetResult()) != 1 {
			t.Errorf("%v, %v", p.resp, err)
		}
	}
}

// TestFairQueueIsBounded: a full fair queue refuses slow calls, and the sequencer's own queue still accepts other
// commands.
func TestFairQueueIsBounded(t *testing.T) {
	c := newCrowd(t)
	c.n.opts.MaxQueuedCommands = 8
	c.queue(4)
	p := c.do(c.n, testRange, call("10ms", "more", "l"))
	var full *api.OverloadedError
	if err := p.err(); !errors.As(err, &full) {
		t.Errorf("one call too many: %v", err)
	}
	for range 8 {
		c.ok(testRange, put("a", "1"))
	}
}

// The time of commands that were refused is not that of the call behind them.
func TestRefusedCommandsMakeNobodySlow(t *testing.T) {
	c := newCrowd(t)
	quick := newTestSession(1, c.n.clock.Now())
	for i := range uint64(60) {
		c.n.exec.hold(true, QueueEval)
		for j := range 400 {
			late := newTestSession(byte(2+j%200), c.n.clock.Now().Add(-2*SessionWindow))
			req := late.with(1, call("20us", "c", "x"))
			req.RangeId = uint64(testRange)
			req.BoundsEpoch = c.n.replica(testRange).snapshot().desc.Epoch.Bounds
			c.n.Do(req, func(*locuspb.Response) { c.elapse(5 * time.Microsecond) })
		}
		quick.floor = i + 1
		p := c.n.send(testRange, quick.with(i+1, call("20us", "c", "q")))
		c.n.exec.hold(false, QueueEval)
		c.settle()
		if !p.answered() {
			t.Fatalf("call %d of 20 us waits in the queue of slow calls", i+1)
		}
		c.elapse(time.Millisecond)
	}
}
