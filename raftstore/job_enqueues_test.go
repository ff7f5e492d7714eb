package raftstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/structures/queuefmt"
)

// A job that is enqueued while the responses to a delivery are lost must not join that delivery, which has its receipt.
func TestQ11EnqueuesAreCombinedOnlyOnce(t *testing.T) {
	c := halves(t)
	post := func(payload string) string {
		return string(queuefmt.Encode(queuefmt.Request{Op: queuefmt.Post, Token: 1}, []byte(payload)))
	}
	c.eval = func(call *locuspb.CallRequest, tx Tx) (*locuspb.CallResponse, error) {
		if call.Function == "enqueue" {
			return &locuspb.CallResponse{}, tx.(Sender).Send(&locuspb.Message{Key: key("p"), Function: queuefmt.Function, Argument: call.Argument})
		}
		old, _, _ := tx.Get(call.Key)
		return &locuspb.CallResponse{}, tx.Put(call.Key, append(old, call.Argument...), 0)
	}
	c.watchCarry = func(req *locuspb.Request, done func(*locuspb.Response)) bool {
		for _, m := range req.GetDeliver().GetMessages() {
			require.Zero(t, m.Depth)
		}
		c.carryNow(req, func(*locuspb.Response) { done(&locuspb.Response{Error: api.ToProto(&api.UnavailableError{})}) })
		return true
	}
	c.ok(testRange, callOf("a", "enqueue", post("1")))
	c.ok(testRange, callOf("a", "enqueue", post("2")))
	c.tick(10)
	c.ok(testRange, callOf("a", "enqueue", post("3")))
	c.elect(testRange, 3)
	c.tick(10)
	c.watchCarry = nil
	c.awaitQuiet()
	posts := string(queuefmt.Encode(queuefmt.Request{Op: queuefmt.Posts}, nil))
	c.wantIn(20, "p", posts+post("1")+post("2")+posts+post("3"))
}
