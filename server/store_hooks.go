package server

import (
	"cmp"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// This file has the functions by which the store calls back into its node (raftstore.Options).

// errStarting refuses the work that the store begins before the dispatcher exists.
var errStarting = &api.RetryError{Reason: "the node is starting"}

// admitCall implements raftstore.Options.AdmitCall.
func (n *node) admitCall(req *locuspb.Request, done func(release func(), err error)) {
	if !n.dispatching.Load() {
		done(nil, errStarting)
		return
	}
	n.dispatcher.AdmitOwnCall(req, done)
}

// carry implements raftstore.Options.Carry.
func (n *node) carry(req *locuspb.Request, done func(*locuspb.Response)) {
	if !n.dispatching.Load() {
		done(kvclient.ErrorResponse(errStarting))
		return
	}
	if resp := n.answerForLost(req); resp != nil {
		done(resp)
		return
	}
	n.system.Carry(req, done)
}

// answerForLost answers in the place of a range that is lost for good, so that transactions with it end in the other ranges (rule
// T16). It returns nil for all other requests.
func (n *node) answerForLost(req *locuspb.Request) *locuspb.Response {
	span, lost := n.cmap.Lost(message.RoutingKey(req))
	switch settle := req.GetSettle(); {
	case !lost:
	case req.GetUnlock() != nil:
		return &locuspb.Response{Result: &locuspb.Response_Unlock{Unlock: &locuspb.UnlockResponse{RangeEnd: span.End}}}
	case settle.GetDeadline() != 0:
		n.inspect.LogLostWrites(settle.Id)
		return &locuspb.Response{Result: &locuspb.Response_Settle{Settle: &locuspb.SettleResponse{Gone: settle.Deadline + 1}}}
	}
	return nil
}

// unreadBudget implements raftstore.Options.UnreadBudget.
func (n *node) unreadBudget() int64 { return cmp.Or(n.o.unreadBudget, n.disk.State().UnreadBudget()) }

// rangeEnd implements raftstore.Options.RangeEnd.
func (n *node) rangeEnd(key []byte) []byte {
	p, _ := n.cmap.Locate(key)
	return p.Span.End
}
