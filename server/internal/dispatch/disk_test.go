package dispatch

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
)

// ledStore has one range, with replicas on stores 1, 2 and 3, which it leads if leads is set.
type ledStore struct {
	*fakeStore
	leads bool
}

func (s ledStore) Range(id ids.RangeID) (raftstore.RangeInfo, bool) {
	d := &topology.Descriptor{ID: id}
	for i := range 3 {
		d.Replicas = append(d.Replicas, topology.Replica{Store: ids.StoreID(i + 1), ID: ids.ReplicaID(i + 1), Role: topology.Voter})
	}
	return raftstore.RangeInfo{Descriptor: d, Leaseholder: s.leads}, id == 7
}

// TestDiskFull: which requests are refused before they are evaluated, and because of which stores. The store judges the
// others by their writes.
func TestDiskFull(t *testing.T) {
	key := defaultLayout.Encode([]byte("a"))
	put := &locuspb.Mutation{Key: key, Value: []byte("v")}
	call := &locuspb.CallRequest{Function: "count", Key: key, Argument: []byte("1"), Codec: locuspb.Codec_JSON}
	task := &locuspb.TaskRequest{Action: locuspb.TaskRequest_LATER, Key: key, Task: &locuspb.Task{Function: "count", Codec: uint32(call.Codec)}}
	deliver := &locuspb.DeliverRequest{Key: key, Messages: []*locuspb.Message{{Function: "count", Codec: uint32(call.Codec)}}}
	requests := map[string]*locuspb.Request{
		"a task":    {Op: &locuspb.Request_Task{Task: task}},
		"a message": {Op: &locuspb.Request_Deliver{Deliver: deliver}},
		"a put":     {Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{put}}}},
		"a call":    {Op: &locuspb.Request_Call{Call: call}},
		"a get":     {Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: key}}},
	}
	adds := map[string]bool{"a task": true, "a message": true}
	own := datadir.NewDisk(func() (uint64, uint64, error) { return 1 << 40, 5, nil }, 1000, slog.New(slog.DiscardHandler))
	for _, tc := range []struct {
		name   string
		leads  bool
		disk   *datadir.Disk
		others []*locuspb.NodeInfo
		want   *api.DiskFullError
	}{
		{"room everywhere", true, plenty(), nil, nil},
		{"this store", true, own, nil, &api.DiskFullError{Store: 1, Free: 5, Limit: 1000}},
		{"this store, which does not lead", false, own, nil, nil},
		{"a follower's", true, plenty(), []*locuspb.NodeInfo{{StoreId: 3, NearlyFull: true, AvailableBytes: 6, MinFreeBytes: 2000, State: "up"}}, &api.DiskFullError{Store: 3, Free: 6, Limit: 2000}},
		{"a suspect follower's", true, plenty(), []*locuspb.NodeInfo{{StoreId: 3, NearlyFull: true, State: "suspect"}}, &api.DiskFullError{Store: 3}},
		{"a dead follower's", true, plenty(), []*locuspb.NodeInfo{{StoreId: 3, NearlyFull: true, State: "dead"}}, nil},
		{"another store's", true, plenty(), []*locuspb.NodeInfo{{StoreId: 4, NearlyFull: true, State: "up"}}, nil},
		{"this store, by old news", true, plenty(), []*locuspb.NodeInfo{{StoreId: 1, NearlyFull: true, State: "up"}}, nil},
	} {
		fake := &fakeStore{}
		fake.answerAll(&locuspb.Response{})
		s := ledStore{fake, tc.leads}
		d := newTestDispatcher(t, s)
		d.c.Gate = &version.Gate{}
		d.c.Gate.Raise(version.Records)
		d.c.Disk = &datadir.Admission{Self: 1, Disk: tc.disk, Map: d.c.Map, Store: s}
		d.c.Map.Apply(&locuspb.HeartbeatResponse{MapVersion: 2, Nodes: append(tc.others, &locuspb.NodeInfo{StoreId: 2, State: "up"})})
		for name, req := range requests {
			req.RangeId, req.Session = 7, &locuspb.Session{}
			asked := fake.asked.Load()
			resp := ask(t, d, FromNode, req)
			if tc.want == nil || !adds[name] {
				require.Nil(t, resp.Error, "%s, %s", tc.name, name)
				require.Equal(t, asked+1, fake.asked.Load())
				continue
			}
			require.Equal(t, tc.want, api.FromProto(resp.Error), "%s, %s", tc.name, name)
			require.Equal(t, asked, fake.asked.Load(), "%s, %s: refused before anything is proposed", tc.name, name)
		}
		if tc.want != nil {
			require.Equal(t, uint64(len(adds)), d.c.Disk.Refused.Load())
		}
		if tc.leads {
			i, _ := s.Range(7)
			require.Equal(t, tc.want, d.c.Disk.Full(i.Descriptor, key), tc.name)
			require.Nil(t, d.c.Disk.Full(i.Descriptor, kvclient.SystemLayout.Encode([]byte("id/office"))), tc.name)
		}
	}
}
