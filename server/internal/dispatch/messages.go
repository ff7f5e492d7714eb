package dispatch

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// deliver resolves the functions of messages that have arrived, and passes the messages to the range. A function that can't
// be called at all is an error of its message; if it only can't be called at present, the message and those behind it wait
// (rules Q1 and Q3).
func (d *Dispatcher) deliver(ctx context.Context, req *locuspb.Request, m *locuspb.DeliverRequest, tl *timeline.Timeline, finish func(*locuspb.Response)) {
	var held []functions.Function
	end := func(resp *locuspb.Response) {
		for _, f := range held {
			f.Release()
		}
		finish(resp)
	}
	// Commands of clients need a session; a message has its id instead.
	admitted := &locuspb.Request{RangeId: req.RangeId, Session: &locuspb.Session{}}
	tl.Enter(timeline.Load)
	if l, err := d.Layout(ctx, m.Key); err == nil && d.names().Dormant(l.ID) { // rule Q7
		end(kvclient.ErrorResponse(&api.RetryError{Reason: "the keyspace is being restored"}))
		return
	}
	for i, x := range m.Messages {
		call := &locuspb.CallRequest{Key: m.Key, Function: x.Function, Codec: locuspb.Codec(x.Codec)}
		var f functions.Function
		var err error
		if len(x.Parts) == 0 && !x.Cancel {
			d.c.Functions.Localize(call)
			f, _, err = d.admitBackground(ctx, admitted, call, true)
		} else {
			_, _, err = d.writable(ctx, m.Key, true)
		}
		if err == nil { // whatever the message does, it leaves a receipt
			err = d.c.Disk.Check(ids.RangeID(req.RangeId))
		}
		held = append(held, f)
		code := api.CodeOf(err)
		switch {
		case err == nil:
			d.c.Functions.Audit.CountKey(x.Caller, "message", m.Key)
			x.Function = call.Function
			x.Version = call.Version
			x.Procedure = f.IsProcedure()
		case code == api.CodeKeyspaceNotFound, message.Retryable(err), code == api.CodeDiskFull, ctx.Err() != nil:
			if i == 0 {
				end(kvclient.ErrorResponse(err))
				return
			}
			m.Messages = m.Messages[:i]
		default:
			x.Refused = api.ToProto(err)
		}
		if len(m.Messages) == i {
			break
		}
	}
	tl.Enter(timeline.Queue)
	d.c.Store.DoWith(req, raftstore.RequestOptions{Timeline: tl}, end)
}
