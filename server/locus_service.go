package server

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/admin/tableclient"
	"github.com/locuskv/locus/internal/base/timeline"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/protocol/warning"
	"github.com/locuskv/locus/placement"
	"github.com/locuskv/locus/server/gateway"
	"github.com/locuskv/locus/server/internal/auth/authorize"
	"github.com/locuskv/locus/server/internal/compute/fnservice"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/compute/rangerun"
	"github.com/locuskv/locus/server/internal/dispatch"
	"github.com/locuskv/locus/server/internal/member/heartbeat"
	"github.com/locuskv/locus/server/internal/observe/activity"
	"github.com/locuskv/locus/server/internal/observe/inspect"
	"github.com/locuskv/locus/server/internal/observe/tracing"
	"github.com/locuskv/locus/server/internal/ranges/naming"
	"github.com/locuskv/locus/udf/operators"
)

// locusService implements the RPCs for clients.
type locusService struct {
	unimplementedLocus
	*fnservice.Service
	n *node
}

// unimplementedLocus embeds the default methods one level deeper, so that those of fnservice take precedence.
type unimplementedLocus struct {
	locuspb.UnimplementedLocusServer
}

var _ locuspb.LocusServer = (*locusService)(nil)

func (s *locusService) Batch(stream grpc.BidiStreamingServer[locuspb.BatchRequest, locuspb.BatchResponse]) error {
	from := dispatch.FromClient
	if s.n.guard.FromNode(stream.Context()) {
		from = dispatch.FromNode
	}
	return s.n.dispatcher.Serve(stream, from, s.n.guardStream)
}

// guardStream is the dispatch.Guard of all Batch streams.
func (n *node) guardStream(ctx context.Context, next authorize.Executor) authorize.Executor {
	return n.checker.Requests(ctx, activity.Requests(ctx, next))
}

func (s *locusService) Subscribe(req *locuspb.SubscribeRequest, stream grpc.ServerStreamingServer[locuspb.SubscribeResponse]) error {
	ctx := stream.Context()
	return activity.Subscription(ctx, req.Call, func() error { return api.ToStatus(s.n.subscribed.Serve(ctx, req, stream.Send)) })
}

func (s *locusService) Run(req *locuspb.RunRequest, stream grpc.ServerStreamingServer[locuspb.RunResponse]) error {
	operation, function := message.RunOperation(req)
	return activity.Query(stream.Context(), cmp.Or(function, operation), req.GetSpan().GetStart(), req.Argument, func() error { return s.run(req, stream) })
}

func (s *locusService) run(req *locuspb.RunRequest, stream grpc.ServerStreamingServer[locuspb.RunResponse]) error {
	defer s.n.dispatcher.CountRun(time.Now())
	operation, function := message.RunOperation(req)
	tracked := s.n.tracker.Begin(stream.Context(), tracing.Description{
		Operation: operation, Function: function, Key: req.GetSpan().GetStart(), Traceparent: req.Traceparent,
	})
	tracked.Timeline().Rename(timeline.Load)
	ctx, send := tracked.Context(stream.Context()), sendTimed(tracked.Timeline(), stream)
	layout, err := s.n.dispatcher.Layout(ctx, req.GetSpan().GetStart())
	if err == nil && s.n.cmap.Own(layout.ID) {
		err = api.ErrPermission
	}
	if err == nil {
		err = rangerun.CheckSecret(api.SpanFromProto(req.Span))
	}
	if err == nil {
		req.Argument, err = s.n.jobs.ExpressionGate().AdmitRun(req.Function, req.Argument)
	}
	var selector gateway.Selector
	if err == nil {
		selector, err = s.planQuery(ctx, req)
	}
	if err == nil {
		var r *functions.Reducer
		err = s.n.gateway.RunSelected(ctx, req, selector, func(ctx context.Context, version uint32) (_ gateway.Reducer, err error) {
			if r, err = s.n.functions.Reducer(ctx, req, version); err != nil {
				return nil, err
			}
			r.Owner = authorize.ClaimantOf(ctx).Owner
			return r, nil
		}, func(m *locuspb.RunResponse) error {
			if m.Done { // a caller that has its result may read the counters at once
				r.Count(nil)
			}
			m.Warnings = warning.Merge(r.Warnings, m.Warnings...)
			return send(m)
		})
		if r != nil {
			r.Count(err)
			r.Function.Release()
		}
	}
	tracked.End(api.CodeOf(err))
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	return stream.Send(&locuspb.RunResponse{Clock: uint64(s.n.clock.Hint()), Error: api.ToProto(err)})
}

