package authorize

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/server/internal/auth"
	"github.com/locuskv/locus/server/internal/auth/policy"
	"github.com/locuskv/locus/server/internal/auth/redact"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/udf"
)

// Executor executes a request of a Batch stream, and calls done once.
type Executor func(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response))

// Requests returns an executor that checks the requests of the Batch stream with the context ctx, and passes them on
// to next. Requests of nodes are not checked.
func (c *Checker) Requests(ctx context.Context, next Executor) Executor {
	caller := CallerOf(ctx)
	if caller == nil {
		return next
	}
	return (&stream{c, caller, next}).execute
}

// stream is the Batch stream of one caller.
type stream struct {
	*Checker
	caller   *auth.Caller
	executor Executor // is called through next
}

// execute does not block.
func (b *stream) execute(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response)) {
	u, err := b.caller.AdmitOnStream(counts(req))
	if err == nil && callOf(req) != nil {
		ctx, err = b.caller.AdmitFunction(ctx)
	}
	if err != nil {
		if errors.Is(err, api.ErrPermission) { // the stream is about to end, and the next one may have a new token
			err = &api.UnavailableError{Reason: "the token or the certificate of the stream is not valid any more"}
		}
		b.refuse(req, err, done)
		return
	}
	if u.MonitorsOnly() {
		b.refuse(req, onlyMonitors(u), done)
		return
	}
	b.caller.BindSessions(req)
	if u.Admin() {
		b.next(ctx, req, done)
		return
	}
	if call := callOf(req); call != nil {
		call.Origin = nil // only nodes set it, and the check of a built-in function sets none (rule U33)
	}
	done = b.hidingBoundaries(u, done)
	s := scope{Checker: b.Checker, user: u}
	s.request(req)
	if s.err == errUnknownKeyspace {
		go b.fetchAndExecute(ctx, u, req, done) // bounded by the stream's limit of requests
		return
	}
	b.proceed(ctx, &s, req, done)
}

// hidingBoundaries wraps the callback of a user's request (rule U35).
func (b *stream) hidingBoundaries(u *policy.User, done func(*locuspb.Response)) func(*locuspb.Response) {
	return func(resp *locuspb.Response) {
		s := scope{Checker: b.Checker, user: u}
		s.hideBoundaries(resp.Error)
		done(resp)
	}
}

func (b *stream) fetchAndExecute(ctx context.Context, u *policy.User, req *locuspb.Request, done func(*locuspb.Response)) {
	if s, err := b.decide(ctx, u, func(s *scope) { s.request(req) }); err != nil {
		b.refuse(req, err, done)
	} else {
		b.proceed(ctx, s, req, done)
	}
}

// counts reports whether a request counts against a user's limit. The others only maintain, validate or end what it has
// begun. A reader that waited for its limit during a validation would keep writers waiting too (rule C25).
func counts(req *locuspb.Request) bool {
	switch op := req.Op.(type) {
	case *locuspb.Request_Get:
		return !op.Get.GetNoValue()
	case *locuspb.Request_Scan:
		onlyOneKey := op.Scan.GetKeysOnly() && op.Scan.GetMaxBytes() == 1
		return !onlyOneKey
	case *locuspb.Request_ClockAt, *locuspb.Request_ReleaseSessions, *locuspb.Request_Reservation:
		return false
	}
	return true
}

func callOf(req *locuspb.Request) *locuspb.CallRequest {
	return cmp.Or(req.GetCall(), req.GetProcedure(), message.Transaction(req).GetCall())
}

// proceed executes a request that has been checked. It passes on copies of the scope, so that this stays on the stack.
func (b *stream) proceed(ctx context.Context, s *scope, req *locuspb.Request, done func(*locuspb.Response)) {
	if k := req.Idempotency; k != nil && !s.mayStoreOutcome(req) {
		k.OnlyWrites = true
	}
	switch {
	case s.err != nil:
		b.refuse(req, s.err, done)
	case req.GetTask() != nil:
		b.task(ctx, *s, req, done)
	case req.GetProcedure() != nil, req.GetCall() != nil && len(req.GetCall().Key) == 0:
		b.procedure(ctx, *s, req, done)
	case req.GetClockAt() != nil && !s.allowsSpan(api.PermissionRead, api.SpanFromProto(req.GetClockAt().GetSpan())):
		if s.needsNoClock(req.GetClockAt()) {
			now := &locuspb.ClockResponse{Clock: uint64(b.Clock.Hint())}
			done(&locuspb.Response{Id: req.Id, Result: &locuspb.Response_ClockAt{ClockAt: now}})
			return
		}
		b.next(ctx, req, func(resp *locuspb.Response) {
			if resp.Error != nil { // it may name the key of a lock
				resp = &locuspb.Response{Id: resp.Id, Error: redact.Error(resp.Error, "")}
			}
			done(resp)
		})
	case s.restricted && callOf(req) != nil: // a message has no response
		b.restricted(ctx, req, udf.KindReadWrite, done)
	default:
		b.next(ctx, req, done)
	}
}

