package procedure

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/admin/appclient"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/rawclient"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/appfmt"
	"github.com/locuskv/locus/internal/structures/fulltx"
	"github.com/locuskv/locus/internal/structures/txops"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/auth/redact"
	"github.com/locuskv/locus/server/internal/compute/fuel"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

const (
	// maxDuration bounds one request, whatever its timeout.
	maxDuration = time.Minute
	// answerTime is the most that is set aside from a request's timeout to store and send the outcome.
	answerTime = time.Second
)

// errAnswered ends the transaction loop when the caller's response is known although the run has not committed.
var errAnswered = errors.New("procedure: the home range has answered the call")

// call is one request for a procedure, with all its runs.
type call struct {
	r        *Runner
	req      *locuspb.Request
	function udf.Runnable
	resolved functions.Function // has function, for the check before a commit
	caller   authorize.Principal
	asCaller bool            // the function has only the caller's grants
	confined bool            // the origin has confined the last run
	gone     <-chan struct{} // closed when the caller has disconnected, or the node stops
	deadline time.Time
	memory   Account
	habit    *Habit // nil unless the call may run at home
	left     string // why it does not finish there
	// asked is set if the home has just found that the call has no outcome.
	asked bool

	runs uint32 // in the transaction loop
	// last is the latest run, with its usage and its result; nil before the first.
	last   *host.Procedure
	usage  functions.Usage
	result *locuspb.CallResponse
	// failure is the error with which that run has ended the call, before it was redacted for the caller.
	failure error
	// readAt is a timestamp at which the reads of a successful run were valid.
	readAt client.Timestamp
	// answer is the response for the caller, once a commit has determined it.
	answer *locuspb.Response
}

// execute runs the procedure until it has an outcome, or the caller has to retry.
//
// Rule T24: A procedure's home keeps its outcome.
// The range of the home key is the anchor of every run, whatever the run writes. It stores the result under the
// caller's session in the commit's entry. An error, or a result without writes, is validated (rule T14) and then stored
// by an empty commit, which for a result is above the reads. A retry first asks the home for the outcome. If there is
// none yet, it runs the procedure again, and its commit checks once more. A retry that finds an outcome waits for its
// delivery (rule T9).
//
// Without it: the response is lost, the retry computes other keys in another range, and two orders exist.
//
// Tests: TestT24TheHomeKeepsTheOutcome, TestT24AnErrorIsAnOutcome, TestT24ARetryWaitsForTheDelivery,
// TestProceduresCommitOnce, TestProcedureOutcomes, TestAFinishedProcedureDoesNotRunAgain,
// TestAProcedureIsAnsweredAboveItsReads.
func (c *call) execute(ctx context.Context) *locuspb.Response {
	defer c.memory.Release()
	if resp := c.earlierOutcome(ctx); resp != nil {
		return resp
	}
	switch err := c.transact(ctx); {
	case c.answer != nil:
	case c.req.GetProcedure().DryRun && (err == nil || IsOutcome(err)):
		c.answer = c.dryAnswer(err)
	case err == nil:
		c.answer = c.submit(ctx, &locuspb.TransactRequest{Outcome: &locuspb.Outcome{Result: c.result}})
	case IsOutcome(err):
		c.answer = c.submit(ctx, &locuspb.TransactRequest{Outcome: &locuspb.Outcome{Error: c.fail(err)}})
	case api.CodeOf(err) == api.CodeOverloaded:
		c.answer = kvclient.ErrorResponse(err)
	case c.awaitsNobody(ctx, err):
		// The home does not keep this answer, so the same request id succeeds after the next deploy.
		reason := strings.TrimPrefix(err.Error(), "locus: unavailable: ")
		c.answer = kvclient.ErrorResponse(&api.InvalidArgumentError{Reason: reason})
	default:
		// This request has written nothing. The error of a read must not be mistaken for one of the home range.
		c.answer = kvclient.ErrorResponse(&api.UnavailableError{
			Reason: fmt.Sprintf("procedure %q did not finish: %s", c.req.GetProcedure().Function, strings.TrimPrefix(err.Error(), "locus: ")),
		})
	}
	c.conclude(c.answer)
	return c.answer
}

// awaitsNobody reports whether a run has met a table that is getting its partitions, and no deploy continues that.
func (c *call) awaitsNobody(ctx context.Context, err error) bool {
	moving, ok := errors.AsType[*txops.MovingError](err)
	if !ok {
		return false
	}
	db, err := c.r.Client.DB(ctx)
	if err != nil {
		return false
	}
	app, _, _ := appfmt.Split(moving.Table)
	deploying, err := appclient.Deploying(ctx, db, app)
	return err == nil && !deploying
}