// planQuery adds the declared types to the argument of a run that is a query, and returns the selector of any run.
func (s *locusService) planQuery(ctx context.Context, req *locuspb.RunRequest) (gateway.Selector, error) {
	q, span := operators.QueryOf(req.Function, req.Argument), api.SpanFromProto(req.Span)
	if q == nil {
		return s.n.jobs.Planner.RunSelector(req, nil), nil
	}
	if req.Table != "" { // the planner finds types and indexes by the condition
		q.Where = tableclient.Scope{Where: fmt.Sprintf("in_table(%q)", req.Table)}.And(q.Where)
	}
	types, err := s.n.jobs.Planner.UsedTypes(ctx, span, q)
	if err == nil && (len(types) > 0 || q.Types != nil) {
		q.Types = types
		req.Argument, err = json.Marshal(q)
	}
	return s.n.jobs.Planner.RunSelector(req, q), err
}

func (s *locusService) StoreClock(_ context.Context, req *locuspb.StoreClockRequest) (*locuspb.StoreClockResponse, error) {
	if err := (naming.Guard{Map: s.n.cmap, Clock: s.n.clock}).CheckAll(); err != nil {
		return nil, err
	}
	return s.n.store.StoreClock(req)
}

func (s *locusService) Routes(ctx context.Context, req *locuspb.RoutesRequest) (*locuspb.RoutesResponse, error) {
	return s.n.inspect.Routes(ctx, req)
}

func (s *locusService) HotKeys(ctx context.Context, req *locuspb.HotKeysRequest) (*locuspb.HotKeysResponse, error) {
	return s.n.inspect.HotKeys(ctx, req)
}

func (s *locusService) CheckRange(ctx context.Context, req *locuspb.CheckRangeRequest) (*locuspb.CheckRangeResponse, error) {
	return s.n.checks.CheckRange(ctx, req)
}

func (s *locusService) DrainNode(ctx context.Context, req *locuspb.DrainNodeRequest) (*locuspb.DrainNodeResponse, error) {
	return s.n.drain.DrainNode(ctx, req)
}

func (s *locusService) LookupKeyspace(ctx context.Context, req *locuspb.LookupKeyspaceRequest) (*locuspb.LookupKeyspaceResponse, error) {
	if placement.IsOwn(req.Name) {
		return nil, &api.KeyspaceNotFoundError{Name: req.Name}
	}
	if k, ok := s.n.cmap.Keyspace(req.Name); ok {
		return &locuspb.LookupKeyspaceResponse{Keyspace: k, Clock: uint64(s.n.clock.Hint())}, nil
	}
	// This node may not know a new keyspace yet, so the driver is asked.
	return heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(_ context.Context, d *placement.Driver) (*locuspb.LookupKeyspaceResponse, error) {
			k, err := d.LookupKeyspace(req.Name)
			if err != nil {
				return nil, err
			}
			return &locuspb.LookupKeyspaceResponse{Keyspace: k, Clock: uint64(s.n.clock.Hint())}, nil
		},
		forwarding(locuspb.LocusClient.LookupKeyspace, req))
}

func (s *locusService) CreateKeyspace(ctx context.Context, req *locuspb.CreateKeyspaceRequest) (*locuspb.CreateKeyspaceResponse, error) {
	if placement.IsOwn(req.Name) && !s.n.guard.FromNode(ctx) {
		return nil, &api.InvalidArgumentError{Reason: fmt.Sprintf("keyspace name %q is reserved for internal use", req.Name)}
	}
	if caller := authorize.CallerOf(ctx); caller != nil { // only a node is believed when it names somebody
		req.Creator = caller.Name()
		if caller.RequireAdmin() == nil {
			req.Creator = ""
		}
	}
	resp, err := s.n.createKeyspace(ctx, req)
	if err == nil {
		s.n.reporter.Propagate(ctx)
	}
	return resp, err
}

