package client

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client/internal/readahead"
	"github.com/locuskv/locus/client/internal/transport"
	"github.com/locuskv/locus/internal/base/retry"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/clientcore"
	"github.com/locuskv/locus/internal/protocol/message"
)

// ErrNoTask is the error for a ticket whose task does not exist any more: it was canceled or discarded, its keyspace was
// dropped, or it has ended more than an hour ago.
var ErrNoTask = errors.New("locus: there is no such task: it was canceled or discarded, or ended more than an hour ago")

// Delay lets a task wait before it runs, up to 100 years. It is an option of Func.Later.
func Delay(d time.Duration) CallOption { return callOptionFunc(func(o *callOptions) { o.delay = d }) }

// Ticket names a task: a call that the cluster runs later. It does no I/O by itself.
type Ticket[Out any] struct {
	db    *DB
	id    string
	codec Codec
}

// Later schedules a background call of the function on a key, a group, a home or an app, to run at once or after a Delay. The
// call takes effect exactly once, even if this process exits. Options are Delay, Optimistic and WithRequestID.
//
// If the function fails, it runs again: up to 10 times, after a second, two, four and so on, up to 5 minutes. After the
// last time the task is dead. Then Ticket.Wait returns the function's error, and the task stays until it is retried or
// discarded ("locus task"). Errors that are not the function's own, for example that its range is overloaded, do not
// count.
//
// It needs a cluster at version 2, or 14 for a procedure: until "locus upgrade finish" has ended, it returns an
// *InvalidArgumentError.
func (f Func[In, Out]) Later(ctx context.Context, t Target, in In, opts ...CallOption) (*Ticket[Out], error) {
	argument, err := encode(f.o.codec, in)
	if err != nil {
		return nil, err
	}
	ticket := &Ticket[Out]{codec: f.o.codec}
	err = withHome(ctx, t, appFunction{f.name, f.o.version}, argument, func(name string, t Target) (err error) {
		ticket.db, ticket.id, err = later(ctx, t, &locuspb.Task{
			Function: name, Version: f.o.version, Argument: argument, Codec: uint32(wireCodecs[f.o.codec]), KeepResult: true,
		}, opts)
		return err
	})
	if err != nil {
		return nil, err
	}
	return ticket, nil
}

// Ticket returns the ticket of a task that Later has created, perhaps in another process, by its ID.
func (f Func[In, Out]) Ticket(db *DB, id string) *Ticket[Out] {
	return &Ticket[Out]{db: db, id: id, codec: f.o.codec}
}

// later is the part of Func.Later that does not depend on its types.
func later(ctx context.Context, t Target, task *locuspb.Task, opts []CallOption) (*DB, string, error) {
	o := callOptionsOf(opts)
	if err := errors.Join(checkFunction(task.Function), checkArgument(task.Function, task.Argument), o.id.check()); err != nil {
		return nil, "", err
	}
	switch {
	case o.dryRun:
		return nil, "", &InvalidArgumentError{Reason: "a task can't be a dry run"}
	case o.readOnly:
		return nil, "", &InvalidArgumentError{Reason: "a task does not take ReadOnly"}
	case o.delay < 0:
		return nil, "", &InvalidArgumentError{Reason: "the delay of a task must not be negative"}
	}
	if noTarget(t) {
		return nil, "", &InvalidArgumentError{Reason: "the task has no target: pass a Key or a Group"}
	}
	db, ks, key := t.target()
	if _, several := severalKeys(t); ks == nil || several {
		return nil, "", &InvalidArgumentError{Reason: "a task needs a Key, a Group or a Home as its target: name any key of your own"}
	}
	if err := checkKey(key); err != nil {
		return nil, "", err
	}
	task.Optimistic = o.optimistic
	id := ""
	err := ks.withLayout(ctx, func(l *keys.Layout) error {
		req := &locuspb.TaskRequest{Key: l.Encode(key), Task: task, DelayMs: (o.delay + time.Millisecond - 1).Milliseconds()}
		resp, err := db.run(ctx, ks, taskRequest(req), o.id)
		if err != nil {
			return err
		}
		if id, err = ticketID(req.Key, resp); err != nil && o.id != nil { // the answer is the one that the id has got before
			return &InvalidArgumentError{Reason: "the request id was used for another command, which was not a task"}
		}
		return err
	})
	return db, id, err
}

