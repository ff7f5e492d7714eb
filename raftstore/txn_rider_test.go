package raftstore

import (
	"bytes"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/raftstore/internal/jobeval"
)

// procedureBank is a bank in which the function "procedure" is one. The test ends the attempts of its tasks.
type procedureBank struct {
	*bank
	attempts []ProcedureTask
	ends     []func(error)
}

func newProcedureBank(t *testing.T, tune ...func(*Options)) *procedureBank {
	b := &procedureBank{}
	b.bank = newBank(t, func(o *Options) {
		o.AdmitCall = func(req *locuspb.Request, done func(func(), error)) {
			if call := req.GetCall(); call.Function == "procedure" {
				req.Op = &locuspb.Request_Procedure{Procedure: call}
			}
			done(func() {}, nil)
		}
		o.RunProcedure = func(task ProcedureTask, done func(error)) {
			b.attempts, b.ends = append(b.attempts, task), append(b.ends, done)
		}
		for _, f := range tune {
			f(o)
		}
	})
	return b
}

// send begins a commit with a rider, whose home is a. It adds 1 to p, which is in another range, and makes some writes.
func (b *procedureBank) send(rider *Rider, writes string, sent ...*locuspb.Message) *pending {
	p, n := &pending{}, b.leaseholder(testRange)
	req := b.adding(writes, 1, "p")
	req.Session = nil
	req.GetTransact().Outcome = &locuspb.Outcome{}
	req.GetTransact().Messages = sent
	req.RangeId, req.BoundsEpoch = uint64(testRange), n.replica(testRange).snapshot().desc.Epoch.Bounds
	n.DoWith(req, RequestOptions{Rider: rider}, func(resp *locuspb.Response) { p.resp, p.calls = resp, p.calls+1 })
	return p
}

// ride is send, and waits until the writes are delivered.
func (b *procedureBank) ride(rider *Rider, writes string, sent ...*locuspb.Message) error {
	p := b.send(rider, writes, sent...)
	b.tick(2 + int(maxRide/testTick))
	require.Zero(b.t, b.locked())
	return p.err()
}

func (b *procedureBank) outdated(err error) {
	b.t.Helper()
	require.EqualError(b.t, err, jobeval.ErrOutdated.Error())
}

// Rule T33: of two leaseholders that have run a task, only one commits.
func TestT33ATaskCommitsOnce(t *testing.T) {
	b := newProcedureBank(t)
	id := b.later("a", 0, &locuspb.Task{Function: "procedure", KeepResult: true}) // it has yet to change its lane
	b.elect(testRange, 3)
	b.tick(1)
	require.Len(t, b.attempts, 2)

	want[*api.LimitError](t, "a result that is too large", b.ride(b.attempts[0].Rider(Ran{Result: make([]byte, maxTaskResult+1)}), ""))
	b.must(b.ride(b.attempts[0].Rider(Ran{Result: []byte("first")}), ""))
	b.outdated(b.ride(b.attempts[1].Rider(Ran{Result: []byte("second")}), ""))
	b.ends[1](&api.FunctionError{})
	b.want("p", "11")
	task := b.taskOn("a", id)
	require.Equal(t, []any{locuspb.Task_DONE, "first", uint32(0)}, []any{task.State, string(task.Result), task.Attempts})
}

func TestT33ACanceledTaskCommitsNothing(t *testing.T) {
	b := newProcedureBank(t)
	id := b.later("a", 0, &locuspb.Task{Function: "procedure", Procedure: true})
	b.ok(testRange, taskCommand(locuspb.TaskRequest_CANCEL, "a", id))
	b.outdated(b.ride(b.attempts[0].Rider(Ran{}), "a=0"))
	b.want("a", "10")
	b.want("p", "10")
}

// The message of a cancellation can wait behind a call for which the range has no room. If the canceled tasks stayed
// until their messages arrive, a range that is full of them would never get that room.
func TestQ12ACanceledTaskEndsWithoutItsMessage(t *testing.T) {
	for _, failure := range []error{jobeval.ErrOutdated, &api.OverloadedError{}, &api.FunctionError{}} {
		b := newProcedureBank(t)
		id := b.later("a", 0, &locuspb.Task{Function: "procedure", Procedure: true})
		b.ok(testRange, put(string(appfmt.CancelMark([]byte("a"), id)), ""))
		b.outdated(b.ride(b.attempts[0].Rider(Ran{}), "a=0"))

		b.ends[0](failure)
		b.settle()
		require.Nil(t, b.taskOn("a", id), "after %T", failure)
		b.want("a", "10")
	}
}

