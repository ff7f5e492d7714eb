//go:build integration

package server

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/protocol/message"
	"github.com/locuskv/locus/server/internal/member/recoverer"
	"github.com/locuskv/locus/server/rpc"
)

// TestMapOfSeveralPages is a small version of TestMapAboveTheLargestMessage.
func TestMapOfSeveralPages(t *testing.T) { testLargeMap(t, 2, 80) }

// testLargeMap creates keyspaces with bounds of 4,000 bytes, lists and uses their ranges, and restarts a node.
func testLargeMap(t *testing.T, keyspaces, bounds int) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, db := threeNodes(t)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		var o client.KeyspaceOptions
		for i := range bounds {
			o.SplitAt = append(o.SplitAt, fmt.Appendf(nil, "%03d%s", i, bytes.Repeat([]byte("x"), 3997)))
		}
		for i := range keyspaces {
			require.NoError(t, db.CreateKeyspace(ctx, fmt.Sprint("long", i), o))
		}
		want := keyspaces*(bounds+1) + 3
		ranges, err := db.Ranges(ctx)
		require.NoError(t, err)
		require.Len(t, ranges, want)

		driver := c.leader(ids.SystemRange)
		var restarted *node
		for dir, n := range c.by {
			if n != driver && restarted == nil {
				crash(t, n)
				o := testOptions(t, dir, driver.Addr())
				listenAt(&o, n.Addr())
				restarted = startNode(t, o)
				c.set(dir, restarted)
			}
		}
		eventually(t, "the restarted node to be ready", func() bool { return restarted.unready() == "" })
		ks := on(t, restarted).Keyspace(fmt.Sprint("long", keyspaces-1))
		_, err = ks.Put(ctx, []byte("last"), nil)
		require.NoError(t, err)
		for _, limit := range []int{1, 1_000_000} {
			var found []string
			ks := on(t, restarted).Keyspace(ks.Name()) // of a client without routes
			for item, err := range ks.Scan(ctx, ks.All(), client.Reverse(), client.Limit(limit)) {
				require.NoError(t, err)
				found = append(found, string(item.Key))
			}
			require.Equal(t, []string{"last"}, found)
		}

		conn, err := driver.pool.Get(restarted.Addr(), rpc.Control)
		require.NoError(t, err)
		first, err := locuspb.NewLocusClient(conn).Routes(ctx, &locuspb.RoutesRequest{Span: &locuspb.Span{}, Paged: true})
		require.NoError(t, err)
		require.NotEmpty(t, first.Resume)
		require.Less(t, len(first.Routes), message.PageBytes/7000)
		all, err := locuspb.NewLocusClient(conn).Routes(ctx, &locuspb.RoutesRequest{Span: api.SpanToProto(keys.Span{})})
		if want*8000 < api.MaxMessage {
			require.NoError(t, err)
			require.Len(t, all.Routes, want, "a released client gets all routes")
		} else {
			require.Error(t, err, "a released client gets no partial list")
		}
		survey, err := recoverer.FetchSurvey(ctx, locuspb.NewNodeClient(conn))
		require.NoError(t, err)
		require.Len(t, survey.Replicas, want)
	})
}

// TestMapAboveTheLargestMessage: the routes, the driver's map and a survey each take more than 16 MiB.
func TestMapAboveTheLargestMessage(t *testing.T) { testLargeMap(t, 22, 99) }
