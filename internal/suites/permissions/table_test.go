//go:build integration

package permissions

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/locuskv/locus/api"
	pb "github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/api/locuspb/accesspb"
	"github.com/locuskv/locus/api/locuspb/authpb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/locustest"
)

// Who is allowed, besides the administrator of the cluster. A user's name lists its permissions on the prefix "a/":
// read, write, execute. "owner" has admin on the keyspace, and "stranger" has everything on other keys.
const (
	everybody = "none r w rw x rx rwx owner stranger"
	readers   = "r rw rx rwx owner"
	writers   = "w rw rwx owner"
	both      = "rw rwx owner"
	executors = "x rx rwx"
	nobody    = ""
)

// observations are the methods that an administrator's token for monitoring may call.
var observations = strings.Fields(`Identify Init Tunnel WhoAmI Routes StoreClock LookupKeyspace ListKeyspaces ListNodes NodeStatus Status
	HotKeys ListFunctions DescribeFunction FunctionStats ListJobs ListActivity`)

// row is a request of a method, or an operation of Batch. Requests are made harmless by being invalid, or by naming no
// range, which is noticed only after the check.
type row struct {
	method  string
	request proto.Message
	allowed string
}

// TestEveryRequest sends every request as every kind of user. It fails for an RPC or an operation without a row.
func TestEveryRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t)
		ks, other := grouped(t, c, client.KeyspaceOptions{}, "a/1").Name(), grouped(t, c, client.KeyspaceOptions{}).Name()
		conn := dial(t, c, 1)
		root := conn.as(c.Token(t, locustest.Admin))
		r, w := grant("read", ks, "a/"), grant("write", ks, "a/")
		x := execute(ks, "a/", "bump", "rows", "lengths", "peek", "square")
		tokens := map[string]string{"root": root.token}
		for user, grants := range map[string][]client.Grant{
			"none": nil, "r": {r}, "w": {w}, "rw": {r, w}, "x": x, "rx": append(slices.Clone(x), r), "rwx": append(slices.Clone(x), r, w),
			"owner":    {grant("admin", ks, "")},
			"stranger": slices.Concat(execute(ks, "b/", "bump", "rows", "lengths", "peek"), []client.Grant{grant("admin", ks, "a/2"), grant("admin", other, "")}),
		} {
			tokens[user] = c.Token(t, unique(user), grants...)
		}
		job, sink := unique("job"), unique("sink")
		_, err := client.NewFunc[int, int]("bump").Apply(t.Context(), c.DB.Keyspace(ks).Prefix([]byte("a/")), 0, client.JobID(job))
		require.NoError(t, err)
		_, err = c.DB.Keyspace(ks).OpenSink(t.Context(), sink, c.DB.Keyspace(ks).Prefix([]byte("a/")), client.SinkOptions{})
		require.NoError(t, err)

		monitor, err := c.DB.Auth().CreateMonitorToken(t.Context(), locustest.Admin, 0)
		require.NoError(t, err)

		l := layoutOf(t, root, ks)
		rows := slices.Concat(operationRows(l), methodRows(l, layoutOf(t, root, other), ks, job, sink))
		listed := make(map[string]bool)
		for _, row := range rows {
			listed[row.method] = true
			if req, ok := row.request.(*pb.Request); ok {
				listed[string(req.ProtoReflect().WhichOneof(req.ProtoReflect().Descriptor().Oneofs().ByName("op")).Name())] = true
			}
			what := fmt.Sprintf("%s %v", row.method, row.request)
			for user, token := range tokens {
				err := send(t.Context(), conn.as(token), row)
				allowed := slices.Contains(strings.Fields(row.allowed), user) || user == "root" && row.allowed != "nodes"
				assert.Equal(t, allowed, !errors.Is(err, api.ErrPermission), "%s as %s: %v", what, user, err)
			}
			err := send(t.Context(), conn.as(monitor.Secret), row)
			observes := slices.Contains(observations, path.Base(row.method))
			assert.Equal(t, observes, !errors.Is(err, api.ErrPermission), "%s with a token for monitoring: %v", what, err)
			for _, token := range []string{"", "locus_0", "for:726f6f74"} { // the last one is a frontend's token for root
				assert.ErrorIs(t, send(t.Context(), conn.as(token), row), api.ErrPermission, "%s with the token %q", what, token)
			}
		}
		for _, method := range slices.Concat(methodsOf(pb.Locus_ServiceDesc), methodsOf(accesspb.Access_ServiceDesc), methodsOf(authpb.Auth_ServiceDesc)) {
			assert.True(t, listed[method], "%s has no row", method)
		}
		operations := (&pb.Request{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
		for i := range operations.Len() {
			assert.True(t, listed[string(operations.Get(i).Name())], "the operation %s has no row", operations.Get(i).Name())
		}
		for _, method := range methodsOf(pb.Node_ServiceDesc) {
			assert.ErrorIs(t, send(t.Context(), root, row{method: method, request: &emptypb.Empty{}}), api.ErrPermission, method)
		}
	})
}

