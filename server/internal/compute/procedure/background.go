package procedure

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/tuple"
	"github.com/locuskv/locus/udf"
)

const (
	// workTime bounds one Work, with all its runs.
	workTime = 10 * time.Second
	// batchTime is the time after which a transaction begins no further call. It is far below the life of a reservation.
	batchTime = 50 * time.Millisecond
)

// Work is the next calls of a procedure for a task, a trigger or a job. Their homes are in one range that this node leads.
type Work struct {
	Range    ids.RangeID
	Bounds   uint64 // the range's bounds epoch
	Function functions.Function
	Codec    locuspb.Codec
	Caller   string // as in a CallRequest
	Origin   *locuspb.Origin
	Calls    []raftstore.ProcedureCall
	Rider    RiderFunc
	// Limit is shared by the Works of a job. It may be nil if there is only one call.
	Limit *BatchLimit
	// ShowsRecords says that the calls reveal their home's record, which a procedure with AsCaller must be allowed to read.
	ShowsRecords bool
}

// RiderFunc returns the rider for a transaction that is about to commit. Its error counts as that of the procedure.
type RiderFunc func(*locuspb.TransactRequest, raftstore.Ran) (*raftstore.Rider, error)

// StartTask implements raftstore.Options.RunProcedure.
func (r *Runner) StartTask(t raftstore.ProcedureTask, done func(error)) {
	q, s := t.Request.GetProcedure(), t.Request.Session
	f, ok := r.Functions.Pinned(q.Function, q.Version)
	if !ok { // its admission has pinned it, so this should not happen
		done(&api.FunctionNotFoundError{Name: q.Function, Version: q.Version})
		return
	}
	f.Active = true // this matters only in an app, whose tasks name no version
	r.StartWork(context.Background(), &Work{
		Range: ids.RangeID(t.Request.RangeId), Bounds: t.Request.BoundsEpoch, Function: f, Codec: q.Codec,
		Caller: t.Task.Caller, Origin: t.Task.Origin, ShowsRecords: t.Task.Change != nil,
		Calls: []raftstore.ProcedureCall{{Key: q.Key, ID: binary.BigEndian.AppendUint64(slices.Clip(s.Id), s.Number), Argument: q.Argument}},
		Rider: func(_ *locuspb.TransactRequest, ran raftstore.Ran) (*raftstore.Rider, error) {
			return t.Rider(ran), nil
		},
	}, func(err error) {
		f.Release()
		done(err)
	})
}

// StartWork makes one or more of the first calls in one transaction, and commits it with a rider (rule T33). It does not
// wait, and calls done once. Unless raftstore.Prevented accepts the error, it is the outcome of the first call. After an
// *api.RetryError, the commit may still succeed. The end of ctx interrupts the calls, but not their commit.
func (r *Runner) StartWork(ctx context.Context, w *Work, done func(error)) {
	b := &batch{Work: w, most: len(w.Calls)}
	if b.most > 1 {
		b.most = w.Limit.next(b.most)
	}
	b.call = b.callOf(r, w.Calls[0])
	// A backlog must not take the memory of the same user's other calls.
	b.memory = r.Account(share.Claimant{Owner: w.Caller + " in the background"})
	if err := r.spawn(ctx, b.call, b.execute, func(resp *locuspb.Response) { done(api.FromProto(resp.Error)) }); err != nil {
		done(err)
	}
}

// batch is a Work under way. Its own call only holds the memory.
type batch struct {
	*Work
	*call
	most    int     // bounds the calls of the next run
	made    []*call // by the last run
	changed int     // calls of the last run that have written or sent something
	// rewritten: the last call of the last run has written a key of an earlier one.
	rewritten bool
	// committed is set once the last run has. refusal is an error of its commit that is no outcome of the procedure.
	committed bool
	refusal   error
}

func (b *batch) callOf(r *Runner, c raftstore.ProcedureCall) *call {
	f := b.Function.Runnable
	return &call{r: r, function: f, caller: r.Principal(b.Caller), asCaller: functions.AsCaller(f), req: &locuspb.Request{
		RangeId: uint64(b.Range), Session: &locuspb.Session{Id: c.ID[:16], Number: binary.BigEndian.Uint64(c.ID[16:])},
		Op: &locuspb.Request_Procedure{Procedure: &locuspb.CallRequest{
			Function: f.Name(), Version: b.Function.Version, Key: c.Key, Argument: c.Argument, Codec: b.Codec, Caller: b.Caller,
			Origin: b.Origin,
		}},
	}}
}

// execute runs transactions until one commits, or the first call fails by itself.
func (b *batch) execute(ctx context.Context) *locuspb.Response {
	defer b.memory.Release()
	ctx, cancel := context.WithTimeout(ctx, workTime)
	defer cancel()
	l, err := b.r.Layout(ctx, b.Calls[0].Key)
	if err == nil {
		err = b.transact(ctx, l.HeaderLen())
		for err != nil && len(b.made) > 1 && ctx.Err() == nil && api.CodeOf(b.refusal) != api.CodeRetry {
			err = b.transact(ctx, l.HeaderLen())
		}
	}
	switch code := api.CodeOf(err); {
	case err == nil:
		b.settle(nil)
	case b.refusal != nil:
		err = b.refusal
	case len(b.made) == 1 && IsOutcome(err) && code != api.CodeConflict && ctx.Err() == nil:
		if code == api.CodeKeyspaceNotFound { // that code would say that the home's keyspace is gone
			err = &api.InvalidArgumentError{Reason: strings.TrimPrefix(err.Error(), "locus: ")}
		}
		err = functions.WithLog(err, &b.made[0].last.Log)
		b.settle(err)
	case !message.Retryable(err) || code == api.CodeRetry:
		err = &api.UnavailableError{
			Reason: fmt.Sprintf("procedure %q did not finish: %s", b.function.Name(), strings.TrimPrefix(err.Error(), "locus: ")),
		}
	}
	b.discard()
	return &locuspb.Response{Error: api.ToProto(err)}
}