// Rule Q1 holds for procedures.
func TestT33OnlyTheProceduresErrorsAreAttempts(t *testing.T) {
	b := newProcedureBank(t)
	id := b.later("a", 0, &locuspb.Task{Function: "procedure", Procedure: true})
	for i, failure := range []error{&api.OverloadedError{}, &api.UnavailableError{Reason: "slow"}, &api.FunctionError{}} {
		require.Len(t, b.ends, i+1)
		b.ends[i](failure)
		b.settle()
		task := b.taskOn("a", id)
		require.Equal(t, []uint32{0, 0, 1}[i], task.Attempts)
		require.Equal(t, i > 0, task.Error != nil)
		b.tick(12)
	}
}

// follow returns a trigger's step for the changes that it has not handled.
func (f *testFollower) follow() *Follow {
	calls := f.calls()
	if len(calls.Page.Changes) == 0 { // the frontier has two pieces, and this was the first
		f.saved.Frontier = f.saved.Frontier.After(calls.Page, 0)
		calls = f.calls()
	}
	return &Follow{Job: []byte(f.job), Span: followedSpan, Deadline: hlc.Max, Revision: f.saved.Revision, Done: f.saved.Frontier, Calls: calls}
}

// Rule T33: a trigger's commit passes its changes once, within its job lease and its range.
func TestT33ATriggerCommitsOnce(t *testing.T) {
	b := newProcedureBank(t)
	f := b.follower(testRange, "job")
	for _, k := range []string{"a", "b", "k"} {
		b.ok(testRange, put(k, "1"))
	}
	var out Followed
	step := f.follow()
	calls, rider := step.NextCalls(&out)
	require.Len(t, calls, 3)

	step.Deadline = 1
	require.EqualError(t, b.ride(rider(Ran{Calls: 1}), ""), ErrGrantEnded.Error())
	step.Deadline = hlc.Max
	b.must(b.ride(rider(Ran{Calls: 2, Changed: 1}), ""))
	f.saved = out.Progress
	require.Equal(t, []uint64{2, 1}, []uint64{out.Visited, out.Changed})
	b.outdated(b.ride(rider(Ran{Calls: 2}), ""))

	calls, rider = f.follow().NextCalls(&out)
	require.Equal(t, []any{1, key("k")}, []any{len(calls), calls[0].Key})
	b.split(testRange, "g", 21)
	b.outdated(b.ride(rider(Ran{Calls: 1}), ""))
	b.want("p", "11")
}

// Rule T33: the writes of a trigger have its cause in every range, and never hide the write of another.
func TestT33WritesHaveTheRidersCause(t *testing.T) {
	b := newProcedureBank(t)
	b.eval = addOne
	here, there := b.follower(testRange, "job"), b.follower(participant, "job")
	b.ok(testRange, put("a", "1"))
	var out Followed
	_, rider := here.follow().NextCalls(&out)

	// The commit and a call of a function on c arrive for the same entry.
	b.keep("Lock")
	commit := b.send(rider(Ran{Calls: 1}), "c=trigger")
	b.settle()
	_, grant := b.grantKept()
	n := b.leaseholder(testRange)
	n.exec.hold(true, QueueEval)
	called := n.send(testRange, call("add", "c", ""))
	grant()
	b.settle()
	n.exec.hold(false, QueueEval)
	b.tick(2)
	b.must(called.err())
	b.must(commit.err())

	here.saved = out.Progress
	var causes []jobeval.Cause
	for _, f := range []*testFollower{here, there} {
		for _, c := range f.readOn(b.leaseholder(f.id)).page().Changes {
			causes = append(causes, jobeval.Cause{Job: string(c.Job), Depth: c.Depth})
		}
	}
	require.Equal(t, []jobeval.Cause{{}, {Job: "job", Depth: 1}, {Job: "job", Depth: 1}}, causes)
}