// mayStoreOutcome reports whether an allowed request may keep the outcome of its idempotency key even if it writes nothing.
// Outcomes take space, so that needs a grant of write or execute.
func (s *scope) mayStoreOutcome(req *locuspb.Request) bool {
	call := callOf(req)
	return call != nil && !strings.HasPrefix(call.Function, udf.ReservedPrefix) || s.allowsKey(api.PermissionWrite, message.RoutingKey(req))
}

// restricted executes the call of a function on data that the user may not read.
func (b *stream) restricted(ctx context.Context, req *locuspb.Request, as udf.Kind, done func(*locuspb.Response)) {
	call := callOf(req)
	call.Restricted = true
	b.next(ctx, req, func(resp *locuspb.Response) { done(b.redactCall(resp, call, as)) })
}

// procedure executes the call of a procedure, or one without a key. Either may be for a view. Errors and dry runs can
// describe any keyspace in the manifest, unless the function has only the caller's grants.
func (b *stream) procedure(ctx context.Context, s scope, req *locuspb.Request, done func(*locuspb.Response)) {
	call := callOf(req)
	execute := func(f functions.Function) {
		defer f.Release()
		isView := f.Runnable.Kind() == udf.KindView
		s.checkResolved(f)
		if isView {
			s.view(call, f)
		}
		if s.err != nil {
			b.refuse(req, s.err, done)
			return
		}
		if call.Version == 0 && functions.InApp(call.Function) { // rule U32 needs to know that
			ctx = context.WithValue(ctx, functions.AskedActive{}, true)
		}
		call.Version = f.Version
		if isView || len(call.Key) == 0 || functions.AsCaller(f.Runnable) { // the runner of views redacts by itself
			b.next(ctx, req, func(resp *locuspb.Response) {
				if api.Code(resp.Error.GetCode()) == api.CodePermission {
					b.caller.Refused(operationOf(req), api.FromProto(resp.Error))
				}
				done(resp)
			})
			return
		}
		for _, name := range functions.KeyspacesOf(f.Runnable) {
			if !s.user.AllowsKeyspace(api.PermissionRead, name) {
				s.deny(api.Grant{Permission: api.PermissionRead, Keyspace: name}, "a dry run shows what the procedure would write")
			}
		}
		switch {
		case s.err == nil:
			b.next(ctx, req, done)
		case call.DryRun:
			b.refuse(req, s.err, done)
		default:
			b.restricted(ctx, req, udf.KindProcedure, done)
		}
	}
	if f, ready := b.Functions.Ready(call.Function, call.Version); ready {
		execute(f)
		return
	}
	go func() { // bounded by the stream's limit of requests
		if f, err := b.Functions.Resolve(ctx, call.Function, call.Version); err != nil {
			b.refuse(req, err, done)
		} else {
			execute(f)
		}
	}()
}

// task executes a request about tasks. Before it changes one, it reads the task to learn its function.
func (b *stream) task(ctx context.Context, s scope, req *locuspb.Request, done func(*locuspb.Response)) {
	t := req.GetTask()
	filtered := func(t *locuspb.TaskRequest, then func(*locuspb.Response)) func(*locuspb.Response) {
		return func(resp *locuspb.Response) {
			if resp, err := s.visibleTasks(resp, t); err != nil {
				b.refuse(req, err, done)
			} else {
				then(resp)
			}
		}
	}
	if !changesTask(t) {
		b.next(ctx, req, filtered(t, done))
		return
	}
	get := &locuspb.Request{
		Id: req.Id, RangeId: req.RangeId, BoundsEpoch: req.BoundsEpoch, Token: req.Token, TimeoutMs: req.TimeoutMs,
		Op: &locuspb.Request_Task{Task: &locuspb.TaskRequest{Action: locuspb.TaskRequest_GET, Key: t.Key, Id: t.Id}},
	}
	b.next(ctx, get, filtered(get.GetTask(), func(resp *locuspb.Response) {
		if resp.Error != nil {
			done(resp)
			return
		}
		go b.next(ctx, req, done) // not on the store's goroutine
	}))
}

func (b *stream) refuse(req *locuspb.Request, err error, done func(*locuspb.Response)) {
	if errors.Is(err, api.ErrPermission) {
		b.caller.Refused(operationOf(req), err)
	}
	done(&locuspb.Response{Id: req.Id, Error: api.ToProto(err)})
}

// operationOf returns the name of a request's operation, for the audit log.
func operationOf(req *locuspb.Request) string {
	m := req.ProtoReflect()
	if field := m.WhichOneof(m.Descriptor().Oneofs().ByName("op")); field != nil {
		return string(field.Name())
	}
	return "unknown"
}

