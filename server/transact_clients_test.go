package server

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/server/internal/kvclient"
)

// Participants trust the anchor's node, so it has to check every key of a transaction, wherever that stands in the request.
func TestTransactionsAreAdmitted(t *testing.T) {
	const good, system, dropped = "\x00\x00\x00\x01k", "\x00\x00\x00\x00k", "\x00\x00\x00\x04k"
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
		resp := ask(t, newTestDispatcher(t, s), fromClient, req)
		require.Equal(t, uint32(want), resp.GetError().GetCode(), "%s: %v", what, resp.Error)
		require.Equal(t, want == 0, s.asked.Load() == 1, what)
	}
	session := kvclient.NewSession(newTestDispatcher(t, &fakeStore{}).clock).Begin()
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
		require.ErrorIs(t, api.FromProto(ask(t, d, fromClient, req).Error), api.ErrPermission, "%T", req.Op)
		require.Zero(t, s.asked.Load())
		require.Nil(t, ask(t, d, fromNode, req).Error, "%T", req.Op)
	}
}

func TestGuestOnKeysOfTwoRanges(t *testing.T) {
	t.Parallel()
	ctx, db := t.Context(), openClient(t, []*Node{startNode(t, testOptions(t, t.TempDir()))})
	ann, zoe := []byte("accounts/ann"), []byte("accounts/zoe")
	require.NoError(t, db.CreateKeyspace(ctx, "bank", client.KeyspaceOptions{SplitAt: [][]byte{zoe}}))
	ks := db.Keyspace("bank")
	for _, key := range [][]byte{ann, zoe} {
		_, err := ks.Put(ctx, key, []byte("10"))
		require.NoError(t, err)
	}
	module, err := os.ReadFile("../examples/guests/c/transfer.wasm")
	require.NoError(t, err)
	_, err = db.RegisterFunction(ctx, "transfer", module)
	require.NoError(t, err)

	transfer := client.NewFunc[string, string]("transfer", client.Raw)
	balances, err := transfer.Call(ctx, ks.Keys(zoe, ann), "7")
	require.NoError(t, err)
	require.Equal(t, "3 17", balances)
	_, err = transfer.Call(ctx, ks.Keys(zoe, ann), "7")
	require.ErrorContains(t, err, "there is not enough in the account")
	items, err := ks.GetMany(ctx, [][]byte{ann, zoe})
	require.NoError(t, err)
	require.Equal(t, "17 3", fmt.Sprintf("%s %s", items[0].Value, items[1].Value))
	require.Equal(t, items[0].Timestamp, items[1].Timestamp)
}

// Clients move money between accounts in three ranges, which three nodes lead. Every scan, and every transaction that only reads,
// finds the same sum, and each transfer has taken effect once.
func TestTransfersKeepTheSum(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("three nodes")
	}
	const accounts, tellers, transfers = 9, 6, 15
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	db := openClient(t, startCluster(t, 3).nodes())
	ks := spreadOverStores(t, db, "bank", "3", "6")
	account := func(i int) client.Key { return ks.Key([]byte(strconv.Itoa(i))) }
	number := func(item client.Item) int {
		n, _ := strconv.Atoi(string(item.Value)) // an account without a record has 0
		return n
	}
	var (
		all  sync.WaitGroup
		mu   sync.Mutex
		want [accounts]int
	)
	for teller := range uint64(tellers) {
		all.Go(func() {
			rng := rand.New(rand.NewPCG(1, teller))
			for range transfers {
				pair, amount := rng.Perm(accounts), 1+rng.IntN(100)
				_, err := db.Transact(ctx, func(tx *client.Tx) error {
					items, err := tx.GetMany(account(pair[0]), account(pair[1]))
					if err == nil {
						tx.Put(account(pair[0]), []byte(strconv.Itoa(number(items[0])-amount)))
						tx.Put(account(pair[1]), []byte(strconv.Itoa(number(items[1])+amount)))
					}
					return err
				})
				assert.NoError(t, err)
				mu.Lock()
				want[pair[0]], want[pair[1]] = want[pair[0]]-amount, want[pair[1]]+amount
				mu.Unlock()
			}
		})
	}
	done := make(chan struct{})
	go func() { all.Wait(); close(done) }()
	defer func() { <-done }()
	var got [accounts]int
	for last := false; !last; {
		select {
		case <-done:
			last = true
		case <-time.After(time.Millisecond):
		}
		sum := 0
		for item, err := range ks.Scan(ctx, ks.All()) {
			require.NoError(t, err)
			sum += number(item)
		}
		require.Zero(t, sum, "in a scan")
		_, err := db.Transact(ctx, func(tx *client.Tx) error {
			sum = 0
			for i := range accounts {
				items, err := tx.GetMany(account(i))
				if err != nil {
					return err
				}
				got[i] = number(items[0])
				sum += got[i]
			}
			return nil
		})
		require.NoError(t, err)
		require.Zero(t, sum, "in a transaction")
	}
	require.Equal(t, want, got)
}

// spreadOverStores creates a keyspace in a cluster of three nodes, and lets each of its ranges be led by another store.
func spreadOverStores(t *testing.T, db *client.DB, name string, splits ...string) *client.Keyspace {
	var o client.KeyspaceOptions
	for _, key := range splits {
		o.SplitAt = append(o.SplitAt, []byte(key))
	}
	require.NoError(t, db.CreateKeyspace(t.Context(), name, o))
	ks := db.Keyspace(name)
	eventually(t, "each range has its leaseholder", func() bool {
		ranges, err := ks.Ranges(t.Context())
		for i, r := range ranges {
			if err == nil {
				err = db.TransferRange(t.Context(), r.ID, client.StoreID(i+1))
			}
		}
		return err == nil && len(ranges) == len(splits)+1
	})
	return ks
}
