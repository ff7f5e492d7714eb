//go:build integration

package permissions

import (
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	pb "github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/locustest"
)

// The tests of this file send requests that the Go client would not.

// single is a cluster of one node, so that requests need no routing.
type single struct {
	*locustest.Cluster
	ks   *client.Keyspace
	l    keys.Layout
	conn raw
}

func newSingle(t *testing.T, records ...string) single {
	c := locustest.New(t, locustest.Nodes(1), locustest.Permissions(), locustest.Functions(testFunctions...))
	s := single{Cluster: c, ks: grouped(t, c, client.KeyspaceOptions{}, records...), conn: dial(t, c, 0)}
	s.l = layoutOf(t, s.user(t), s.ks.Name())
	return s
}

func (s single) user(t *testing.T, grants ...client.Grant) raw {
	return s.conn.as(s.Token(t, unique("user"), grants...))
}

func (s single) key(k string) []byte { return s.l.Encode([]byte(k)) }

// routed addresses a request to the keyspace's range, and returns a function that makes copies with one session.
func (s single) routed(t *testing.T, as raw) func(*pb.Request) *pb.Request {
	r, err := pb.NewLocusClient(as).Routes(as.context(t.Context()), &pb.RoutesRequest{Span: api.SpanToProto(s.l.All())})
	require.NoError(t, err)
	d, id := r.Routes[0].Descriptor_, []byte(rand.Text()[:16])
	desc, err := api.DescriptorFromProto(d)
	require.NoError(t, err)
	return func(req *pb.Request) *pb.Request {
		req.RangeId, req.BoundsEpoch = d.RangeId, desc.Epoch.Bounds
		req.Session = &pb.Session{Id: id, Number: 1, Floor: 1, Retry: true, FirstAttempt: r.Clock}
		return req
	}
}

func (s single) bump(arg string) *pb.Request {
	return &pb.Request{Op: &pb.Request_Call{Call: &pb.CallRequest{Function: "bump", Key: s.key("a/1"), Argument: []byte(arg), Codec: pb.Codec_JSON}}}
}

func (s single) cancel() *pb.Request {
	return &pb.Request{Op: &pb.Request_Task{Task: &pb.TaskRequest{Action: pb.TaskRequest_CANCEL, Key: s.key("a/1"), Id: make([]byte, 24)}}}
}

func TestU15RetryAsAnotherOperationIsRedacted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSingle(t, "a/1")
		u := s.user(t, execute(s.ks.Name(), "a/", "bump")...)
		route := s.routed(t, u)
		resp, err := u.do(t.Context(), route(s.bump("-1")))
		require.ErrorAs(t, err, new(*client.FunctionError))
		require.NotContains(t, resp.String(), secret)
		resp, _ = u.do(t.Context(), route(s.cancel()))
		require.NotContains(t, resp.String(), secret)
	})
}

func TestRetryAsAnotherOperationKeepsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSingle(t, "a/1")
		u := s.user(t, execute(s.ks.Name(), "a/", "bump")...)
		route := s.routed(t, u)
		other := grouped(t, s.Cluster, client.KeyspaceOptions{}, "b/1")
		_, err := u.do(t.Context(), route(s.bump("0")))
		require.NoError(t, err)
		_, err = u.do(t.Context(), route(s.cancel()))
		require.ErrorAs(t, err, new(*client.InvalidArgumentError))
		_, err = other.Put(t.Context(), []byte("b/1"), nil)
		require.NoError(t, err)
	})
}

func TestTaskListStaysInReadableKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSingle(t)
		for _, key := range []string{"m/" + secret + "1", "m/" + secret + "2"} {
			_, err := client.NewFunc[int, int]("bump").Later(t.Context(), s.ks.Key([]byte(key)), 0, client.Delay(time.Hour))
			require.NoError(t, err)
		}
		u := s.user(t, grant("read", s.ks.Name(), "a/"), grant("read", s.ks.Name(), "z/"))
		resp, _ := u.do(t.Context(), s.routed(t, u)(&pb.Request{Op: &pb.Request_Task{Task: &pb.TaskRequest{
			Action: pb.TaskRequest_LIST, Key: s.key("a/"), Span: api.SpanToProto(keys.PrefixSpan(s.key("z/"))), Limit: 1,
		}}}))
		require.NotContains(t, resp.String(), secret)

		k := s.User(t, unique("app"), append(execute(s.ks.Name(), "m/", "bump"), grant("read", s.ks.Name(), "m/"))...).Keyspace(s.ks.Name())
		listed := 0
		for _, err := range k.TasksIn(t.Context(), k.Prefix([]byte("m/")), false) {
			require.NoError(t, err)
			listed++
		}
		require.Equal(t, 2, listed)
	})
}