// createKeyspace creates a keyspace of a user or of the cluster itself.
func (n *node) createKeyspace(ctx context.Context, req *locuspb.CreateKeyspaceRequest) (*locuspb.CreateKeyspaceResponse, error) {
	if req.RequestId == 0 && !heartbeat.Forwarded(ctx) { // an older node's retries would each get another id
		req.RequestId = rand.Uint64()
	}
	resp, err := heartbeat.CallCurrentDriver(ctx, n.driverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.CreateKeyspaceResponse, error) {
			create := d.CreateKeyspace
			if placement.IsOwn(req.Name) {
				create = d.CreateOwn
			}
			k, err := placement.Await(ctx, func(done func(*locuspb.Keyspace, error)) { create(req, done) })
			return &locuspb.CreateKeyspaceResponse{Keyspace: k}, err
		},
		forwarding(locuspb.LocusClient.CreateKeyspace, req))
	n.reporter.Refresh()
	return resp, err
}

func (s *locusService) ListKeyspaces(ctx context.Context, req *locuspb.ListKeyspacesRequest) (*locuspb.ListKeyspacesResponse, error) {
	resp, err := s.allKeyspaces(ctx, req)
	if err == nil && !req.Own && !s.n.guard.FromNode(ctx) {
		resp.Keyspaces = slices.DeleteFunc(resp.Keyspaces, isOwn)
	}
	return resp, err
}

func isOwn(k *locuspb.Keyspace) bool { return placement.IsOwn(k.Name) }

func (s *locusService) allKeyspaces(ctx context.Context, req *locuspb.ListKeyspacesRequest) (*locuspb.ListKeyspacesResponse, error) {
	if req.FormerId != 0 { // clients ask whenever they miss a task, and all nodes know of a rename when it returns
		other := func(k *locuspb.Keyspace) bool { return !slices.Contains(k.FormerIds, req.FormerId) }
		return &locuspb.ListKeyspacesResponse{Keyspaces: slices.DeleteFunc(s.n.inspect.KnownKeyspaces(), other)}, nil
	}
	if !req.LocalViewWillDo {
		return s.keyspaces(ctx, req)
	}
	return inspect.OrLocal(ctx, &s.n.inspect,
		func(ctx context.Context) (*locuspb.ListKeyspacesResponse, error) { return s.keyspaces(ctx, req) },
		func(h *locuspb.LocalView) *locuspb.ListKeyspacesResponse {
			return &locuspb.ListKeyspacesResponse{Keyspaces: s.n.inspect.KnownKeyspaces(), LocalView: h}
		})
}

func (s *locusService) keyspaces(ctx context.Context, req *locuspb.ListKeyspacesRequest) (*locuspb.ListKeyspacesResponse, error) {
	return heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(_ context.Context, d *placement.Driver) (*locuspb.ListKeyspacesResponse, error) {
			list, err := d.KeyspacePage(req)
			if err == nil && req.Sizes {
				list.Keyspaces, err = d.WithSizes(list.Keyspaces)
			}
			return list, err
		},
		forwarding(locuspb.LocusClient.ListKeyspaces, req))
}

func (s *locusService) DropKeyspace(ctx context.Context, req *locuspb.DropKeyspaceRequest) (*locuspb.DropKeyspaceResponse, error) {
	resp, err := heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.DropKeyspaceResponse, error) {
			return &locuspb.DropKeyspaceResponse{}, heartbeat.Await(ctx, func(done func(error)) { d.DropKeyspace(req, done) })
		},
		forwarding(locuspb.LocusClient.DropKeyspace, req))
	s.n.reporter.Refresh()
	return resp, err
}

func (s *locusService) RenameKeyspace(ctx context.Context, req *locuspb.RenameKeyspaceRequest) (*locuspb.RenameKeyspaceResponse, error) {
	resp, err := driverRPC(ctx, s.n, req, "can't rename keyspaces", locuspb.LocusClient.RenameKeyspace,
		func(ctx context.Context, d *placement.Driver) (*locuspb.RenameKeyspaceResponse, error) {
			return &locuspb.RenameKeyspaceResponse{Together: true}, heartbeat.Await(ctx, func(done func(error)) { d.RenameKeyspace(req, done) })
		})
	s.n.reporter.Refresh()
	return resp, err
}

// explainOlderDriver replaces the error of a node whose release does not have a request. If that node does not run the
// driver, it names the node that does.
func explainOlderDriver(ctx context.Context, conn grpc.ClientConnInterface, err error, lacks string) error {
	if status.Code(err) != codes.Unimplemented {
		return err
	}
	if _, err := locuspb.NewLocusClient(conn).ListKeyspaces(ctx, &locuspb.ListKeyspacesRequest{}); err != nil {
		return err
	}
	return &api.InvalidArgumentError{Reason: "the node that runs the placement driver runs an earlier release, which " + lacks +
		": upgrade it, and repeat the request"}
}

