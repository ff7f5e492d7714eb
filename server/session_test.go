//go:build integration

package server

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/udf"
)

// TestClientsThatCloseTakeNoRoom: many clients open, put one record and close, as a shell loop does. The range keeps
// nothing of them. If it kept their sessions until the commands expire, 16,384 clients would fill its session table,
// and it would refuse all writes.
func TestClientsThatCloseTakeNoRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const clients = 400
		n := startNode(t, testOptions(t, t.TempDir()))
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		for i := range clients {
			db, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{n.Addr()}})
			require.NoError(t, err)
			_, err = db.Keyspace("default").Put(ctx, fmt.Appendf(nil, "k%d", i), []byte("v"))
			require.NoError(t, err)
			require.NoError(t, db.Close())
		}
		fullest := takeSample(n).sessions
		require.Less(t, fullest, 0.5*clients*88/(2<<20), "as full as if half of the clients were still there")
	})
}

// TestStatusNamesCrowdedRanges: the results of commands with request ids are kept for an hour, and may take half of a
// range's session table. The status names such a range before it refuses commands.
func TestStatusNamesCrowdedRanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		long := strings.Repeat("r", 4000)
		functions, err := udf.NewRegistry(udf.ReadWrite("pay", func(_ context.Context, tx udf.Tx, _ int64) (string, error) {
			return long, tx.Put(tx.Call().Key, []byte("paid"))
		}))
		require.NoError(t, err)
		o := testOptions(t, t.TempDir())
		o.Functions = functions
		n := startNode(t, o)
		db, ctx := openClient(t, []*node{n}), context.Background()
		ks, pay := db.Keyspace("default"), client.NewFunc[int64, string]("pay")
		s, err := db.Status(ctx)
		require.NoError(t, err)
		require.Empty(t, s.CrowdedRanges)
		for i := range 250 { // of 1 MiB
			id, err := db.NewRequestID(ctx)
			require.NoError(t, err)
			_, err = pay.Call(ctx, ks.Key(fmt.Appendf(nil, "k%d", i)), 0, client.WithRequestID(id))
			require.NoError(t, err)
		}
		eventually(t, "the status names the range", func() bool {
			s, err := db.Status(ctx)
			require.NoError(t, err)
			return len(s.CrowdedRanges) == 1
		})
		_, err = ks.Put(ctx, []byte("other"), []byte("v"))
		require.NoError(t, err)
	})
}
