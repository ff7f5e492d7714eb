package raftstore

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/record/keyrecord"
)

// countCalls makes all functions of a cluster add 1 to their key, or fail with an error while fail returns one.
func (c *testCluster) countCalls(fail func(function string) error) {
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		if fail != nil {
			if err := fail(call.Function); err != nil {
				return nil, err
			}
		}
		old, _, err := tx.Get(call.Key)
		if err != nil {
			return nil, err
		}
		n, _ := strconv.Atoi(string(old))
		sum := []byte(strconv.Itoa(n + 1))
		return &locuspb.CallResponse{Result: sum}, tx.Put(call.Key, sum, 0)
	}
}

var laterCommands uint64

// laterOf creates a task on a key by a command of a session of its own.
func laterOf(k string, delay time.Duration, t *locuspb.Task) *locuspb.Request {
	laterCommands++
	return &locuspb.Request{
		Session: &locuspb.Session{Id: []byte("a client's task!"), Number: laterCommands, FirstAttempt: uint64(hlc.FromTime(testEpoch))},
		Op:      &locuspb.Request_Task{Task: &locuspb.TaskRequest{Key: key(k), DelayMs: delay.Milliseconds(), Task: t}},
	}
}

// taskCommand changes or shows a task.
func taskCommand(action locuspb.TaskRequest_Action, k string, id []byte) *locuspb.Request {
	r := laterOf(k, 0, nil)
	r.GetTask().Action, r.GetTask().Id = action, id
	return r
}

func (c *testCluster) later(k string, delay time.Duration, t *locuspb.Task) (id []byte) {
	c.t.Helper()
	return c.ok(testRange, laterOf(k, delay, t)).resp.GetTask().Tasks[0].Id
}

// taskOn returns a task; nil if there is none.
func (c *testCluster) taskOn(k string, id []byte) *locuspb.Task {
	c.t.Helper()
	tasks := c.ok(testRange, taskCommand(locuspb.TaskRequest_GET, k, id)).resp.GetTask().Tasks
	if len(tasks) == 0 {
		return nil
	}
	return tasks[0]
}

func (c *testCluster) wantValue(k, want string) {
	c.t.Helper()
	if got := string(c.ok(testRange, get(k)).resp.GetGet().GetValue()); got != want {
		c.t.Errorf("%s is %q, want %q", k, got, want)
	}
}

// A task runs once, when it is due, and its result is kept for an hour if somebody may ask for it.
func TestTaskRunsOnce(t *testing.T) {
	c := newTestCluster(t, 3)
	c.countCalls(nil)
	id := c.later("a", 2*time.Second, &locuspb.Task{Function: "add", KeepResult: true})
	c.later("b", 0, &locuspb.Task{Function: "add"})
	c.wantValue("b", "1")
	c.tick(15)
	c.wantValue("a", "")
	c.tick(10)
	c.wantValue("a", "1")
	if got := c.taskOn("a", id); got.State != locuspb.Task_DONE || string(got.Result) != "1" {
		t.Errorf("the task is %v", got)
	}
	c.elect(testRange, 2)
	c.tick(30)
	c.wantValue("a", "1")
	c.wantValue("b", "1")
	c.equal(testRange)
	c.elapse(taskResultKept)
	c.tick(40)
	c.wantRecords(testRange, "")
	c.healthy()
}

// An optimistic task takes effect once, too.
func TestOptimisticTask(t *testing.T) {
	c := newTestCluster(t, 3)
	c.countCalls(nil)
	c.later("a", 0, &locuspb.Task{Function: "add", Optimistic: true})
	c.wantValue("a", "1")
	c.tick(20)
	c.wantValue("a", "1")
	c.wantRecords(testRange, "")
}

// Rule R8: what acts on a record names its revision.
//
// *Breaks:* an old leaseholder's run of a task commits, and the new leaseholder's run commits as well.
func TestR8ATaskThatIsStartedTwiceRunsOnce(t *testing.T) {
	c := newTestCluster(t, 3)
	c.countCalls(nil)
	n := c.leaseholder(testRange)
	id := c.later("a", time.Second, &locuspb.Task{Function: "add", KeepResult: true})
	again := dueRecord{kind: keyrecord.Task, key: key("a"), id: id, revision: 1}
	c.elapse(2 * time.Second) // without a tick, so that the due queue does not start the task
	n.exec.hold(true, QueueEval)
	for range 2 {
		n.runTask(n.replica(testRange), again, func(hlc.Timestamp) {})
	}
	n.exec.hold(false, QueueEval)
	c.settle()
	c.wantValue("a", "1")
}

