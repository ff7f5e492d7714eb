package server

import (
	"context"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/onnode"
	"github.com/locuskv/locus/internal/timeline"
	"github.com/locuskv/locus/internal/version"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/doors"
	"github.com/locuskv/locus/server/internal/functions"
	"github.com/locuskv/locus/server/internal/kvclient"
	"github.com/locuskv/locus/server/internal/procedure"
)

// procedure admits the call of a procedure, and passes it to the runner. Its timeline is in ctx.
func (d *dispatcher) procedure(ctx context.Context, req *locuspb.Request, finish func(*locuspb.Response)) {
	call, tl := req.GetProcedure(), timeline.From(ctx)
	var held functions.Function
	end := func(resp *locuspb.Response) {
		held.Release()
		finish(resp)
	}
	d.admit(ctx, tl, end, func(ctx context.Context, wait bool) (ready bool, err error) {
		switch err = d.needProcedures(); {
		case err != nil:
		case req.Session == nil:
			err = errNoSession
		case call.DryRun || call.Optimistic:
			err = &api.InvalidArgumentError{Reason: "the call of a procedure cannot be a dry run or optimistic"}
		default:
			held, ready, err = d.admitCall(ctx, req, call, wait)
		}
		return ready, err
	}, func() {
		if err := d.procedures.Start(ctx, req, held, end); err != nil {
			end(kvclient.ErrorResponse(err))
		}
	})
}

// newProcedureRunner returns a runner whose reads have the permissions of a client, on this node as on the others.
func (n *Node) newProcedureRunner(s *raftstore.Store) *procedure.Runner {
	return procedure.New(procedure.Config{
		Client: doors.NewUndelegatedClient(client.Options{Addrs: []string{n.address}, ClusterID: n.ident.ClusterID, Dial: n.dialFromDoor, DirectOnly: true}),
		Local: &onnode.Local{
			Store: n.ident.StoreID, Clock: func() uint64 { return uint64(n.clock.Now()) },
			Do: func(ctx context.Context, req *locuspb.Request, done func(*locuspb.Response)) {
				n.dispatcher.dispatch(ctx, req, fromClient, 0, done)
			},
		},
		CheckHome: s.CheckHome, Commit: n.dispatcher.commit, Layout: n.dispatcher.awaitLayout,
		Functions: n.functions, Bytes: n.o.memoryPlan().Procedures,
	})
}

// needProcedures returns an error unless all members of the cluster understand procedures and adds.
func (n *Node) needProcedures() error { return n.gate.Refuse(version.Procedures) }