// Rule T33: a job's commit passes its records once, and only if they still match its condition.
func TestT33AJobCommitsOnce(t *testing.T) {
	b := newProcedureBank(t)
	for k, v := range map[string]string{"b": "yes", "c": "no", "d": "yes", "e": "yes"} {
		b.ok(testRange, put(k, v))
	}
	s := b.addJob(0)
	s.Span, s.Procedure = keys.Span{Start: key("a"), End: key("f")}, true
	s.Filter = func(_, value []byte) (bool, error) { return bytes.Equal(value, []byte("yes")), nil }
	found := b.take(testRange, s)
	require.Equal(t, []any{3, 1, uint64(1)}, []any{len(found.Calls), found.Keys, found.Visited}, "the step passes only a")

	var out StepResult
	b.ok(testRange, put("e", "no"))
	b.outdated(b.ride(s.Rider(found.Calls, Ran{Calls: 3}, &out), ""))
	b.must(b.ride(s.Rider(found.Calls, Ran{Calls: 2, Changed: 2}, &out), ""))
	s.Seen = out.Progress
	b.outdated(b.ride(s.Rider(found.Calls, Ran{Calls: 1}, &out), ""))
	b.want("p", "11")
	last := b.take(testRange, s)
	require.Equal(t, []any{[]byte(nil), uint64(5), uint64(2)}, []any{last.Next, last.Visited, last.Changed})
}

// Rule Q6: a backlog of one user's procedure delays neither other tasks nor the release of locks, even if the due queue
// can keep only a part of it.
func TestQ6ProceduresHaveTheirOwnLanes(t *testing.T) {
	b := newProcedureBank(t)
	b.eval = addOne
	n := b.leaseholder(testRange)
	n.dueQueues.bytes.Add(n.opts.WaitingBytes)
	const backlog = maxStarted + 2*minDueRecords
	for range backlog {
		b.later("a", 0, &locuspb.Task{Function: "procedure", Procedure: true, Caller: "ann"})
	}
	require.Len(t, b.attempts, maxStartedProcedures)

	other := b.later("c", time.Millisecond, &locuspb.Task{Function: "add"})
	b.later("a", time.Millisecond, &locuspb.Task{Function: "procedure", Procedure: true, Caller: "bob"})
	b.tick(1)
	require.Nil(t, b.taskOn("c", other))
	require.Equal(t, "bob", b.attempts[len(b.attempts)-1].Task.Caller)

	for i := 0; i < len(b.attempts); i++ {
		b.ends[i](b.ride(b.attempts[i].Rider(Ran{}), ""))
		b.tick(1)
	}
	require.Zero(t, b.countRecords(testRange, keyrecord.Task))
	b.want("p", strconv.Itoa(10+backlog+1))
}

// Rule Q4: messages to a procedure become tasks, and tasks send messages. With one limit for both, a range that was full of
// either could never make room again.
func TestQ4TasksAndMessagesDoNotBlockEachOther(t *testing.T) {
	small := func(o *Options) { o.MaxHeldBytes = 4000 }
	deliver := func(b *procedureBank, n byte) error {
		m := &locuspb.Message{Id: bytes.Repeat([]byte{n}, jobeval.CallIDLen), Function: "procedure", Procedure: true, Argument: make([]byte, 4000)}
		return b.do(b.leaseholder(testRange), testRange, &locuspb.Request{Op: &locuspb.Request_Deliver{Deliver: &locuspb.DeliverRequest{
			Key: key("a"), From: key("sender"), Shown: uint64(b.leaseholder(testRange).Store.clock.Now()), Messages: []*locuspb.Message{m},
		}}}).err()
	}
	large := func() *locuspb.Message {
		return &locuspb.Message{Key: key("z"), Function: "append", Argument: make([]byte, 8000)}
	}

	t.Run("full of tasks", func(t *testing.T) {
		b := newProcedureBank(t, small)
		b.must(deliver(b, 1))
		b.must(deliver(b, 2))
		want[*api.OverloadedError](t, "a third message", deliver(b, 3))
		b.must(b.ride(b.attempts[0].Rider(Ran{}), "", large()))
		b.must(deliver(b, 3))
	})
	t.Run("full of messages", func(t *testing.T) {
		b := newProcedureBank(t, small)
		b.keeps = func(req *locuspb.Request) bool { return req.GetDeliver() != nil }
		b.must(deliver(b, 1))
		b.must(b.ride(b.attempts[0].Rider(Ran{}), "", large()))
		b.must(deliver(b, 2))
		want[*api.OverloadedError](t, "a second message", b.ride(b.attempts[1].Rider(Ran{}), "", large()))
		b.must(b.ride(b.attempts[1].Rider(Ran{}), ""))
	})
}