// limitReservation keeps a user who may only read from holding up writers for long. Such a user gets only the brief,
// shared reservations without which a validated read might never end (rule C25). A reservation is advice, so dropping it
// is no error.
func (s *scope) limitReservation(get *locuspb.GetRequest) {
	allows := func(p api.Permission) bool {
		if len(get.Reserve.End) == 0 {
			return s.allowsKey(p, get.Key)
		}
		return s.allowsSpan(p, keys.Span{Start: get.Key, End: get.Reserve.End})
	}
	switch {
	case allows(api.PermissionWrite):
	case get.NoValue && allows(api.PermissionRead):
		get.Reserve.Shared, get.Reserve.Brief = true, true
	default:
		get.Reserve = nil
	}
}

// request checks an operation of the Batch stream.
func (s *scope) request(req *locuspb.Request) {
	switch op := req.Op.(type) {
	case *locuspb.Request_Get:
		s.key(api.PermissionRead, op.Get.GetKey(), "")
		if op.Get.GetReserve() != nil {
			s.limitReservation(op.Get)
		}
	case *locuspb.Request_Scan:
		s.span(api.PermissionRead, api.SpanFromProto(op.Scan.GetSpan()), "")
	case *locuspb.Request_Changes:
		if op.Changes.GetKind() == locuspb.ChangesRequest_RECORDS { // they have the arguments and results of all users' tasks
			s.administer(s.appAt(op.Changes.GetSpan().GetStart()), "")
		}
		s.span(api.PermissionRead, api.SpanFromProto(op.Changes.GetSpan()), "")
	case *locuspb.Request_Write:
		s.write(op.Write)
	case *locuspb.Request_Transact, *locuspb.Request_TransactAdds, *locuspb.Request_TransactSends:
		s.transact(message.Transaction(req))
	case *locuspb.Request_Call:
		s.call(op.Call)
	case *locuspb.Request_Procedure:
		s.callProcedure(req)
	case *locuspb.Request_Task:
		s.task(op.Task)
	case *locuspb.Request_Reservation:
		for _, key := range op.Reservation.GetKeys() {
			s.key(api.PermissionRead, key, "")
		}
	case *locuspb.Request_ClockAt, *locuspb.Request_ReleaseSessions: // any user; they access no records
	case nil:
		s.fail(&api.InvalidArgumentError{Reason: api.NoOperation})
	default: // only nodes send the others
		s.fail(api.ErrPermission)
	}
}

func (s *scope) write(w *locuspb.WriteRequest) {
	if w.GetDeleteSpan() {
		s.fail(api.ErrPermission)
	}
	s.mutations(w.GetMutations(), w.GetConditions())
	if s.err != nil || w == nil {
		return
	}
	lacks := func(p api.Permission, list []*locuspb.Mutation) bool {
		return slices.ContainsFunc(list, func(m *locuspb.Mutation) bool { return !s.allowsKey(p, m.GetKey()) })
	}
	if lacks(api.PermissionWrite, w.Extra) || w.ExtraIfAbsent && lacks(api.PermissionRead, w.Extra) {
		w.Extra = nil // the client sends them one by one, so that the refusal names the right record (rule B7)
	}
	if w.TellReplaced && (lacks(api.PermissionRead, w.Mutations) || lacks(api.PermissionRead, w.Extra)) {
		w.TellReplaced = false // it would tell which keys exist; clients do without it on older nodes too
	}
}

func (s *scope) mutations(mutations []*locuspb.Mutation, conditions []*locuspb.Condition) {
	for _, m := range mutations {
		s.key(api.PermissionWrite, m.GetKey(), "")
	}
	for _, c := range conditions {
		s.key(api.PermissionRead, c.GetKey(), "a condition reads the key")
	}
}

func (s *scope) transact(t *locuspb.TransactRequest) {
	s.mutations(t.GetMutations(), t.GetConditions())
	for _, r := range t.GetReads() {
		if len(r.GetEnd()) == 0 {
			s.key(api.PermissionRead, r.GetKey(), "")
		} else {
			s.span(api.PermissionRead, keys.Span{Start: r.Key, End: r.End}, "")
		}
	}
	for _, a := range t.GetAdds() {
		s.add(a.GetKey())
	}
	for _, m := range t.GetMessages() {
		s.execute(invocation{function: m.Function, argument: &m.Argument}, s.groupOf(m.Key))
	}
	if len(t.GetAnchor()) > 0 {
		s.key(api.PermissionWrite, t.Anchor, "")
	}
	if t.GetCall() != nil {
		s.call(t.Call)
	}
	if message.IsMove(t) {
		s.move(t.Mutations)
	}
}

// move requires admin wherever a move writes, because triggers do not see its changes (rule T61). The keyspace of the mark
// alone would not do: the user could set the mark in a keyspace of its own.
func (s *scope) move(mutations []*locuspb.Mutation) {
	for _, m := range mutations {
		if k, ok := s.keyspace(m.Key); ok && !s.user.AllowsKeyspace(api.PermissionAdmin, k.Name) {
			s.deny(api.Grant{}, "only an administrator of the keyspace "+k.Name+" can move records into partitions")
		}
	}
}

func (s *scope) add(key []byte) {
	s.key(api.PermissionWrite, key, "")
	s.key(api.PermissionRead, key, "an addition reads the key")
}