func taskRequest(t *locuspb.TaskRequest) *locuspb.Request {
	return &locuspb.Request{Op: &locuspb.Request_Task{Task: t}}
}

// ticketID is the public id of a task: its own, and its global key, by which its range is found.
func ticketID(key []byte, resp *locuspb.Response) (string, error) {
	t := resp.GetTask().GetTasks()
	if len(t) != 1 || len(t[0].Id) != taskIDLen {
		return "", &InternalError{Reason: "a node answered without the id of a task"}
	}
	return encodeTicket(key, t[0].Id), nil
}

const taskIDLen = 24

func encodeTicket(key, id []byte) string {
	return ticketPrefix + base64.RawURLEncoding.EncodeToString(append(append([]byte(nil), id...), key...))
}

func decodeTicket(ticket string) (key, id []byte, err error) {
	encoded, ok := strings.CutPrefix(ticket, ticketPrefix)
	b, err := base64.RawURLEncoding.DecodeString(encoded)
	if !ok || err != nil || len(b) <= taskIDLen {
		return nil, nil, &InvalidArgumentError{Reason: api.Quote([]byte(ticket)) + " is not the id of a task"}
	}
	return b[taskIDLen:], b[:taskIDLen], nil
}

// ticketPrefix keeps an id from beginning with a dash, which command lines take for a flag.
const ticketPrefix = "t"

// ID names the task permanently, also after a restore. It may be saved, and given to another process; see Func.Ticket.
func (t *Ticket[Out]) ID() string { return t.id }

// Wait waits until the task has run, and returns its result, or the function's error if the task is dead. Results are
// kept for an hour; later, and after Cancel, the error is ErrNoTask. The leaseholder answers as soon as the task has run.
func (t *Ticket[Out]) Wait(ctx context.Context) (Out, error) {
	var zero Out
	result, err := t.db.awaitTask(ctx, t.id)
	if err != nil {
		return zero, err
	}
	return decode[Out](t.codec, result)
}

// Cancel deletes the task if it has not run yet, and reports whether it did. A task that has failed and waits for its
// next attempt is canceled, too.
func (t *Ticket[Out]) Cancel(ctx context.Context) (canceled bool, err error) {
	return t.db.changeTask(ctx, locuspb.TaskRequest_CANCEL, t.id)
}

// The least times between two questions about a task. They matter only if the answer comes at once, because the client or the
// leaseholder has no room to park the request.
const (
	firstTaskPoll = 5 * time.Millisecond
	lastTaskPoll  = time.Second
)

// errNoPlace says that waiters for tasks have their whole share of Options.MaxInFlight.
var errNoPlace = errors.New("too many requests in flight")

// askForTask asks for a task once. A request keeps its place among Options.MaxInFlight, so only half of these places are for
// requests that may be parked, and a quarter for the others.
func (db *DB) askForTask(ctx context.Context, key, id []byte) (*locuspb.Response, error) {
	places := int64(db.o.MaxInFlight)
	if places <= 0 {
		places = clientcore.DefaultMaxOps
	}
	req := &locuspb.TaskRequest{Action: locuspb.TaskRequest_GET, Key: key, Id: id}
	if db.parked.Add(1) <= places/2 {
		defer db.parked.Add(-1)
		req.WaitMs = message.MaxWait.Milliseconds()
		return db.run(ctx, nil, taskRequest(req), nil)
	}
	db.parked.Add(-1)
	defer db.polling.Add(-1)
	if db.polling.Add(1) > max(1, places/4) {
		return nil, errNoPlace
	}
	return db.run(ctx, nil, taskRequest(req), nil)
}

