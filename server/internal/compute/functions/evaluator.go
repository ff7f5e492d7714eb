package functions

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/share"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/auth/redact"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// evaluator runs function calls for the store. Optimistic and read-only calls run outside the range's sequencer, and
// all others on it.
type evaluator struct {
	functions   *Manager
	loads       *load.Tracker
	absences    *missingKeyspaces
	checkOrigin OriginCheck
}

// NewEvaluator returns the evaluator for a store. It calls refetch in the background, until life ends, when a function
// sends a call to an unknown keyspace.
func NewEvaluator(
	life context.Context, f *Manager, l *load.Tracker, refetch func(context.Context) error, check OriginCheck,
) raftstore.Evaluator {
	return &evaluator{functions: f, loads: l, checkOrigin: check, absences: &missingKeyspaces{refetch: refetch, life: life, now: time.Now}}
}

// Evaluate runs one call, and returns its outcome as the caller may see it.
func (e *evaluator) Evaluate(call *locuspb.CallRequest, tx raftstore.Tx) (*locuspb.CallResponse, error) {
	result, err := e.evaluate(call, tx)
	if !call.Restricted || errors.Is(err, raftstore.ErrLocked) {
		return result, err
	}
	result, failure := redact.Outcome(call, result, api.ToProto(err))
	return result, api.FromProto(failure)
}

// Upkeep reports whether the function of an admitted call has declared it as upkeep (udf.WithUpkeep).
func (m *Manager) Upkeep(call *locuspb.CallRequest) bool {
	f, ok := m.Pinned(call.Function, call.Version)
	if !ok {
		return false
	}
	defer f.Release()
	declared, ok := f.Runnable.(interface{ IsUpkeep(arg []byte) bool })
	return ok && declared.IsUpkeep(call.Argument)
}

// evaluate runs one call. The dispatcher resolved and compiled the function before the call was queued, and pinned
// its version, so the call runs even if another version was activated since, or if this one was removed.
func (e *evaluator) evaluate(call *locuspb.CallRequest, tx raftstore.Tx) (*locuspb.CallResponse, error) {
	f, ok := e.functions.Pinned(call.Function, call.Version)
	switch {
	case !ok && call.Version == 0:
		return nil, &api.FunctionNotFoundError{Name: call.Function, Version: call.Version, Node: e.functions.Node}
	case !ok: // the dispatcher pins the function, so this should not happen
		return nil, &api.RetryError{Reason: "function " + call.Function + " is not in memory any more"}
	}
	defer f.Release()
	id, _ := keys.KeyspaceOf(call.Key)
	l, ok := e.functions.Map.Layout(id)
	if !ok {
		return nil, &api.KeyspaceNotFoundError{Name: "#" + strconv.FormatUint(uint64(id), 10)}
	}
	if err := admitLock(e.functions.Map, call, id, tx.Timestamp()); err != nil {
		return nil, err
	}
	post, err := e.postOf(call)
	if err != nil {
		return nil, err
	}
	if s, ok := tx.(raftstore.Separator); ok && call.Function == redis.Function && redis.IsPipelined(call.Argument) {
		s.SeparateWrites()
	}
	began := time.Now()
	c := &host.Call{
		Began: began, Function: f.Runnable, Store: tx, Layout: l, Key: call.Key, Codec: udf.Codec(call.Codec), Argument: call.Argument, Optimistic: call.Optimistic,
		Keys: call.Keys, Post: post,
	}
	ctx := e.functions.Callers.contextOf(call)
	out, err := c.Run(e.functions.RunContext(ctx, call.Caller, call.DryRun))
	e.functions.Callers.charge(call, out.Fuel)
	if errors.Is(err, raftstore.ErrLocked) {
		return nil, raftstore.ErrLocked // it has not failed, and runs again
	}
	if failed, ok := errors.AsType[*api.FunctionError](err); ok && failed.Function == "" { // see missingKeyspaces.of
		failed.Function = call.Function
	}
	u := Usage{
		RangeID: tx.Range(), Fuel: out.Fuel, Time: time.Since(began), Err: err, RecordsRead: c.Used.RecordsRead, BytesRead: c.Used.BytesRead,
	}
	if err == nil && !call.DryRun {
		u.recordsWritten, u.bytesWritten = c.Used.RecordsWritten, c.Used.BytesWritten
	}
	e.functions.accounts.add(functionVersion{call.Function, f.Version}, &u)
	e.loads.Spend(u.RangeID, call.Key, load.CallCost(u.Time, u.bytesWritten))
	if worthKeeping(&c.Log, err) {
		id := tx.CallID()
		e.functions.Logs.Add(call.Function, &c.Log, &locuspb.LoggedCall{
			Version: f.Version, RangeId: uint64(tx.Range()), Keyspace: e.functions.Map.NameOf(l.ID), Key: bytes.Clone(call.Key[l.HeaderLen():]), CallId: id[:],
			Span: groupsOf(l, call),
		}, err)
	}
	if ended := ctx.Err(); ended != nil && errors.Is(err, ended) {
		// The function itself has not failed, so a retry must not get this error as the result of its command.
		return nil, &api.RetryError{Reason: "the caller of function " + call.Function + " has disconnected or timed out"}
	}
	if err != nil {
		return nil, WithLog(err, &c.Log)
	}
	return &locuspb.CallResponse{
		Result: out.Result, Fuel: out.Fuel, Version: f.Version, Warnings: c.Log.Warnings(),
		ReadOnly: f.Runnable.Kind() != udf.KindReadWrite,
	}, nil
}

// groupsOf returns a span that has the groups of all keys of a call.
func groupsOf(l keys.Layout, call *locuspb.CallRequest) *locuspb.Span {
	all := append([][]byte{call.Key}, call.Keys...)
	first, last := l.GroupSpanOf(slices.MinFunc(all, bytes.Compare)), l.GroupSpanOf(slices.MaxFunc(all, bytes.Compare))
	return &locuspb.Span{Start: first.Start, End: last.End}
}

// post is the host.Post of one call on a key.
type post struct {
	*evaluator
	caller string
	origin *locuspb.Origin // nil unless it confines the call
}

// Send adds a call to the messages of the one that runs on a store.
func (e post) Send(
	from host.Store, keyspace string, key []byte, function string, codec udf.Codec, argument []byte,
) error {
	s, ok := from.(raftstore.Sender)
	if !ok {
		return &api.InvalidArgumentError{Reason: "only a read-write function can send calls to other keys"}
	}
	if err := e.functions.Gate.Refuse(version.Records); err != nil {
		return err
	}
	ks, ok := e.functions.Map.Keyspace(keyspace)
	if !ok {
		return e.absences.of(keyspace)
	}
	l := message.Layout(ks)
	if err := cmp.Or(l.CheckUserKey(key), e.functions.CheckKey(function, l.All().Start)); err != nil {
		return err
	}
	m := &locuspb.Message{Key: l.Encode(key), Function: function, Argument: bytes.Clone(argument), Codec: uint32(codec)}
	m.Caller = share.SentFor(e.caller)
	if o := e.origin; o != nil {
		if _, err := e.checkOrigin(o, function, m.Key); err != nil {
			return err
		}
		m.Origin = e.functions.Storable(o)
	}
	return s.Send(m)
}
