package client

import (
	"cmp"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// ReadOnly makes a call fail with an *InvalidArgumentError if the function may write. A call with this option has no
// effect, so its error is never an *AmbiguousError. Nodes of earlier releases do not check the function.
//
// A DB adds this option by itself for the views of apps, and for any other function once a node has reported that the
// function cannot write. If a later version of the function can write, the DB repeats the refused call without it.
func ReadOnly() CallOption { return callOptionFunc(func(o *callOptions) { o.readOnly = true }) }

// noteReadOnly records whether a function is known not to write.
func (db *DB) noteReadOnly(f appFunction, known bool) {
	if known {
		db.readOnly.Store(f, true)
	} else {
		db.readOnly.Delete(f)
	}
}

// refusedAsWrite reports whether a node has refused a read-only call because of the function's kind.
func refusedAsWrite(err error) bool {
	refusal, ok := err.(*InvalidArgumentError)
	return ok && refusal.Reason == api.MayWrite
}

// callOf returns the call that a request makes, or nil.
func callOf(req *locuspb.Request) *locuspb.CallRequest {
	return cmp.Or(req.GetCall(), req.GetProcedure(), req.GetTransact().GetCall())
}

// hasNoEffect reports whether a request is a call that cannot write, whether it succeeds or fails.
func hasNoEffect(req *locuspb.Request) bool {
	c := callOf(req)
	return c != nil && (c.ReadOnly || c.DryRun || len(c.Key) == 0)
}