func (s *locusService) FinishUpgrade(ctx context.Context, req *locuspb.FinishUpgradeRequest) (*locuspb.FinishUpgradeResponse, error) {
	return driverRPC(ctx, s.n, req, "does not support cluster versions", locuspb.LocusClient.FinishUpgrade,
		func(ctx context.Context, d *placement.Driver) (*locuspb.FinishUpgradeResponse, error) {
			v, err := placement.Await(ctx, d.FinishUpgrade)
			return &locuspb.FinishUpgradeResponse{ClusterVersion: v}, err
		})
}

func (s *locusService) SetRetention(ctx context.Context, req *locuspb.SetRetentionRequest) (*locuspb.SetRetentionResponse, error) {
	return driverRPC(ctx, s.n, req, "can't change the retention window", locuspb.LocusClient.SetRetention,
		func(ctx context.Context, d *placement.Driver) (*locuspb.SetRetentionResponse, error) {
			return &locuspb.SetRetentionResponse{}, heartbeat.Await(ctx, func(done func(error)) { d.SetRetention(req.Ms, done) })
		})
}

func (s *locusService) Erase(ctx context.Context, req *locuspb.EraseRequest) (*locuspb.EraseResponse, error) {
	return driverRPC(ctx, s.n, req, "does not support erasures", locuspb.LocusClient.Erase,
		func(ctx context.Context, d *placement.Driver) (*locuspb.EraseResponse, error) {
			return placement.Await(ctx, func(done func(*locuspb.EraseResponse, error)) { d.Erase(req, done) })
		})
}

func (s *locusService) Hold(ctx context.Context, req *locuspb.HoldRequest) (*locuspb.HoldResponse, error) {
	req.Holder = holderOf(ctx, req.Holder)
	resp, err := heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.HoldResponse, error) {
			if err := s.n.clock.Update(hlc.Timestamp(max(req.Clock, req.Timestamp))); err != nil {
				return nil, err
			}
			req.Clock = uint64(s.n.clock.Now())
			return placement.Await(ctx, func(done func(*locuspb.HoldResponse, error)) { d.Hold(req, done) })
		},
		forwarding(locuspb.LocusClient.Hold, req))
	if err != nil {
		return nil, err
	}
	return &locuspb.HoldResponse{Deadline: resp.Deadline, RenewableUntil: resp.RenewableUntil, Clock: uint64(s.n.clock.Hint())}, nil
}

func (s *locusService) AdvanceBackup(ctx context.Context, req *locuspb.AdvanceBackupRequest) (*locuspb.AdvanceBackupResponse, error) {
	if authorize.CallerOf(ctx) != nil { // rule R1
		if err := s.n.gate.Refuse(version.Restores); err != nil {
			return nil, err
		}
	}
	req.Holder = holderOf(ctx, req.Holder)
	return heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.AdvanceBackupResponse, error) {
			if err := s.n.clock.Update(hlc.Timestamp(max(req.Timestamp, req.Restorable))); err != nil {
				return nil, err
			}
			return &locuspb.AdvanceBackupResponse{}, heartbeat.Await(ctx, func(done func(error)) { d.AdvanceBackup(req, s.n.clock.Now(), done) })
		},
		forwarding(locuspb.LocusClient.AdvanceBackup, req))
}

// holderOf returns who asks for a hold or its release. Only a node is believed when it names somebody.
func holderOf(ctx context.Context, named *locuspb.Holder) *locuspb.Holder {
	caller := authorize.CallerOf(ctx)
	if caller == nil {
		return named
	}
	return &locuspb.Holder{Owner: caller.Claimant().Owner, Admin: caller.RequireAdmin() == nil}
}

func (s *locusService) Release(ctx context.Context, req *locuspb.ReleaseRequest) (*locuspb.ReleaseResponse, error) {
	req.Holder = holderOf(ctx, req.Holder)
	return heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.ReleaseResponse, error) {
			return &locuspb.ReleaseResponse{}, heartbeat.Await(ctx, func(done func(error)) { d.Release(req, done) })
		},
		forwarding(locuspb.LocusClient.Release, req))
}

