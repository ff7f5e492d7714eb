package dispatch

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// Participants trust the anchor's node, so it has to check every key of a transaction, wherever that stands in the request.
func TestTransactionsAreAdmitted(t *testing.T) {
	const (
		good    = "\x00\x00\x00\x01k"
		system  = "\x00\x00\x00\x00k"
		dropped = "\x00\x00\x00\x04k"
	)
	put := func(key string) *locuspb.Mutation { return &locuspb.Mutation{Key: []byte(key)} }
	read := func(key, end string) *locuspb.TransactRequest {
		return &locuspb.TransactRequest{Mutations: []*locuspb.Mutation{put(good)}, Reads: []*locuspb.Read{{Key: []byte(key), End: []byte(end)}}}
	}
	call := func(first, second string) *locuspb.CallRequest {
		return &locuspb.CallRequest{Function: "count", Codec: locuspb.Codec_JSON, Key: []byte(first), Keys: [][]byte{[]byte(first), []byte(second)}}
	}
	admit := func(req *locuspb.Request, want api.Code, what string) {
		t.Helper()
		s := &fakeStore{}
		s.answerAll(&locuspb.Response{})
		resp := ask(t, newTestDispatcher(t, s), FromClient, req)
		require.Equal(t, uint32(want), resp.GetError().GetCode(), "%s: %v", what, resp.Error)
		require.Equal(t, want == 0, s.asked.Load() == 1, what)
	}
	session := kvclient.NewSession(newTestDispatcher(t, &fakeStore{}).c.Clock).Begin()
	transact := func(r *locuspb.TransactRequest) *locuspb.Request {
		return &locuspb.Request{Session: session, Op: &locuspb.Request_Transact{Transact: r}}
	}
	for key, want := range map[string]api.Code{
		good: 0, "\x00\x00\x00\x02a/b": 0, system: api.CodePermission, dropped: api.CodeKeyspaceNotFound,
		"": api.CodeInvalidArgument, good[:4]: api.CodeInvalidArgument, "\x00\x00\x00\x03\x00\x00a key in a wrong bucket": api.CodeInvalidArgument,
		good + string(make([]byte, keys.MaxKeyLen)): api.CodeLimit,
	} {
		for place, r := range map[string]*locuspb.TransactRequest{
			"first write":  {Mutations: []*locuspb.Mutation{put(key), put(good)}},
			"second write": {Mutations: []*locuspb.Mutation{put(good), put(key), put(good)}},
			"condition":    {Mutations: []*locuspb.Mutation{put(good)}, Conditions: []*locuspb.Condition{{Key: []byte(key)}}},
			"read":         read(key, ""),
		} {
			admit(transact(r), want, fmt.Sprintf("%.20q as the %s", key, place))
		}
	}
	admit(transact(read(good, "\x00\x00\x00\x02")), 0, "a scan to the end of its keyspace")
	admit(transact(read(good, "\x00\x00\x00\x02a")), api.CodeInvalidArgument, "a scan into the next keyspace")
	admit(transact(read(system, good)), api.CodePermission, "a scan from the system's keyspace")
	admit(transact(&locuspb.TransactRequest{Call: call(good, good+"2")}), 0, "a call")
	admit(transact(&locuspb.TransactRequest{Call: call(system, good)}), api.CodePermission, "a call on a key of the system")
	admit(transact(&locuspb.TransactRequest{Call: call(good, system)}), api.CodeInvalidArgument, "a call with a key of the system")
	admit(&locuspb.Request{Session: session, Op: &locuspb.Request_Call{Call: call(good, good+"2")}}, api.CodeInvalidArgument, "keys in a plain call")
	admit(&locuspb.Request{Op: transact(read(good, "")).Op}, api.CodeInvalidArgument, "no session")
}

// A node that has not heard of a restore's rename must not commit to a restored keyspace and a replaced one together.
func TestTransactionsWaitForARename(t *testing.T) {
	s := &fakeStore{}
	s.answerAll(&locuspb.Response{})
	d := newTestDispatcher(t, s)
	d.c.Map.Apply(&locuspb.HeartbeatResponse{MapVersion: 2, Keyspaces: []*locuspb.Keyspace{
		{Name: "default", Id: 1}, {Name: "restored-1-orders", Id: 5, NamedAt: math.MaxUint64},
	}})
	const old, restored = "\x00\x00\x00\x01k", "\x00\x00\x00\x05k"
	for _, tc := range []struct {
		written, read string
		want          api.Code
	}{{old, restored, api.CodeOverloaded}, {restored, old, api.CodeOverloaded}, {old, old, 0}, {restored, restored, 0}} {
		resp := ask(t, d, FromClient, &locuspb.Request{Session: &locuspb.Session{}, Op: &locuspb.Request_Transact{Transact: &locuspb.TransactRequest{
			Mutations: []*locuspb.Mutation{{Key: []byte(tc.written)}}, Reads: []*locuspb.Read{{Key: []byte(tc.read)}},
		}}})
		require.Equal(t, tc.want, api.Code(resp.GetError().GetCode()), "%q", tc)
	}
}

func TestOnlyNodesLock(t *testing.T) {
	key := defaultLayout.Encode([]byte("k"))
	for _, req := range []*locuspb.Request{
		{Op: &locuspb.Request_Lock{Lock: &locuspb.LockRequest{Key: key, Writes: [][]byte{key}}}},
		{Op: &locuspb.Request_Unlock{Unlock: &locuspb.Unlock{Key: key}}},
		{Op: &locuspb.Request_Advance{Advance: &locuspb.AdvanceRequest{Key: key}}},
	} {
		s := &fakeStore{}
		s.answerAll(&locuspb.Response{})
		d := newTestDispatcher(t, s)
		require.ErrorIs(t, api.FromProto(ask(t, d, FromClient, req).Error), api.ErrPermission, "%T", req.Op)
		require.Zero(t, s.asked.Load())
		require.Nil(t, ask(t, d, FromNode, req).Error, "%T", req.Op)
	}
}