// DeadlineOf returns the time by which a request that has just arrived must have its outcome.
func DeadlineOf(req *locuspb.Request) time.Time {
	timeout := kvclient.TimeoutOf(min(req.TimeoutMs, maxDuration.Milliseconds()))
	return time.Now().Add(timeout - min(timeout/4, answerTime))
}

// fail keeps the error of the last run for the function's log, and returns what the caller may see of it.
func (c *call) fail(err error) *locuspb.Error {
	c.failure = err
	_, redacted := redact.Outcome(c.req.GetProcedure(), nil, api.ToProto(err))
	return redacted
}

// conclude accounts for the last run, which counts as the call if the caller gets its outcome.
func (c *call) conclude(answer *locuspb.Response) {
	if c.committed(answer) || isRejection(answer) {
		c.usage.Discarded, c.usage.Err = false, cmp.Or(c.failure, api.FromProto(answer.Error))
	}
	c.account()
}

// earlierOutcome returns the response to a retry that needs no run, or nil. It asks the home by committing a RetryError,
// which a session never stores.
func (c *call) earlierOutcome(ctx context.Context) *locuspb.Response {
	if !c.req.Session.Retry || c.asked || c.req.GetProcedure().DryRun {
		return nil
	}
	none := api.ToProto(&api.RetryError{Reason: "the call has no outcome yet"})
	resp := c.submit(ctx, &locuspb.TransactRequest{Outcome: &locuspb.Outcome{Error: none}})
	if api.Code(resp.Error.GetCode()) == api.CodeRetry {
		return nil
	}
	return resp
}

// transact runs the transaction loop. An error of the procedure is returned only if its reads were consistent (rule T14).
func (c *call) transact(ctx context.Context) error {
	ctx, cancel := context.WithDeadline(ctx, c.deadline)
	defer cancel()
	timeline.From(ctx).Enter(timeline.Function)
	q := c.req.GetProcedure()
	l, err := c.r.Layout(ctx, q.Key)
	if err != nil {
		return err
	}
	db, err := c.r.Client.DB(ctx)
	if err != nil {
		return err
	}
	o := rawclient.TxOptions{Procedure: q.Function, ReadOnly: isReadOnly(c.function), Commit: c.commit}
	if q.DryRun {
		o.DryRun = c.describe
	}
	c.readAt, err = rawclient.Of(db).Transact(ctx, o, func(tx *client.Tx) error {
		return c.run(ctx, tx, q.Key[l.HeaderLen():])
	})
	if conflict, ok := errors.AsType[*client.ConflictError](err); ok {
		keyspace, known := c.r.Functions.Map.Keyspace(conflict.Keyspace)
		if !known || ctx.Err() == context.Canceled { // a caller that has lost its connection still has time to retry
			return conflict.Cause
		}
		return &api.ConflictError{Key: message.Layout(keyspace).Encode(conflict.Key)}
	}
	if c.last != nil {
		err = functions.WithLog(err, &c.last.Log)
	}
	return err
}

// run runs the function once in the transaction loop.
func (c *call) run(ctx context.Context, tx *client.Tx, home []byte) error {
	c.memory.Release()
	timeline.From(ctx).Enter(timeline.Function)
	c.prepare(home, udf.Timestamp(c.r.Clock()))
	err := c.runOn(ctx, c.memory.Meter(tx.Portable()), c.r.Refetch)
	c.runs, c.usage.LeftHome = c.runs+1, c.left
	if err != nil && ctx.Err() != nil {
		return ctx.Err() // the interruption may have caused the error (rule T25)
	}
	return err
}

// prepare discards the last run, and makes the next. That gets copies of its inputs, because a native function may
// modify them.
func (c *call) prepare(home []byte, now udf.Timestamp) {
	c.account()
	c.failure = nil

	q := c.req.GetProcedure()
	info := udf.Info{Key: bytes.Clone(home), Timestamp: now, Caller: c.caller.Name}
	copy(info.ID[:16], c.req.Session.Id)
	binary.BigEndian.PutUint64(info.ID[16:], c.req.Session.Number)
	c.last = &host.Procedure{Function: c.function, Info: info, Codec: udf.Codec(q.Codec), Argument: bytes.Clone(q.Argument)}
	c.last.OnAccess = c.r.Functions.Audit.CountRun(q.Caller, "procedure")
}

