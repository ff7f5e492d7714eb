package dispatch

import (
	"bytes"
	"context"
	"log/slog"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/unsent"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/topology"
	"github.com/locuskv/locus/raftstore"
	"github.com/locuskv/locus/server/clustermap"
	"github.com/locuskv/locus/server/internal/compute/functions"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/server/internal/peers/kvclient"
	"github.com/locuskv/locus/server/internal/ranges/load"
	"github.com/locuskv/locus/udf"
)

// fakeStore answers requests with do; the other methods of a store do nothing.
type fakeStore struct {
	Store
	do    func(req *locuspb.Request, done func(*locuspb.Response))
	asked atomic.Int64
}

func (s *fakeStore) DoWith(req *locuspb.Request, _ raftstore.RequestOptions, done func(*locuspb.Response)) {
	s.asked.Add(1)
	s.do(req, done)
}

func (s *fakeStore) Range(ids.RangeID) (raftstore.RangeInfo, bool) {
	return raftstore.RangeInfo{}, false
}
func (s *fakeStore) answerAll(resp *locuspb.Response) {
	s.do = func(_ *locuspb.Request, done func(*locuspb.Response)) { done(resp) }
}

// newTestDispatcher makes a dispatcher that knows the keyspaces default (1), grouped (2: groups end at the first
// slash) and hashed (3), and knows that 4 was dropped.
func newTestDispatcher(t testing.TB, s Store) *Dispatcher {
	m := &clustermap.Map{}
	m.Apply(&locuspb.HeartbeatResponse{MapVersion: 1, Keyspaces: []*locuspb.Keyspace{
		{Name: "default", Id: 1}, {Name: "grouped", Id: 2, Group: &locuspb.GroupRule{Delimiter: '/', Depth: 1}},
		{Name: "hashed", Id: 3, Partition: 1}, {Name: "dropped", Id: 4, Dropped: true},
	}})
	return New(Config{
		CommandBytes: 32 << 20, WatchBytes: 8 << 20, Unsent: unsent.New("unsent", 128<<20, time.Hour),
		Store: s, Clock: hlc.NewClock(time.Now, 0), Map: m, Refetch: func(context.Context) error { return nil },
		Disk: &datadir.Admission{Self: 1, Disk: plenty(), Map: m, Store: s}, Loads: load.NewTracker(1, 1, time.Second, time.Now),
		Functions: functions.NewManager(functions.Config{
			Gate: new(version.Gate),
			Node: "here", Native: testFunctions(t), Map: m, List: func(context.Context, string) ([]*locuspb.FunctionInfo, error) { return nil, nil },
		}),
	})
}

// plenty is a disk with enough room.
func plenty() *datadir.Disk {
	return datadir.NewDisk(func() (uint64, uint64, error) { return 1 << 40, 1 << 40, nil }, 0, slog.New(slog.DiscardHandler))
}

var (
	defaultLayout = keys.Layout{ID: 1}
	grouped       = keys.Layout{ID: 2, Group: keys.GroupRule{Delimiter: '/', Depth: 1}}
)

// testFunctions has the read-write functions count and stray, which writes outside its group, and the range
// function rows.
func testFunctions(t testing.TB) *udf.Registry {
	same := func(n int64) (int64, error) { return n, nil }
	r, err := udf.NewRegistry(
		udf.ReadWrite("count", func(_ context.Context, tx udf.Tx, by int) (int, error) {
			value, _, err := tx.Get(tx.Call().Key)
			if err != nil {
				return 0, err
			}
			n, _ := strconv.Atoi(string(value))
			return n + by, tx.Put(tx.Call().Key, []byte(strconv.Itoa(n+by)))
		}),
		udf.ReadWrite("stray", func(_ context.Context, tx udf.Tx, _ int) (int, error) {
			return 0, tx.Put([]byte("elsewhere"), []byte("x"))
		}),
		udf.Range("rows", udf.Aggregate[int64, int64, int64]{
			Init: same, Result: same,
			Add:   func(_ context.Context, n int64, b udf.Batch) (int64, error) { return n + int64(b.Len()), nil },
			Merge: func(a, b int64) (int64, error) { return a + b, nil },
		}),
	)
	require.NoError(t, err)
	return r
}