// findTask calls try with the key and the id of a ticket. As long as try misses the task, it calls try again with the key
// in each keyspace that a restore has made of the ticket's. It returns the last error of try.
func (db *DB) findTask(ctx context.Context, ticket string, try func(key, id []byte) (missed bool, err error)) error {
	key, id, err := decodeTicket(ticket)
	if err != nil {
		return err
	}
	missed, err := try(key, id)
	former, ok := keys.KeyspaceOf(key)
	if !missed || !ok {
		return err
	}
	restored, failed := db.askKeyspaces(ctx, &locuspb.ListKeyspacesRequest{FormerId: uint32(former)})
	if failed != nil {
		return public(failed, nil)
	}
	for _, k := range restored.Keyspaces {
		if missed && slices.Contains(k.FormerIds, uint32(former)) && !keys.ForRestores(k.Name) {
			missed, err = try(keys.Rekey(key, ids.KeyspaceID(k.Id)), id)
		}
	}
	return err
}

// awaitTask returns the result of a task once it has ended.
func (db *DB) awaitTask(ctx context.Context, ticket string) (result []byte, err error) {
	err = db.findTask(ctx, ticket, func(key, id []byte) (_ bool, err error) {
		result, err = db.awaitTaskOn(ctx, key, id)
		return errors.Is(err, ErrNoTask), err
	})
	return result, err
}

// awaitTaskOn asks for a task until it has ended. The leaseholder parks each request until the task changes.
func (db *DB) awaitTaskOn(ctx context.Context, key, id []byte) ([]byte, error) {
	var failure error // of the last attempt that is known
	explained := func(err error) error {
		if failure == nil {
			return err
		}
		return fmt.Errorf("%w; the task waits for its next attempt, after this error: %s", err, failure.Error())
	}
	for pause := firstTaskPoll; ; pause = min(2*pause, lastTaskPoll) {
		asked := time.Now()
		resp, err := db.askForTask(ctx, key, id)
		switch found := resp.GetTask().GetTasks(); {
		case errors.Is(err, errNoPlace):
		case errors.As(err, new(*KeyspaceNotFoundError)):
			return nil, errors.Join(ErrNoTask, err)
		case err != nil:
			return nil, explained(err)
		case len(found) == 0:
			return nil, ErrNoTask
		case found[0].State == locuspb.Task_DONE:
			return found[0].Result, nil
		case found[0].State == locuspb.Task_DEAD:
			return nil, api.FromProto(found[0].Error)
		default:
			failure = api.FromProto(found[0].Error)
		}
		if retry.Sleep(ctx, pause-time.Since(asked)) != nil {
			return nil, explained(transport.ContextError(ctx))
		}
	}
}

// changeTask cancels, retries or discards a task, and reports whether it was in the right state for that.
func (db *DB) changeTask(ctx context.Context, action locuspb.TaskRequest_Action, ticket string) (changed bool, err error) {
	err = db.findTask(ctx, ticket, func(key, id []byte) (bool, error) {
		resp, err := db.run(ctx, nil, taskRequest(&locuspb.TaskRequest{Action: action, Key: key, Id: id}), nil)
		changed = len(resp.GetTask().GetTasks()) > 0
		return err == nil && !changed || errors.As(err, new(*KeyspaceNotFoundError)), err
	})
	return changed, err
}

// RetryTask lets a dead task run again, with 10 new attempts. It returns false if there is no dead task with this id.
func (db *DB) RetryTask(ctx context.Context, id string) (bool, error) {
	return db.changeTask(ctx, locuspb.TaskRequest_RETRY, id)
}

// DiscardTask deletes a dead task. It returns false if there is no dead task with this id.
func (db *DB) DiscardTask(ctx context.Context, id string) (bool, error) {
	return db.changeTask(ctx, locuspb.TaskRequest_DISCARD, id)
}

// TaskState is the state of a task.
type TaskState string

// The states of a task.
const (
	TaskWaiting TaskState = "waiting" // for its time, or for the next attempt
	TaskDone    TaskState = "done"    // its result is kept for an hour
	TaskDead    TaskState = "dead"    // it has failed 10 times
)

var taskStates = map[locuspb.Task_State]TaskState{
	locuspb.Task_WAITING: TaskWaiting, locuspb.Task_DONE: TaskDone, locuspb.Task_DEAD: TaskDead,
}