func TestRestoredVersionIsChecked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSingle(t)
		for _, file := range []string{"order", "transfer"} {
			_, err := s.DB.RegisterFunction(t.Context(), "f", guest(t, file))
			require.NoError(t, err)
		}
		u := s.user(t, execute(s.ks.Name(), "a/", "f")...)
		create := func(version, restoredVersion uint32) (*pb.CreateJobResponse, error) {
			w := &pb.JobWork{Span: api.SpanToProto(keys.KeySpan(s.key("a/1"))), Version: version, Argument: []byte("by version 1")}
			api.SetJobOptions(w, &pb.JobOptions{Schedule: &pb.Schedule{Cron: "@every 1s"}})
			w.Options.Function = "f"
			resp, err := pb.NewLocusClient(u).CreateJob(u.context(t.Context()), &pb.CreateJobRequest{Id: unique("job"), Work: w, RestoredVersion: restoredVersion})
			return resp, api.FromStatus(err)
		}
		_, err := create(1, 0)
		requireDenied(t, err, "read")
		resp, err := create(0, 1)
		require.ErrorIs(t, err, api.ErrPermission, "the job is %v with version %d", resp.GetJob().GetState(), resp.GetJob().GetVersion())
	})
}

func TestRefusalsOfJobsRevealNoKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSingle(t)
		_, err := s.DB.DeleteSpan(t.Context(), s.ks.Prefix([]byte(secret+"/")), client.JobID("erase"))
		require.NoError(t, err)
		_, err = s.User(t, unique("nobody")).Job("erase").Status(t.Context())
		require.ErrorIs(t, err, client.ErrPermission)
		require.NotContains(t, everything(err), secret)
	})
}

func TestOwnerSeesJobAfterDrop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSingle(t)
		db := s.User(t, unique("owner"), append(execute(s.ks.Name(), "", "bump"), grant("admin", s.ks.Name(), ""))...)
		sink, err := db.Keyspace(s.ks.Name()).OpenSink(t.Context(), "sink", db.Keyspace(s.ks.Name()).All(), client.SinkOptions{})
		require.NoError(t, err)
		_, _, err = sink.Claim(t.Context())
		require.NoError(t, err)
		require.NoError(t, db.DropKeyspace(t.Context(), s.ks.Name()))
		_, err = s.DB.Job("sink").Status(t.Context())
		require.NoError(t, err)
		_, err = db.Job("sink").Status(t.Context())
		assert.NoError(t, err)
		assert.NoError(t, db.Job("sink").Cancel(t.Context()))
	})
}

// With the origin, the built-in procedure looked up the grants of any user for any function, and kept the result.
func TestU33OnlyNodesSetTheOrigin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSingle(t)
		u := s.user(t, client.Grant{Permission: client.PermissionRead, Keyspace: s.ks.Name()})
		_, err := u.do(t.Context(), s.routed(t, u)(&pb.Request{Op: &pb.Request_Procedure{Procedure: &pb.CallRequest{
			Function: "locus.do", Key: s.key("a/1"), Argument: []byte("[]"), Origin: &pb.Origin{User: "nobody", Function: "f"},
		}}}))
		require.NoError(t, err)
	})
}

func TestU26OnlyNodesSetTheCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSingle(t)
		u := s.conn.as(s.Token(t, "ann", execute(s.ks.Name(), "a/", "caller", "bump")...))
		resp, err := u.do(t.Context(), s.routed(t, u)(&pb.Request{Op: &pb.Request_Procedure{Procedure: &pb.CallRequest{
			Function: "caller", Key: s.key("a/1"), Argument: []byte("0"), Codec: pb.Codec_JSON, Caller: locustest.Admin,
		}}}))
		require.NoError(t, err)
		require.Equal(t, `"ann"`, string(resp.GetCall().GetResult()))

		// The other fields of a message are for nodes too. With these, it would not be a call.
		_, err = u.do(t.Context(), s.routed(t, u)(&pb.Request{Op: &pb.Request_TransactSends{TransactSends: &pb.TransactRequest{Messages: []*pb.Message{{
			Function: "bump", Key: s.key("a/1"), Argument: []byte("3"), Codec: uint32(pb.Codec_JSON), Depth: 100, Unlock: &pb.Unlock{Key: s.key("a/1")},
		}}}}}))
		require.NoError(t, err)
		time.Sleep(3 * time.Second)
		item, err := s.ks.Get(t.Context(), []byte("a/1"))
		require.NoError(t, err)
		require.Len(t, item.Value, 3)
	})
}
