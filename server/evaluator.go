package server

import (
	"bytes"
	"errors"
	"time"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/udf"
	"github.com/locuskv/locus/udf/host"
)

// evaluator runs function calls for the store: on the sequencers of ranges, and beside them those that are optimistic
// or only read.
type evaluator struct {
	functions *functions
	cmap      *clustermap.Map
	node      string
	loads     *loads
	// needRecords returns an error while the cluster's version has no messages.
	needRecords func() error
	absences    *absences
}

var _ raftstore.Evaluator = (*evaluator)(nil)

// Evaluate runs one call. The dispatcher resolved and compiled the function before the call was queued, and pinned
// its version, so the call runs even if another version was activated since, or if this one was removed.
func (e *evaluator) Evaluate(call *locuspb.CallRequest, tx raftstore.Tx) (*locuspb.CallResponse, error) {
	f, ok := e.functions.pinned(call.Function, call.Version)
	switch {
	case !ok && call.Version == 0:
		return nil, &api.FunctionNotFoundError{Name: call.Function, Version: call.Version, Node: e.node}
	case !ok: // the dispatcher pins the function, so this should not happen
		return nil, &api.RetryError{Reason: "function " + call.Function + " is not in memory any more"}
	}
	defer f.release()
	id, _ := keys.KeyspaceOf(call.Key)
	l, ok := e.cmap.Layout(id)
	if !ok {
		return nil, &api.KeyspaceNotFoundError{Name: "#" + uitoa(uint64(id))}
	}
	began := time.Now()
	c := &host.Call{
		Began: began, Function: f.runnable, Store: tx, Layout: l, Key: call.Key, Codec: udf.Codec(call.Codec), Argument: call.Argument, Optimistic: call.Optimistic,
		Keys: call.Keys, Post: e,
	}
	ctx := e.functions.callers.contextOf(call)
	out, err := c.Run(ctx)
	if errors.Is(err, raftstore.ErrLocked) {
		return nil, raftstore.ErrLocked // it has not failed, and runs again
	}
	if failed, ok := errors.AsType[*api.FunctionError](err); ok && failed.Function == "" { // see absences.of
		failed.Function = call.Function
	}
	u := usage{
		rangeID: tx.Range(), fuel: out.Fuel, time: time.Since(began), err: err, recordsRead: c.Used.RecordsRead, bytesRead: c.Used.BytesRead,
	}
	if err == nil && !call.DryRun {
		u.recordsWritten, u.bytesWritten = c.Used.RecordsWritten, c.Used.BytesWritten
	}
	e.functions.accounts.add(functionVersion{call.Function, f.version}, &u)
	e.loads.spend(u.rangeID, call.Key, callCost(&u))
	if worthKeeping(&c.Log, err) {
		id := tx.CallID()
		e.functions.logs.note(call.Function, &c.Log, &locuspb.LoggedCall{
			Version: f.version, RangeId: uint64(tx.Range()), Keyspace: e.cmap.NameOf(l.ID), Key: bytes.Clone(call.Key[l.HeaderLen():]), CallId: id[:],
		}, err)
	}
	if ended := ctx.Err(); ended != nil && errors.Is(err, ended) {
		// The function itself has not failed, so a retry must not get this error as the result of its command.
		return nil, &api.RetryError{Reason: "the caller of function " + call.Function + " has gone, or has run out of time"}
	}
	if err != nil {
		return nil, withLog(err, &c.Log)
	}
	return &locuspb.CallResponse{Result: out.Result, Fuel: out.Fuel, Version: f.version}, nil
}