// TaskInfo describes a task.
type TaskInfo struct {
	ID       string // as Ticket.ID
	Key      []byte
	Function string
	State    TaskState
	Created  Timestamp // RetryTask sets it anew
	Due      Timestamp // when it runs, or when its result is deleted; 0: never
	Attempts uint32    // that have failed
	Err      error     // of the last attempt that has failed
}

// Tasks returns the tasks of a keyspace by key, or only the dead ones.
func (k *Keyspace) Tasks(ctx context.Context, onlyDead bool) iter.Seq2[TaskInfo, error] {
	return k.TasksIn(ctx, k.All(), onlyDead)
}

// TasksIn is Tasks for the keys of a span.
func (k *Keyspace) TasksIn(ctx context.Context, in Span, onlyDead bool) iter.Seq2[TaskInfo, error] {
	return k.tasksIn(ctx, in, onlyDead, nil)
}

// tasksIn is TasksIn. Unless hold is nil, the leaseholders hold back the tasks of its function.
func (k *Keyspace) tasksIn(ctx context.Context, in Span, onlyDead bool, hold *locuspb.Task) iter.Seq2[TaskInfo, error] {
	return func(yield func(TaskInfo, error) bool) {
		begun, stopped := false, false
		var failed error
		err := k.withLayout(ctx, func(l *keys.Layout) error {
			span, err := in.in(l)
			if err != nil || span.Empty() {
				return err
			}
			w := readahead.Open(ctx, span, readahead.Options[*locuspb.TaskResponse]{
				PageBytes: defaultPage, Width: readahead.Wide, Pool: &k.db.ahead, Range: k.db.driver.FirstRange,
				Fetch: k.taskPages(onlyDead, hold),
			})
			defer w.Close()
			for w.More() {
				answer, err := w.Next(ctx)
				if err != nil && begun {
					failed = k.explainGone(ctx, l, err) // tasks were yielded, so the list can't start over
					return nil
				} else if err != nil {
					return err
				}
				for _, t := range answer.GetTasks() {
					info, err := taskInfo(l, t)
					if err != nil {
						return err
					}
					if begun, stopped = true, !yield(info, nil); stopped {
						return nil
					}
				}
			}
			return nil
		})
		if err = cmp.Or(err, failed); err != nil && !stopped {
			yield(TaskInfo{}, err)
		}
	}
}

type taskPage = readahead.Page[*locuspb.TaskResponse]

// taskPages returns the function that requests a page of tasks.
func (k *Keyspace) taskPages(
	onlyDead bool, hold *locuspb.Task,
) func(context.Context, readahead.Request[*locuspb.TaskResponse]) (taskPage, error) {
	const taskBytes = 1 << 10 // an estimate: nodes take the size of a page in tasks
	return func(ctx context.Context, r readahead.Request[*locuspb.TaskResponse]) (taskPage, error) {
		resp, err := k.db.run(ctx, k, taskRequest(&locuspb.TaskRequest{
			Action: locuspb.TaskRequest_LIST, Key: r.Span.Start, Id: r.Before.GetNextId(), Span: api.SpanToProto(r.Span),
			Dead: onlyDead, Limit: uint64(r.Bytes / taskBytes), Task: hold,
		}), nil)
		answer := resp.GetTask()
		return taskPage{Data: answer, Bytes: answer.SizeVT(), Next: answer.GetNextKey(), SameKey: len(answer.GetNextId()) > 0}, err
	}
}

func taskInfo(l *keys.Layout, t *locuspb.Task) (TaskInfo, error) {
	user, err := l.Decode(t.Key)
	if err != nil {
		return TaskInfo{}, &InternalError{Reason: "a node answered with a task of another keyspace"}
	}
	return TaskInfo{
		ID: encodeTicket(t.Key, t.Id), Key: user, Function: t.Function, State: taskStates[t.State], Created: Timestamp(t.Created),
		Due: Timestamp(t.Due), Attempts: t.Attempts, Err: api.FromProto(t.Error),
	}, nil
}