// transact runs the transaction loop, and commits also if the calls have only read. header is the length of a global key's
// part before the user's key.
func (b *batch) transact(ctx context.Context, header int) error {
	db, err := b.r.Client.DB(ctx)
	if err != nil {
		return err
	}
	raw, o := rawclient.Of(db), rawclient.TxOptions{Procedure: b.function.Name(), ReadOnly: isReadOnly(b.function), Commit: b.commit}
	b.readAt, err = raw.Transact(ctx, o, func(tx *client.Tx) error { return b.run(ctx, tx, raw.Pending(tx), header) })
	if err == nil && !b.committed {
		_, err = b.commit(ctx, &locuspb.TransactRequest{})
	}
	return err
}

// run makes calls one after another. Each run makes at most half as many as the one before, which isolates a call that
// fails, conflicts or exceeds a limit. After errRewritten, it stops before the call that caused that. pending has what
// the run has written and sent so far.
//
// NB: a later call may wait for an instance of its guest while the transaction has reservations. If all instances wait for
// these, that lasts until the reservations expire.
func (b *batch) run(ctx context.Context, tx *client.Tx, pending *locuspb.TransactRequest, header int) error {
	// Only the first run reads ahead, so that a run after a conflict reserves its rows.
	app, _, inApp := appfmt.Split(b.function.Name())
	readsAhead := inApp && b.Calls[0].Target.Start != nil && len(b.made) == 0
	ahead := readAhead{}
	writers := &writers{first: map[writtenKey]int{}}
	portable := new(fulltx.Wrap(tx.Portable(), writers))
	if readsAhead {
		portable = new(fulltx.Wrap(portable, ahead))
	}

	if b.rewritten {
		b.most = len(b.made) - 1
		b.Limit.set(b.most)
	} else if len(b.made) > 0 {
		b.most = max(1, len(b.made)/2)
	}
	b.discard()
	b.memory.Release()
	b.changed, b.refusal = 0, nil
	b.rewritten = false
	began := time.Now()
	for i, next := range b.Calls[:b.most] {
		// Messages are sent from the anchor, which is the last home. A job has to look at a record again that has changed.
		written := func(m *locuspb.Mutation) bool { return next.Target.Start != nil && next.Target.Contains(m.Key) }
		if i > 0 && (time.Since(began) > batchTime || len(pending.Messages) > 0 || slices.ContainsFunc(pending.Mutations, written)) {
			break
		}
		if readsAhead && i == 1 { // the first call has shown that the batch does not end with each
			if err := ahead.read(tx.Portable(), app, b.Calls[1:b.most], header); err != nil {
				return err
			}
		}

		c := b.callOf(b.r, next)
		b.made = append(b.made, c)
		c.prepare(next.Key[header:], udf.Timestamp(b.r.Clock()))
		if d := functions.Declaration(c.function); d != nil && d.Partition.Name != "" && d.Trigger == "" {
			partition, _, _ := tuple.Cut(next.Key[header:], 1) // a job runs on the keys of records
			if err := b.r.Functions.CheckHome(c.function, next.Key[:header+len(partition)], next.Argument); err != nil {
				return err
			}
		}
		if c.asCaller && b.ShowsRecords {
			if err := c.caller.MayRead(next.Key); err != nil {
				return err
			}
		}
		writers.call = i
		if err := c.runOn(ctx, b.memory.Meter(portable), b.r.Refetch); err != nil {
			return err
		}
		if writers.rewritten {
			b.rewritten = true
			return errRewritten
		}
		if c.last.Used.RecordsWritten > 0 || len(pending.Messages) > 0 {
			b.changed++
		}
	}
	return nil
}

// commit is TxOptions.Commit.
func (b *batch) commit(ctx context.Context, t *locuspb.TransactRequest) (*locuspb.Response, error) {
	if err := b.Function.CheckCommit(ctx); err != nil {
		b.refusal = err
		return nil, err
	}

	last := b.made[len(b.made)-1]
	rider, err := b.Rider(t, raftstore.Ran{Calls: len(b.made), Changed: b.changed, Result: last.result.Result})
	if err != nil {
		return nil, err
	}
	t.Anchor, t.Outcome = last.req.GetProcedure().Key, &locuspb.Outcome{}
	for _, m := range t.Messages {
		last.sign(m)
	}
	done := make(chan *locuspb.Response, 1)
	b.r.Commit(ctx, &locuspb.Request{
		RangeId: uint64(b.Range), BoundsEpoch: b.Bounds, Token: uint64(b.readAt), Op: &locuspb.Request_Transact{Transact: t},
	}, rider, func(resp *locuspb.Response) { done <- resp })
	select {
	case resp := <-done:
		if err = api.FromProto(resp.Error); err == nil {
			b.committed = true
			return resp, nil
		}
	case <-b.r.life.Done():
		err = &api.RetryError{Reason: "the procedure was interrupted during its commit"}
	}
	if !IsOutcome(err) {
		b.refusal = err
	}
	return nil, err
}

// settle lets the calls of the last run count, with an outcome.
func (b *batch) settle(err error) {
	for _, c := range b.made {
		c.usage.Discarded = false
		c.usage.Err = err
		c.usage.LeftHome = "in the background"
	}
}

// discard accounts for the calls of the last run, and forgets them.
func (b *batch) discard() {
	for _, c := range b.made {
		c.account()
	}
	b.made = nil
}
