//go:build integration

package kill

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/bench/cluster/clustertest"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
)

// Rule B7: a retry gets the list of applied mutations from the first attempt, whichever release evaluates which attempt.
// A bulk writer writes each record once with either release.
func TestReleasedNodesAndBulkCommands(t *testing.T) {
	t.Parallel()
	released, ctx := clustertest.Released(t), t.Context()
	n, err := newCluster(t).Add()
	require.NoError(t, err)
	first := uint64(hlc.FromTime(time.Now()))
	for round, binary := range []string{released, "", released} {
		n.SetBinary(binary)
		require.NoError(t, n.Start(ctx))
		for i := range round + 1 { // retries of the earlier commands, and a new one
			s := &locuspb.Session{Id: []byte("0123456789abcdef"), Number: uint64(i + 1), Floor: 1, FirstAttempt: first, Retry: true}
			require.Equal(t, []bool{true}, writeWithExtra(t, n.Addr(), s).GetExtraWritten(), "round %d, command %d", round, i)
		}
		loadOnce(t, n.Addr(), fmt.Sprint("round-", round, "/"))
		require.NoError(t, n.Stop(ctx))
	}
}

// writeWithExtra sends a write with one extra mutation to a single node, until the node leads the range.
func writeWithExtra(t *testing.T, addr string, s *locuspb.Session) (result *locuspb.WriteResponse) {
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	node := locuspb.NewLocusClient(conn)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		found, err := node.LookupKeyspace(ctx, &locuspb.LookupKeyspaceRequest{Name: "default"})
		require.NoError(t, err)
		l := keys.Layout{ID: ids.KeyspaceID(found.Keyspace.Id)}
		routes, err := node.Routes(ctx, &locuspb.RoutesRequest{Span: api.SpanToProto(keys.KeyspaceSpan(l.ID))})
		require.NoError(t, err)
		require.NotEmpty(t, routes.Routes)
		d := api.RoutesFromProto(routes.Routes)[0].Descriptor
		w := &locuspb.WriteRequest{Mutations: []*locuspb.Mutation{{Key: l.Encode([]byte("a"))}}, Extra: []*locuspb.Mutation{{Key: l.Encode([]byte("b"))}}}
		stream, err := node.Batch(ctx)
		require.NoError(t, err)
		require.NoError(t, stream.Send(&locuspb.BatchRequest{Requests: []*locuspb.Request{
			{RangeId: uint64(d.ID), BoundsEpoch: d.Epoch.Bounds, Session: s, Op: &locuspb.Request_Write{Write: w}},
		}}))
		frame, err := stream.Recv()
		require.NoError(t, err)
		require.Nil(t, frame.Responses[0].Error)
		result = frame.Responses[0].GetWrite()
	}, time.Minute, 50*time.Millisecond)
	return result
}

// loadOnce loads new records twice with IfAbsent. The first pass must write all of them, and the second find all of them.
func loadOnce(t *testing.T, addr, prefix string) {
	const records = 1000
	db, err := client.Open(t.Context(), client.Options{Addrs: []string{addr}})
	require.NoError(t, err)
	defer db.Close()
	for _, want := range []int{0, records} {
		refused := 0
		w := db.Keyspace("default").BulkWriter(t.Context(), client.BulkOptions{Events: &client.BulkEvents{
			Refused: func(client.BulkRefused) bool { refused++; return false },
		}})
		for i := range records {
			require.NoError(t, w.Put(fmt.Append(nil, prefix, i), []byte("v"), client.IfAbsent()))
		}
		require.NoError(t, w.Close())
		require.Equal(t, want, refused)
		require.EqualValues(t, records-want, w.Written())
	}
}