func methodsOf(s grpc.ServiceDesc) (methods []string) {
	for _, m := range s.Methods {
		methods = append(methods, "/"+s.ServiceName+"/"+m.MethodName)
	}
	for _, m := range s.Streams {
		methods = append(methods, "/"+s.ServiceName+"/"+m.StreamName)
	}
	return methods
}

func send(ctx context.Context, conn raw, r row) error {
	if req, ok := r.request.(*pb.Request); ok {
		_, err := conn.do(ctx, req)
		return err
	}
	ctx, cancel := context.WithCancel(conn.context(ctx))
	defer cancel()
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, r.method)
	if err != nil {
		return api.FromStatus(err)
	}
	_, _ = s.SendMsg(r.request), s.CloseSend() // RecvMsg returns the reason
	return api.FromStatus(s.RecvMsg(&emptypb.Empty{}))
}

func operationRows(l keys.Layout) []row {
	key, foreign := l.Encode([]byte("a/1")), l.Encode([]byte("c/1"))
	span := api.SpanToProto(keys.PrefixSpan(l.Encode([]byte("a/"))))
	beyond := &pb.Span{Start: span.Start, End: foreign}
	system := keys.Layout{}.Encode([]byte("hold/"))
	put, condition := []*pb.Mutation{{Key: key}}, []*pb.Condition{{Key: key}}
	call := func(function string, key []byte) *pb.CallRequest {
		return &pb.CallRequest{Function: function, Key: key, Argument: []byte("0"), Codec: pb.Codec_JSON}
	}
	with := func(c *pb.CallRequest, change func(*pb.CallRequest)) *pb.CallRequest { change(c); return c }
	redisCall := func(command string) *pb.CallRequest {
		r := redis.Request{Commands: [][][]byte{{[]byte(command), []byte("a/1")}}}
		return &pb.CallRequest{Function: redis.Function, Key: key, Argument: r.Encode()}
	}
	var rows []row
	add := func(allowed string, field protoreflect.Name, op proto.Message) {
		req := new(pb.Request)
		req.ProtoReflect().Set(req.ProtoReflect().Descriptor().Fields().ByName(field), protoreflect.ValueOfMessage(op.ProtoReflect()))
		rows = append(rows, row{pb.Locus_Batch_FullMethodName, req, allowed})
	}
	add(readers, "get", &pb.GetRequest{Key: key})
	add("owner", "get", &pb.GetRequest{Key: foreign})
	add(nobody, "get", &pb.GetRequest{Key: system})
	add("nodes", "get", &pb.GetRequest{Key: keys.Layout{}.Encode([]byte("secret/auth/policy"))})
	add(writers, "keyed", &pb.Request{Op: &pb.Request_Write{Write: &pb.WriteRequest{Mutations: put}}})
	add(readers, "scan", &pb.ScanRequest{Span: span})
	add("owner", "scan", &pb.ScanRequest{Span: beyond})
	add(nobody, "scan", &pb.ScanRequest{Span: &pb.Span{Start: span.Start}})
	add(readers, "changes", &pb.ChangesRequest{Span: span})
	add("owner", "changes", &pb.ChangesRequest{Span: beyond})
	add(nobody, "changes", &pb.ChangesRequest{Kind: pb.ChangesRequest_RECORDS, Span: span})
	add(writers, "write", &pb.WriteRequest{Mutations: put})
	add("owner", "write", &pb.WriteRequest{Mutations: []*pb.Mutation{{Key: key}, {Key: foreign, Delete: true}}})
	add(both, "write", &pb.WriteRequest{Mutations: put, Conditions: condition})
	add(executors, "call", call("bump", key))
	add(nobody, "call", call("bump", foreign))
	add(nobody, "call", call("unknown", key))
	add(nobody, "call", call("locus.unknown", key))
	add(executors, "call", call("square", nil))
	add("rx rwx", "call", with(call("bump", key), func(c *pb.CallRequest) { c.DryRun = true }))
	add("rwx", "call", with(call("bump", key), func(c *pb.CallRequest) { c.Version = 7 }))
	add(both, "call", redisCall("incr"))
	add(readers, "call", redisCall("get"))
	add(executors, "procedure", call("peek", key))
	add(nobody, "procedure", call("peek", foreign))
	for _, field := range []protoreflect.Name{"transact", "transact_adds", "transact_sends"} {
		add(executors, field, &pb.TransactRequest{Messages: []*pb.Message{{Key: key, Function: "bump"}}})
		add(nobody, field, &pb.TransactRequest{Messages: []*pb.Message{{Key: key, Function: "bump"}, {Key: foreign, Function: "bump"}}})
		add(writers, field, &pb.TransactRequest{Mutations: put})
		add(both, field, &pb.TransactRequest{Mutations: put, Conditions: condition})
		add(both, field, &pb.TransactRequest{Mutations: put, Reads: []*pb.Read{{Key: key}}})
		add(both, field, &pb.TransactRequest{Mutations: put, Reads: []*pb.Read{{Key: span.Start, End: span.End}}})
		add("owner", field, &pb.TransactRequest{Mutations: put, Reads: []*pb.Read{{Key: key, End: foreign}}})
		add(both, field, &pb.TransactRequest{Adds: []*pb.Add{{Key: key}}})
		add("owner", field, &pb.TransactRequest{Mutations: put, Anchor: foreign})
		add(executors, field, &pb.TransactRequest{Call: with(call("bump", key), func(c *pb.CallRequest) { c.Keys = [][]byte{key} })})
		add(nobody, field, &pb.TransactRequest{Call: with(call("bump", key), func(c *pb.CallRequest) { c.Keys = [][]byte{key, foreign} })})
	}
	add(executors, "task", &pb.TaskRequest{Action: pb.TaskRequest_LATER, Key: key, Task: &pb.Task{Function: "bump"}})
	add(nobody, "task", &pb.TaskRequest{Action: pb.TaskRequest_LATER, Key: key, Task: &pb.Task{Function: "bump", Change: &pb.Change{}}})
	add(nobody, "task", &pb.TaskRequest{Action: pb.TaskRequest_RESTORE, Key: key})
	add(readers, "task", &pb.TaskRequest{Action: pb.TaskRequest_LIST, Key: key, Span: span}) // the others are in TestTasks
	add(readers, "reservation", &pb.ReservationRequest{Keys: [][]byte{key}})
	add(everybody, "clock_at", &pb.ClockRequest{})
	add(everybody, "release_sessions", &pb.ReleaseSessionsRequest{})
	add("nodes", "deliver", &pb.DeliverRequest{Key: key})
	add("nodes", "settle", &pb.SettleRequest{Key: key})
	add("nodes", "lock", &pb.LockRequest{Key: key})
	add("nodes", "advance", &pb.AdvanceRequest{Key: key})
	add("nodes", "unlock", &pb.Unlock{Key: key})
	return rows
}