const testTimeout = 2 * time.Minute

func eventually(t *testing.T, what string, f func() bool) {
	t.Helper()
	require.Eventually(t, f, testTimeout, 5*time.Millisecond, what)
}

// ask dispatches one request and waits for its answer.
func ask(t testing.TB, d *Dispatcher, from Origin, req *locuspb.Request) *locuspb.Response {
	t.Helper()
	ch := make(chan *locuspb.Response, 2)
	req.Id = 77
	d.Do(context.Background(), req, from, func(r *locuspb.Response) { ch <- r })
	select {
	case r := <-ch:
		require.Equal(t, uint64(77), r.Id)
		return r
	case <-time.After(testTimeout):
		t.Fatal("no answer")
		return nil
	}
}

func TestAdmission(t *testing.T) {
	put := func(pairs ...string) *locuspb.Request {
		w := &locuspb.WriteRequest{}
		for i := 0; i < len(pairs); i += 2 {
			w.Mutations = append(w.Mutations, &locuspb.Mutation{Key: []byte(pairs[i]), Value: []byte(pairs[i+1])})
		}
		return &locuspb.Request{Session: &locuspb.Session{}, Op: &locuspb.Request_Write{Write: w}}
	}
	g := func(user string) string { return string(grouped.Encode([]byte(user))) }
	dflt := func(user string) string { return string(defaultLayout.Encode([]byte(user))) }
	hashed := keys.Layout{ID: 3, Partition: keys.PartitionHash}
	long := string(bytes.Repeat([]byte("k"), keys.MaxKeyLen+1))
	huge := string(make([]byte, keys.MaxValueLen+1))
	condition := put(g("a/1"), "v")
	condition.GetWrite().Conditions = []*locuspb.Condition{{Key: []byte(g("b/1"))}}
	negative := put(dflt("a"), "v")
	negative.GetWrite().Mutations[0].TtlMs = -1
	call := func(function, key string, codec locuspb.Codec) *locuspb.Request {
		return &locuspb.Request{Session: &locuspb.Session{}, Op: &locuspb.Request_Call{Call: &locuspb.CallRequest{Function: function, Key: []byte(key), Codec: codec, Argument: []byte("1")}}}
	}
	stateless := func(r *locuspb.Request) *locuspb.Request {
		r.Session = nil
		return r
	}
	dry := call("count", dflt("a"), locuspb.Codec_JSON)
	dry.GetCall().DryRun = true
	get := func(key string) *locuspb.Request {
		return &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: []byte(key)}}}
	}
	scan := func(start, end string) *locuspb.Request {
		span := &locuspb.Span{Start: []byte(start), End: []byte(end)}
		return &locuspb.Request{Op: &locuspb.Request_Scan{Scan: &locuspb.ScanRequest{Span: span}}}
	}
	const (
		unknown = "\x00\x00\x00\x09a"
		dropped = "\x00\x00\x00\x04a"
		system  = "\x00\x00\x00\x00a"
	)
	const json, raw = locuspb.Codec_JSON, locuspb.Codec_RAW
	for _, c := range []struct {
		name string
		req  *locuspb.Request
		want api.Code // 0: reaches the store
	}{
		{"one key", put(dflt("a"), "v"), 0},
		{"one group", put(g("a/1"), "v", g("a/2"), "v"), 0},
		{"a hashed key", put(string(hashed.Encode([]byte("a"))), "v"), 0},
		{"a call", call("count", dflt("a"), json), 0},
		{"a call that writes nothing, without a session", stateless(dry), 0},
		{"a get", get(dflt("a")), 0},
		{"a get of the system's", get(system), 0},
		{"a scan", scan(dflt("a"), dflt("b")), 0},
		{"a scan of a keyspace", scan(dflt(""), "\x00\x00\x00\x02"), 0},

		{"a write without a session", stateless(put(dflt("a"), "v")), api.CodeInvalidArgument},
		{"a call without a session", stateless(call("count", dflt("a"), json)), api.CodeInvalidArgument},
		{"two keys are two groups", put(dflt("a"), "v", dflt("b"), "v"), api.CodeNotOneGroup},
		{"two groups", put(g("a/1"), "v", g("b/1"), "v"), api.CodeNotOneGroup},
		{"a condition elsewhere", condition, api.CodeNotOneGroup},
		{"two keyspaces", put(g("a/1"), "v", dflt("a/1"), "v"), api.CodeNotOneGroup},
		{"a key in a wrong bucket", put("\x00\x00\x00\x03\x00\x01a", "v"), api.CodeInvalidArgument},
		{"an empty key", put(dflt(""), "v"), api.CodeInvalidArgument},
		{"no keyspace", put("ab", "v"), api.CodeInvalidArgument},
		{"nothing", put(), api.CodeInvalidArgument},
		{"a long key", put(dflt(long), "v"), api.CodeLimit},
		{"a large value", put(dflt("a"), huge), api.CodeLimit},
		{"a negative time to live", negative, api.CodeInvalidArgument},
		{"an unknown keyspace", put(unknown, "v"), api.CodeKeyspaceNotFound},
		{"a dropped keyspace", put(dropped, "v"), api.CodeKeyspaceNotFound},
		{"a call on an unknown keyspace", call("count", unknown, json), api.CodeKeyspaceNotFound},
		{"a call on a dropped keyspace", call("count", dropped, json), api.CodeKeyspaceNotFound},
		{"a get of an unknown keyspace", get(unknown), api.CodeKeyspaceNotFound},
		{"a get of a dropped keyspace", get(dropped), api.CodeKeyspaceNotFound},
		{"a scan of an unknown keyspace", scan(unknown, unknown+"b"), api.CodeKeyspaceNotFound},
		{"a scan of a dropped keyspace", scan(dropped, dropped+"b"), api.CodeKeyspaceNotFound},
		{"a scan that reaches into another keyspace", scan(dflt("a"), dropped), api.CodeInvalidArgument},
		{"a scan to the end of all keys", scan(dflt("a"), ""), api.CodeInvalidArgument},
		{"a scan of everything", scan("", ""), api.CodeInvalidArgument},
		{"the system's keys", put("\x00\x00\x00\x00a", "v"), api.CodePermission},
		{"a call on the system's keys", call("count", "\x00\x00\x00\x00a", json), api.CodePermission},
		{"deleting a span", &locuspb.Request{Session: &locuspb.Session{}, Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{DeleteSpan: true}}}, api.CodePermission},
		{"an unknown function", call("nothing", dflt("a"), json), api.CodeFunctionNotFound},
		{"a function whose name is not UTF-8", call("no\xff", dflt("a"), json), api.CodeFunctionNotFound},
		{"a function of another codec", call("count", dflt("a"), raw), api.CodeInvalidArgument},
		{"a range function as a call", call("rows", dflt("a"), json), api.CodeInvalidArgument},
		{"a writing function on no key", call("count", "", json), api.CodeInvalidArgument},
		{"no operation", &locuspb.Request{}, api.CodeInvalidArgument},
		{"a token from the future", &locuspb.Request{Token: uint64(hlc.FromTime(time.Now().Add(time.Hour))), Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{}}}, api.CodeClockOffset},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := &fakeStore{}
			s.answerAll(&locuspb.Response{})
			resp := ask(t, newTestDispatcher(t, s), FromClient, c.req)
			require.Equal(t, uint32(c.want), resp.GetError().GetCode(), "%v", resp.Error)
			require.Equal(t, c.want == 0, s.asked.Load() == 1)
		})
	}
	t.Run("extra mutations reach the store only if all are valid", func(t *testing.T) {
		valid := &locuspb.Mutation{Key: []byte(dflt("c"))}
		for i, m := range []*locuspb.Mutation{
			valid, {}, {Key: []byte(g("a/1"))}, {Key: []byte(system)}, {Key: []byte(dflt(long))},
			{Key: valid.Key, Value: []byte(huge)}, {Key: valid.Key, TtlMs: -1},
		} {
			s, req := &fakeStore{}, put(dflt("a"), "v")
			s.answerAll(&locuspb.Response{})
			req.GetWrite().Extra = []*locuspb.Mutation{{Key: []byte(dflt("b"))}, m}
			require.Nil(t, ask(t, newTestDispatcher(t, s), FromClient, req).Error)
			require.Equal(t, m == valid, len(req.GetWrite().Extra) > 0, "mutation %d", i)
		}
	})
	t.Run("extra mutations count against the limit of memory", func(t *testing.T) {
		req := put(dflt("a"), "")
		w := req.GetWrite()
		w.Mutations[0].Delete, w.Extra = true, []*locuspb.Mutation{{Key: []byte(dflt("b")), Value: []byte(long)}}
		require.Greater(t, requestSize(req), len(long))
	})
	t.Run("a node may write the system's keys", func(t *testing.T) {
		s := &fakeStore{}
		s.answerAll(&locuspb.Response{})
		resp := ask(t, newTestDispatcher(t, s), FromNode, put("\x00\x00\x00\x00a", "v", "\x00\x00\x00\x00b", "v"))
		require.Nil(t, resp.Error)
	})
}

