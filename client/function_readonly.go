package client

import (
	"cmp"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
)

// ReadOnly refuses a function that may write, with an *InvalidArgumentError. The call then has no effect, so its error is
// never an *AmbiguousError. Nodes of earlier releases do not check the function.
//
// A DB calls the views of apps in this way by itself, and any other function once a node has reported that it cannot
// write. If a later version can, the DB repeats the refused call without the option.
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

// hasNoEffect reports whether a request is a call that cannot write, whatever becomes of it.
func hasNoEffect(req *locuspb.Request) bool {
	c := callOf(req)
	return c != nil && (c.ReadOnly || c.DryRun || len(c.Key) == 0)
}