func methodRows(l, other keys.Layout, name, job, sink string) []row {
	span := api.SpanToProto(keys.PrefixSpan(l.Encode([]byte("a/"))))
	inGroup := api.SpanToProto(keys.PrefixSpan(l.Encode([]byte("a/2"))))
	all, source := api.SpanToProto(l.All()), &pb.Source{Span: span}
	elsewhere := &pb.Source{Span: api.SpanToProto(other.All())}
	create := func(w *pb.JobWork, o *pb.JobOptions) *pb.CreateJobRequest { // without an id
		if o != nil {
			api.SetJobOptions(w, o)
		}
		return &pb.CreateJobRequest{Work: w}
	}
	empty := &emptypb.Empty{}
	rows := []row{
		{pb.Locus_Run_FullMethodName, &pb.RunRequest{Function: "rows", Span: span}, executors},
		{pb.Locus_Run_FullMethodName, &pb.RunRequest{Function: "lengths", Span: span, Stream: true}, executors},
		{pb.Locus_Run_FullMethodName, &pb.RunRequest{Function: "rows", Span: all}, nobody},
		{pb.Locus_Run_FullMethodName, &pb.RunRequest{Function: "rows", Span: span, Explain: true}, "rx rwx"},
		{pb.Locus_Run_FullMethodName, &pb.RunRequest{Function: "rows", Span: span, Continuation: []byte{1}}, "rx rwx"},
		{pb.Locus_Run_FullMethodName, &pb.RunRequest{Function: "rows", Span: span, Version: 7}, "rx rwx"},
		{pb.Locus_Run_FullMethodName, &pb.RunRequest{Function: api.FunctionQuery, Span: span}, readers},
		{pb.Locus_Run_FullMethodName, &pb.RunRequest{Function: api.FunctionSelect, Span: span}, readers},
		{pb.Locus_Run_FullMethodName, &pb.RunRequest{Function: api.FunctionDescribe, Span: span}, readers},
		{pb.Locus_Subscribe_FullMethodName, &pb.SubscribeRequest{Call: &pb.CallRequest{Function: "peek", Key: l.Encode([]byte("a/1"))}}, executors},
		{pb.Locus_Subscribe_FullMethodName, &pb.SubscribeRequest{}, nobody},
		{pb.Locus_QueryRows_FullMethodName, &pb.QueryRowsRequest{Pipeline: &pb.Pipeline{Source: source}}, readers},
		{pb.Locus_QueryRows_FullMethodName, &pb.QueryRowsRequest{Pipeline: &pb.Pipeline{Source: source, Map: "lengths"}}, "rx rwx"},
		{pb.Locus_QueryRows_FullMethodName, &pb.QueryRowsRequest{Pipeline: &pb.Pipeline{Source: source, Joins: []*pb.Join{{Source: elsewhere}}}}, nobody},
		{pb.Locus_QueryRows_FullMethodName, &pb.QueryRowsRequest{Pipeline: &pb.Pipeline{Source: elsewhere, Joins: []*pb.Join{{Source: source}}}}, nobody},

		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: span, Function: "bump"}, nil), executors},
		{pb.Locus_CreateJob_FullMethodName, &pb.CreateJobRequest{Restored: &pb.JobWork{Span: span, Function: "bump"}}, executors},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: span, Function: "bump"}, &pb.JobOptions{Where: "v"}), "rx rwx"},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: span, Function: "bump"}, &pb.JobOptions{Trigger: &pb.Trigger{}}), executors},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: span, Function: "bump"}, &pb.JobOptions{Schedule: &pb.Schedule{}}), executors},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: inGroup, Function: redis.Function}, nil), both}, // not the stranger
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: span, Delete: true}, nil), writers},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: span, ExpireMs: 1}, nil), writers},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: span, Delete: true}, &pb.JobOptions{Where: "v"}), both},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: span}, &pb.JobOptions{Sink: &pb.Sink{}}), readers},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: span}, &pb.JobOptions{Window: &pb.Window{Into: uint32(l.ID)}}), "owner"},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: span}, &pb.JobOptions{Window: &pb.Window{Into: uint32(other.ID)}}), nobody},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: all}, &pb.JobOptions{Pipeline: &pb.Pipeline{Source: source, Into: uint32(l.ID)}}), "owner"},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: all}, &pb.JobOptions{Pipeline: &pb.Pipeline{Source: elsewhere, Into: uint32(l.ID)}}), nobody},
		{pb.Locus_CreateJob_FullMethodName, create(&pb.JobWork{Span: span}, nil), nobody},
		{pb.Locus_ListJobs_FullMethodName, &pb.ListJobsRequest{}, everybody},
		{pb.Locus_ListJobs_FullMethodName, &pb.ListJobsRequest{Id: job}, executors + " owner"},
		{pb.Locus_ChangeJob_FullMethodName, &pb.ChangeJobRequest{Id: job, Wanted: pb.JobState_JOB_STATE_PAUSED}, "owner"},
		{pb.Locus_ChangeJob_FullMethodName, &pb.ChangeJobRequest{Id: job, Wanted: pb.JobState_JOB_STATE_RUNNING}, nobody},
		{pb.Locus_DeleteJob_FullMethodName, &pb.DeleteJobRequest{Id: sink}, "owner"},
		{pb.Locus_ClaimSink_FullMethodName, &pb.ClaimSinkRequest{Id: sink}, "owner"},
		{pb.Locus_ReportSink_FullMethodName, &pb.ReportSinkRequest{Id: sink}, "owner"},

		{pb.Locus_CreateKeyspace_FullMethodName, &pb.CreateKeyspaceRequest{Name: name}, "owner"},
		{pb.Locus_AlterKeyspace_FullMethodName, &pb.AlterKeyspaceRequest{Name: name}, "owner"},
		{pb.Locus_CreateKeyspace_FullMethodName, &pb.CreateKeyspaceRequest{Name: name, QuotaBytes: 1 << 40}, nobody},
		{pb.Locus_AlterKeyspace_FullMethodName, &pb.AlterKeyspaceRequest{Name: name, Changes: []string{api.AlterQuota}}, nobody},
		{pb.Locus_DropKeyspace_FullMethodName, &pb.DropKeyspaceRequest{Name: name, Id: new(uint32(0))}, "owner"},
		{pb.Locus_AlterKeyspace_FullMethodName, &pb.AlterKeyspaceRequest{Name: name, Changes: []string{api.AlterAudited}, Audited: true}, "owner"},
		{pb.Locus_AlterKeyspace_FullMethodName, &pb.AlterKeyspaceRequest{Name: name, Changes: []string{api.AlterAudited}}, nobody},
		{pb.Locus_Audit_FullMethodName, empty, everybody},
		{pb.Locus_Erase_FullMethodName, empty, nobody},
		{pb.Locus_Erase_FullMethodName, &pb.EraseRequest{Cancel: true}, nobody},
		{pb.Locus_Erase_FullMethodName, &pb.EraseRequest{EveryMs: new(int64)}, nobody},
		{pb.Locus_SetRetention_FullMethodName, empty, nobody},
		{pb.Locus_FinishUpgrade_FullMethodName, empty, nobody},
	}
	for _, method := range []string{
		accesspb.Access_Identify_FullMethodName, accesspb.Access_Init_FullMethodName, accesspb.Access_Tunnel_FullMethodName, authpb.Auth_WhoAmI_FullMethodName,
		pb.Locus_Routes_FullMethodName, pb.Locus_StoreClock_FullMethodName, pb.Locus_LookupKeyspace_FullMethodName,
		pb.Locus_ListKeyspaces_FullMethodName, pb.Locus_Hold_FullMethodName, pb.Locus_AdvanceBackup_FullMethodName,
		pb.Locus_Release_FullMethodName, pb.Locus_ListNodes_FullMethodName, pb.Locus_NodeStatus_FullMethodName, pb.Locus_Status_FullMethodName,
		pb.Locus_ListFunctions_FullMethodName, pb.Locus_DescribeFunction_FullMethodName, pb.Locus_HotKeys_FullMethodName,
		pb.Locus_ListActivity_FullMethodName, pb.Locus_EndActivity_FullMethodName,
	} {
		rows = append(rows, row{method, empty, everybody})
	}
	for _, method := range []string{
		authpb.Auth_Change_FullMethodName, authpb.Auth_GetPolicy_FullMethodName, pb.Locus_RenameKeyspace_FullMethodName,
		pb.Locus_SplitRange_FullMethodName, pb.Locus_MergeRange_FullMethodName, pb.Locus_TransferRange_FullMethodName, pb.Locus_CheckRange_FullMethodName,
		pb.Locus_RepairRange_FullMethodName, pb.Locus_ExplainRange_FullMethodName, pb.Locus_PlacementLog_FullMethodName, pb.Locus_DrainNode_FullMethodName,
		pb.Locus_DecommissionNode_FullMethodName, pb.Locus_PlanRecovery_FullMethodName, pb.Locus_ApplyRecovery_FullMethodName,
		pb.Locus_RegisterFunction_FullMethodName, pb.Locus_ActivateFunction_FullMethodName, pb.Locus_RemoveFunction_FullMethodName,
		pb.Locus_FunctionLog_FullMethodName, pb.Locus_FunctionStats_FullMethodName, pb.Locus_FetchModule_FullMethodName,
		pb.Locus_RegisterModule_FullMethodName,
	} {
		rows = append(rows, row{method, empty, nobody})
	}
	return rows
}