func TestKeyspaceIsFetched(t *testing.T) {
	s := &fakeStore{}
	s.answerAll(&locuspb.Response{})
	d := newTestDispatcher(t, s)
	d.c.Refetch = func(context.Context) error {
		d.c.Map.AddKeyspaces([]*locuspb.Keyspace{{Name: "new", Id: 9}})
		return nil
	}
	resp := ask(t, d, FromClient, &locuspb.Request{Session: &locuspb.Session{}, Op: &locuspb.Request_Write{Write: &locuspb.WriteRequest{
		Mutations: []*locuspb.Mutation{{Key: []byte("\x00\x00\x00\x09a")}},
	}}})
	require.Nil(t, resp.Error)

	// The driver is not asked for a keyspace that is known to be dropped.
	d.c.Refetch = func(context.Context) error { t.Error("asked the driver"); return nil }
	resp = ask(t, d, FromClient, &locuspb.Request{Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: []byte("\x00\x00\x00\x04a")}}})
	require.Equal(t, uint32(api.CodeKeyspaceNotFound), resp.GetError().GetCode())
}

func TestRoutingErrorsGetRoutes(t *testing.T) {
	s := &fakeStore{}
	s.answerAll(kvclient.ErrorResponse(&api.NotLeaseholderError{Range: 4}))
	d := newTestDispatcher(t, s)
	known := api.Route{Descriptor: &topology.Descriptor{ID: 4, Span: defaultLayout.All()}, Leaseholder: 3, Term: 2}
	d.c.Map.Learn([]api.Route{known})
	resp := ask(t, d, FromClient, &locuspb.Request{RangeId: 4, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: defaultLayout.Encode([]byte("x"))}}})
	var moved *api.NotLeaseholderError
	require.ErrorAs(t, api.FromProto(resp.Error), &moved)
	require.Equal(t, ids.StoreID(3), moved.Routes[0].Leaseholder)
}

// BenchmarkDispatch is the path of a get through the dispatcher, with the samples of load and latency.
func BenchmarkDispatch(b *testing.B) {
	s := &fakeStore{}
	s.answerAll(&locuspb.Response{})
	d := newTestDispatcher(b, s)
	d.c.Loads = load.NewTracker(load.DefaultMaxRequests, load.DefaultSampling, load.DefaultMinBusy, time.Now)
	req := &locuspb.Request{RangeId: 7, Op: &locuspb.Request_Get{Get: &locuspb.GetRequest{Key: defaultLayout.Encode([]byte("some key"))}}}
	b.ReportAllocs()
	for b.Loop() {
		d.Do(b.Context(), req, FromClient, func(*locuspb.Response) {})
	}
}