// A command that creates a task and is sent again creates no second one, even if the task has run in the meantime.
//
// *Breaks:* the answer is lost, the task runs and is deleted, and the retry creates it again.
func TestALaterThatIsSentAgain(t *testing.T) {
	c := newTestCluster(t, 3)
	c.countCalls(nil)
	req := laterOf("a", 0, &locuspb.Task{Function: "add"})
	first := c.ok(testRange, req).resp.GetTask()
	c.wantValue("a", "1")
	req.Session.Retry = true
	second := c.ok(testRange, req).resp.GetTask()
	c.tick(5)
	c.wantValue("a", "1")
	if !proto.Equal(first, second) {
		t.Errorf("the retry was answered with %v, the first attempt with %v", second, first)
	}
}

// Rule Q1: only the function's own errors are attempts.
//
// *Breaks:* in a rolling upgrade the old nodes don't have a new native function yet, and all its tasks are dead after
// some minutes.
func TestQ1OnlyOwnErrorsAreAttempts(t *testing.T) {
	c := newTestCluster(t, 3)
	failure := error(&api.FunctionNotFoundError{Name: "add"})
	c.countCalls(func(string) error { return failure })
	id := c.later("a", 0, &locuspb.Task{Function: "add"})
	for _, failure = range []error{failure, &api.RetryError{}, &api.OverloadedError{}, &api.DiskFullError{}} {
		c.tick(50)
		if got := c.taskOn("a", id); got.Attempts != 0 || got.State != locuspb.Task_WAITING {
			t.Fatalf("after %v the task is %v", failure, got)
		}
	}
	failure = &api.FunctionError{Function: "add", Message: "no"}
	c.tick(11)
	if got := c.taskOn("a", id); got.Attempts != 1 {
		t.Fatalf("after an error of its own the task is %v", got)
	}
	for range maxTaskAttempts {
		c.elapse(longestTaskPause)
		c.tick(20)
	}
	got := c.taskOn("a", id)
	if got.State != locuspb.Task_DEAD || got.Attempts != maxTaskAttempts || got.Error.GetMessage() == "" {
		t.Fatalf("the task is %v, not dead", got)
	}

	// A dead task stays until somebody retries or discards it.
	failure = nil
	c.elapse(24 * time.Hour)
	c.tick(40)
	c.wantValue("a", "")
	retry := taskCommand(locuspb.TaskRequest_RETRY, "a", id)
	retry.Session.FirstAttempt = uint64(hlc.FromTime(c.nodes[0].wall))
	if changed := c.ok(testRange, retry).resp.GetTask().Tasks; len(changed) != 1 {
		t.Error("a dead task can't be retried")
	}
	c.tick(1)
	c.wantValue("a", "1")
	c.wantRecords(testRange, "")
}

// Tasks that wait can be canceled, and only dead ones discarded.
func TestCancelAndDiscard(t *testing.T) {
	c := newTestCluster(t, 3)
	c.countCalls(nil)
	id := c.later("a", time.Second, &locuspb.Task{Function: "add"})
	for _, s := range []struct {
		action  locuspb.TaskRequest_Action
		changed int
	}{{locuspb.TaskRequest_DISCARD, 0}, {locuspb.TaskRequest_RETRY, 0}, {locuspb.TaskRequest_CANCEL, 1}, {locuspb.TaskRequest_CANCEL, 0}} {
		if got := c.ok(testRange, taskCommand(s.action, "a", id)).resp.GetTask().Tasks; len(got) != s.changed {
			t.Errorf("%s changed %d tasks, not %d", s.action, len(got), s.changed)
		}
	}
	c.tick(20)
	c.wantValue("a", "")
}

// The list of tasks comes in pages, across ranges, with several tasks of one key.
func TestListTasks(t *testing.T) {
	c := newTestCluster(t, 3)
	c.ok(testRange, put("x", "1"))
	for _, k := range []string{"a", "a", "a", "b", "p", "q"} {
		c.later(k, time.Hour, &locuspb.Task{Function: "add", Argument: []byte("1")})
	}
	c.split(testRange, "m", 20)
	req := taskCommand(locuspb.TaskRequest_LIST, "a", nil)
	req.GetTask().Span, req.GetTask().Limit = &locuspb.Span{Start: key("a"), End: key("q")}, 2
	var found string
	for pages := 0; len(req.GetTask().Key) > 0; pages++ {
		id := testRange
		if string(req.GetTask().Key) >= string(key("m")) {
			id = 20
		}
		answer := c.ok(id, req).resp.GetTask()
		for _, task := range answer.Tasks {
			found += string(task.Key[4:])
		}
		req.GetTask().Key, req.GetTask().Id = answer.NextKey, answer.NextId
		if pages > 5 {
			t.Fatal("the list has no end")
		}
	}
	if found != "aaabp" {
		t.Errorf("found the tasks of %q", found)
	}
}