// Rule Q8: procedures in two ranges send each other many times more than the ranges can hold. All calls run, once.
func TestQ8ChainsEndInFullRanges(t *testing.T) {
	const (
		limit   = 64 << 10
		command = 300 << 10
		depth   = 7
		fanOut  = 3
	)
	full := make(map[ids.RangeID]bool)
	b := newProcedureBank(t, func(o *Options) {
		o.MaxHeldBytes, o.MaxCommandBytes = limit, command
		o.WaitingBytes = 1 // most records are not in memory, as in a range with a gigabyte of them
		o.OnFull = func(id ids.RangeID, _, _ int64) { full[id] = true }
	})
	b.later("a", 0, &locuspb.Task{Function: "procedure"})
	b.later("a", 0, &locuspb.Task{Function: "procedure", Argument: []byte("begins in the other range")})
	ran, pending := make(map[string]bool), 2
	run := func(task ProcedureTask, done func(error)) {
		id, home := ids.RangeID(task.Request.RangeId), task.Request.GetProcedure().Key
		to := key("a")
		if id == testRange && (task.Task.Depth > 0 || len(task.Task.Argument) > 0) {
			to = key("p")
		}
		commit := &locuspb.TransactRequest{Anchor: home, Outcome: &locuspb.Outcome{}}
		for task.Task.Depth < depth-1 && len(commit.Messages) < fanOut {
			commit.Messages = append(commit.Messages, &locuspb.Message{Key: to, Function: "procedure", Procedure: true, Argument: make([]byte, 10_000)})
		}
		n := b.leaseholder(id)
		req := &locuspb.Request{RangeId: uint64(id), BoundsEpoch: task.Request.BoundsEpoch, Op: &locuspb.Request_Transact{Transact: commit}}
		n.DoWith(req, RequestOptions{Rider: task.Rider(Ran{})}, func(resp *locuspb.Response) {
			call := task.Request.Session.String()
			if resp.Error == nil {
				require.False(t, ran[call])
				ran[call], pending = true, pending+len(commit.Messages)-1
			}
			held := &n.replica(id).seq.held
			require.Less(t, max(held.tasks.Load(), held.messages.Load()), int64(2*limit+depth*2*command))
			done(api.FromProto(resp.Error))
		})
	}
	for idle := 0; pending > 0; idle++ {
		require.Less(t, idle, 100, "%d calls are stuck after %d", pending, len(ran))
		before := len(ran)
		attempts := b.attempts
		ends := b.ends
		b.attempts, b.ends = nil, nil
		for i, task := range attempts {
			run(task, ends[i])
		}
		b.tick(1)
		if len(ran) > before {
			idle = 0
		}
	}
	require.Len(t, ran, 2*1093)
	require.Equal(t, map[ids.RangeID]bool{testRange: true, participant: true}, full)
}

// Rule Q8: in a full range, a message to a procedure passes one that is held up. A message to another function does not.
func TestQ8OnlyProceduresOvertake(t *testing.T) {
	b := newProcedureBank(t, func(o *Options) { o.MaxHeldBytes = 4000 })
	b.keeps = func(req *locuspb.Request) bool {
		return req.GetDeliver() != nil && len(req.GetDeliver().Messages[0].Argument) > 1
	}
	b.later("a", 0, &locuspb.Task{Function: "procedure"})
	b.tick(1)
	b.must(b.ride(b.attempts[0].Rider(Ran{}), "",
		&locuspb.Message{Key: key("z"), Function: "append", Argument: make([]byte, 8000)},
		&locuspb.Message{Key: key("z"), Function: "append", Argument: []byte("x")},
		&locuspb.Message{Key: key("z"), Function: "procedure", Procedure: true}))
	require.Len(t, b.attempts, 2)
	b.sendKept()
	b.tick(2)
	require.Len(t, b.attempts, 2, "the second copy has no effect")
	require.Equal(t, append(make([]byte, 8000), 'x'), b.ok(participant, get("z")).resp.GetGet().Value)
}