func (s *locusService) SplitRange(ctx context.Context, req *locuspb.SplitRangeRequest) (*locuspb.SplitRangeResponse, error) {
	attempt := heartbeat.NoteUnknownOutcome[*locuspb.SplitRangeResponse](ctx, &req.Retry)
	resp, err := heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.SplitRangeResponse, error) {
			return attempt(splitRange(ctx, d, req))
		},
		func(ctx context.Context, conn grpc.ClientConnInterface) (*locuspb.SplitRangeResponse, error) {
			return attempt(locuspb.NewLocusClient(conn).SplitRange(ctx, req))
		})
	s.n.reporter.Refresh()
	if err == nil {
		s.n.reporter.Propagate(ctx)
	}
	return resp, err
}

func (s *locusService) TransferRange(ctx context.Context, req *locuspb.TransferRangeRequest) (*locuspb.TransferRangeResponse, error) {
	resp, err := heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(ctx context.Context, d *placement.Driver) (*locuspb.TransferRangeResponse, error) {
			return &locuspb.TransferRangeResponse{}, heartbeat.Await(ctx, func(done func(error)) { d.TransferRange(req, done) })
		},
		forwarding(locuspb.LocusClient.TransferRange, req))
	s.n.reporter.Refresh()
	if err == nil {
		s.n.reporter.Propagate(ctx)
	}
	return resp, err
}

func (s *locusService) ListNodes(ctx context.Context, req *locuspb.ListNodesRequest) (*locuspb.ListNodesResponse, error) {
	return inspect.OrLocal(ctx, &s.n.inspect,
		func(ctx context.Context) (*locuspb.ListNodesResponse, error) { return s.nodes(ctx, req) },
		func(h *locuspb.LocalView) *locuspb.ListNodesResponse {
			return &locuspb.ListNodesResponse{Nodes: s.n.inspect.Local().Nodes, LocalView: h}
		})
}

func (s *locusService) nodes(ctx context.Context, req *locuspb.ListNodesRequest) (*locuspb.ListNodesResponse, error) {
	return heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(_ context.Context, d *placement.Driver) (*locuspb.ListNodesResponse, error) {
			if err := d.CheckNodesReported(); err != nil {
				return nil, err
			}
			nodes, err := d.Nodes()
			return &locuspb.ListNodesResponse{Nodes: nodes}, err
		},
		forwarding(locuspb.LocusClient.ListNodes, req))
}

// Status returns the driver's summary of the cluster, with the ids and version of the node that was asked.
func (s *locusService) Status(ctx context.Context, req *locuspb.StatusRequest) (*locuspb.StatusResponse, error) {
	resp, err := inspect.OrLocal(ctx, &s.n.inspect,
		func(ctx context.Context) (*locuspb.StatusResponse, error) { return s.status(ctx, req) },
		func(h *locuspb.LocalView) *locuspb.StatusResponse {
			resp := s.n.inspect.Local().Status()
			resp.Keyspaces, resp.LocalView = uint64(len(slices.DeleteFunc(s.n.inspect.KnownKeyspaces(), isOwn))), h
			resp.ClusterVersion = &locuspb.ClusterVersion{Number: uint32(s.n.gate.Version())}
			return resp
		})
	if err != nil {
		return nil, err
	}
	resp.ClusterId, resp.NodeId = s.n.ident.ClusterID, s.n.ident.NodeID
	resp.StoreId, resp.Version = uint64(s.n.ident.StoreID), s.n.o.Version
	resp.RetentionMs = uint64(s.n.store.Window().Milliseconds())
	return resp, nil
}

func (s *locusService) status(ctx context.Context, req *locuspb.StatusRequest) (*locuspb.StatusResponse, error) {
	return heartbeat.CallCurrentDriver(ctx, s.n.driverHost,
		func(_ context.Context, d *placement.Driver) (*locuspb.StatusResponse, error) {
			if err := d.CheckNodesReported(); err != nil {
				return nil, err
			}
			resp, err := d.Status()
			if err == nil {
				resp.DriverAddress = s.n.address
			}
			return resp, err
		},
		forwarding(locuspb.LocusClient.Status, req))
}

// refetchKeyspaces fetches keyspaces that this node does not know yet from the driver's node.
func (n *node) refetchKeyspaces(ctx context.Context) error {
	newer := &locuspb.ListKeyspacesRequest{AfterId: uint32(n.cmap.LastKeyspaceID())}
	list, err := message.AllKeyspaces(newer, func(req *locuspb.ListKeyspacesRequest) (*locuspb.ListKeyspacesResponse, error) {
		return (&locusService{n: n}).keyspaces(ctx, req)
	})
	if err != nil {
		return err
	}
	n.cmap.AddKeyspaces(list.Keyspaces)
	return nil
}