// Rule Q4: a full range takes no new tasks and messages of clients, but those of its own runs.
//
// *Breaks:* two full ranges send to each other, and neither can take the message that would make room.
func TestQ4OwnCallsHaveRoomWhenClientsHaveNone(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.MaxHeldBytes = 4000 })
	c.sendCalls()
	c.later("a", 2*time.Second, &locuspb.Task{Function: "send", Argument: []byte("b append 1")})
	refused := func(req *locuspb.Request) bool {
		err := c.do(c.leaseholder(testRange), testRange, req).err()
		return api.CodeOf(err) == api.CodeOverloaded
	}
	big := func() *locuspb.Request {
		return laterOf("c", time.Hour, &locuspb.Task{Function: "append", Argument: make([]byte, 500)})
	}
	n := 0
	for ; !refused(big()); n++ {
		if n > 10 {
			t.Fatal("a full range goes on taking tasks")
		}
	}
	if n < 5 {
		t.Errorf("a range with room for 4,000 bytes has taken %d tasks of 500", n)
	}
	if !refused(callOf("a", "send", "b append 2")) {
		t.Error("a full range has taken a message of a client")
	}
	c.tick(40)
	c.wantValue("b", "1")
	c.elect(testRange, 2)
	if !refused(big()) {
		t.Error("the next leaseholder does not know that the range is full")
	}
	for _, task := range c.ok(testRange, listOf("a", "z")).resp.GetTask().Tasks {
		c.ok(testRange, taskCommand(locuspb.TaskRequest_CANCEL, "c", task.Id))
	}
	if refused(big()) {
		t.Error("a range that was emptied takes no tasks")
	}
}

func listOf(from, to string) *locuspb.Request {
	req := taskCommand(locuspb.TaskRequest_LIST, from, nil)
	req.GetTask().Span, req.GetTask().Limit = &locuspb.Span{Start: key(from), End: key(to)}, 1000
	return req
}

// Rule Q4: the tasks that a split has given to the child don't count for the parent. Without that, a range that had split
// a few times took no tasks until it got another leaseholder.
func TestQ4ASplitMakesRoom(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.MaxHeldBytes = 4000 })
	later := func(k string) error {
		return c.do(c.leaseholder(testRange), testRange, laterOf(k, time.Hour, &locuspb.Task{Function: "f", Argument: make([]byte, 4000)})).err()
	}
	c.must(later("x"))
	want[*api.OverloadedError](t, "a task for a full range", later("a"))
	c.split(testRange, "m", 77)
	c.must(later("a"))
	want[*api.OverloadedError](t, "a task for a range that is full again", later("a"))
}

// Rule Q4: a job whose messages are not delivered waits, and skips no key for that. Without the limit it filled the disk.
func TestQ4AJobWaitsForRoom(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.MaxHeldBytes = 4000 })
	for i := range 20 {
		c.ok(testRange, put(counterKey(i), ""))
	}
	c.eval = func(_ *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		return &locuspb.CallResponse{}, tx.(Sender).Send(&locuspb.Message{Key: key("z"), Function: "f", Argument: make([]byte, 1000)})
	}
	job := c.addJob(0)
	job.MaxSkipped = 100
	out := c.take(testRange, job)
	want[*api.OverloadedError](t, "the step", out.Err)
	if out.Visited != 4 || out.Skips != 0 {
		t.Errorf("the step has visited %d keys and skipped %d", out.Visited, out.Skips)
	}
}

// Rule A6 for tasks and messages. One with an argument of 600 kB was replicated, and the engine refused its record: every
// replica stopped, and again after each restart.
func TestA6LargeTasksAndMessagesAreRefused(t *testing.T) {
	c := newTestCluster(t, 3)
	var sent *locuspb.Message
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		if call.Function == "send" {
			return &locuspb.CallResponse{}, tx.(Sender).Send(sent)
		}
		return nil, &api.FunctionError{Function: "f", Message: strings.Repeat("e", maxKeptResult-100)}
	}
	for _, x := range []struct {
		name, argument int
		fits           bool
	}{{maxHeldRest - 100, keys.MaxValueLen, true}, {1, keys.MaxValueLen + 1, false}, {1, 600_000, false}, {600_000, 0, false}} {
		name, argument := strings.Repeat("f", x.name), make([]byte, x.argument)
		sent = &locuspb.Message{Key: key("b"), Function: name, Argument: argument}
		for _, req := range []*locuspb.Request{laterOf("a", 0, &locuspb.Task{Function: name, Argument: argument}), callOf("a", "send", "")} {
			err := c.do(c.leaseholder(testRange), testRange, req).err()
			if x.fits {
				c.must(err)
			} else {
				want[*api.LimitError](t, "a large task or message", err)
			}
		}
		c.tick(30) // they fail, and get their errors
		c.healthy()
	}
}