// runOn executes the prepared run, and notes its usage and its result. refetch is for Principal.Restrict.
func (c *call) runOn(ctx context.Context, tx fulltx.Tx, refetch func(context.Context) error) error {
	q, began := c.req.GetProcedure(), time.Now()
	to, err := c.r.Confine(q.Origin, q.Function, q.Key)
	if err != nil {
		return err
	}
	c.confined = to.Confines() && !c.asCaller // the caller's own grants are the narrower limit
	if c.asCaller {
		tx = c.caller.Restrict(ctx, tx, refetch)
	} else if c.confined {
		tx = to.Restrict(ctx, tx, refetch)
	}
	if c.r.Gate.Version() < version.Cancels {
		ctx = context.WithValue(ctx, appfmt.NoCancels{}, true)
	}
	out, err := c.last.Run(c.r.Functions.RunContext(ctx, q.Caller, q.DryRun), tx)
	fuel.Charge(ctx, out.Fuel)
	c.usage = functions.Usage{RangeID: ids.RangeID(c.req.RangeId), Discarded: true, Fuel: out.Fuel, Time: time.Since(began)}
	c.result, _ = redact.Outcome(q, &locuspb.CallResponse{Result: out.Result, Fuel: out.Fuel, Version: q.Version, Conflicts: c.runs}, nil)
	return err
}

// sign notes in a message of the last run for whom it is sent, and on which grants it relies (rule U33).
func (c *call) sign(m *locuspb.Message) {
	q := c.req.GetProcedure()
	m.Caller = q.Caller
	if c.confined {
		m.Origin = c.r.Functions.Storable(q.Origin)
	} else if c.asCaller {
		m.Origin = c.r.Functions.Storable(functions.Origin(q.Caller, m.Function))
	}
}

func (c *call) account() {
	if c.last != nil {
		c.r.Functions.AccountProcedure(c.req.GetProcedure(), c.last, c.usage)
	}
}

// commit is TxOptions.Commit. The loop decides what follows a rejection. Any other response goes to the caller, who
// alone may retry a commit whose outcome is unknown.
func (c *call) commit(ctx context.Context, t *locuspb.TransactRequest) (*locuspb.Response, error) {
	if err := c.resolved.CheckCommit(ctx); err != nil {
		c.answer = kvclient.ErrorResponse(err)
		return nil, errAnswered
	}

	t.Outcome = &locuspb.Outcome{Result: c.result}
	for _, m := range t.Messages {
		c.sign(m)
	}
	resp := c.submit(ctx, t)
	if isRejection(resp) {
		timeline.From(ctx).Enter(timeline.LockWait) // for the pause before the next run
		return nil, api.FromProto(resp.Error)
	}
	c.answer = resp
	if !c.committed(resp) {
		return nil, errAnswered
	}
	return resp, nil
}

// submit commits a transaction in the home range, as the caller's command.
func (c *call) submit(ctx context.Context, t *locuspb.TransactRequest) *locuspb.Response {
	t.Anchor = c.req.GetProcedure().Key
	done := make(chan *locuspb.Response, 1)
	c.r.Commit(ctx, &locuspb.Request{
		RangeId: c.req.RangeId, BoundsEpoch: c.req.BoundsEpoch, Session: c.req.Session, Token: max(c.req.Token, uint64(c.readAt)),
		TimeoutMs: max(time.Until(c.deadline).Milliseconds(), 1), Op: &locuspb.Request_Transact{Transact: t},
		Idempotency: c.req.Idempotency,
	}, nil, func(resp *locuspb.Response) { done <- resp })
	select {
	case resp := <-done:
		return resp
	case <-c.gone:
		return kvclient.ErrorResponse(&api.RetryError{Reason: "the procedure was interrupted during its commit"})
	}
}

// committed reports whether a response has the result of the last run, as opposed to one from the session table.
func (c *call) committed(resp *locuspb.Response) bool {
	return c.result != nil && resp.GetCall() == c.result
}

// isRejection reports whether a commit has failed because of its content. An error with a timestamp is instead the
// stored outcome of another request.
func isRejection(resp *locuspb.Response) bool {
	return resp.Timestamp == 0 && IsOutcome(api.FromProto(resp.Error))
}

// IsOutcome reports whether an error ends a call, rather than only one request for it.
func IsOutcome(err error) bool {
	switch api.CodeOf(err) {
	case api.CodeFunction, api.CodeFuelExhausted, api.CodeLimit, api.CodePermission, api.CodeInvalidArgument,
		api.CodeKeyspaceNotFound, api.CodeNotOneGroup, api.CodeConflict:
		return true
	}
	return false
}
