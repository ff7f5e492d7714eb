//go:build integration

package permissions

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// patients has boundaries with the secret before, between and after the prefixes "d/" and "m/", and one within each. With
// four nodes, the stores have different ranges.
func patients(t *testing.T) (*locustest.Cluster, *client.Keyspace) {
	c := locustest.New(t, locustest.Nodes(4), locustest.Permissions())
	var splitAt [][]byte
	for _, key := range []string{"a" + secret, "b" + secret, "d/5", "f" + secret, "g" + secret, "m/5", "x" + secret} {
		splitAt = append(splitAt, []byte(key))
	}
	require.NoError(t, c.DB.CreateKeyspace(t.Context(), "patients", client.KeyspaceOptions{SplitAt: splitAt}))
	time.Sleep(30 * time.Second)
	return c, c.DB.Keyspace("patients")
}

func TestU35NoResponseHasAClosedBoundary(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ks := patients(t)
		ranges, err := ks.Ranges(t.Context())
		require.NoError(t, err)
		l := layoutOf(t, dial(t, c, 0).as(c.Token(t, "boss", grant("admin", "*", ""))), "patients")

		for name, grants := range map[string][]client.Grant{
			"nobody":  nil,
			"monitor": {{Permission: client.PermissionMonitor, Keyspace: "*"}},
			"tenant":  {grant("read", "patients", "d/"), grant("write", "patients", "m/")},
		} {
			db := c.User(t, name, grants...)
			all, err := db.Ranges(t.Context())
			require.NoError(t, err)
			own, err := db.Keyspace("patients").Ranges(t.Context())
			require.NoError(t, err)
			listed := ""
			for _, r := range append(all, own...) {
				listed += fmt.Sprintf("%s %s ", r.Start, r.End)
			}
			require.NotContains(t, listed, secret, name)
			require.NotContains(t, listed, "m/5", "a list shows only what the user may read")
			if name == "tenant" {
				require.Contains(t, listed, "d/5")
			}

			for node := range c.Nodes {
				conn := dial(t, c, node).as(c.Token(t, name))
				service, ctx := pb.NewLocusClient(conn), conn.context(t.Context())
				routes, err := service.Routes(ctx, &pb.RoutesRequest{Span: &pb.Span{}, Paged: true})
				require.NoError(t, err)
				clock, err := service.StoreClock(ctx, &pb.StoreClockRequest{})
				require.NoError(t, err)
				seen := fmt.Sprint(routes, clock)

				// Routing errors have routes too. The tenant's range d/5 ends in closed keys.
				for _, op := range []*pb.Request{
					{Op: &pb.Request_Get{Get: &pb.GetRequest{Key: l.Encode([]byte("d/7"))}}},
					{Op: &pb.Request_ClockAt{ClockAt: &pb.ClockRequest{}}},
				} {
					op.RangeId, op.BoundsEpoch = uint64(ranges[3].ID), 1000
					resp, err := conn.do(t.Context(), op)
					require.Error(t, err)
					seen += fmt.Sprint(resp)
				}
				require.NotContains(t, seen, secret, name)

				rangeOf := func(key string) uint64 {
					m, err := service.Routes(ctx, &pb.RoutesRequest{Span: &pb.Span{Start: l.Encode([]byte(key))}, Limit: 1})
					require.NoError(t, err)
					return m.Routes[0].Descriptor_.RangeId
				}
				require.Equal(t, rangeOf("e"), rangeOf("h"), "a search must not find the boundaries between these keys")
			}
		}
	})
}

func TestU35AClientFollowsItsGrants(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := patients(t)
		ctx, db := t.Context(), c.User(t, "ann")
		ks := db.Keyspace("patients")
		all := []string{"a", "c/1", "d/1", "d/7", "e", "h", "m/1", "m/7", "z"}
		expect := func(allowed ...string) {
			t.Helper()
			for _, list := range []bool{false, true} {
				if list { // the client learns routes from it
					_, err := ks.Ranges(ctx)
					require.NoError(t, err)
				}
				var written []string
				for _, key := range all {
					if _, err := ks.Put(ctx, []byte(key), nil); err == nil {
						written = append(written, key)
					} else {
						require.ErrorIs(t, err, client.ErrPermission, key)
					}
				}
				require.Equal(t, allowed, written)
				_, err := db.View(ctx, func(*client.ReadTx) error { return nil })
				require.NoError(t, err)
			}
		}
		scan := func(prefix string) (found []string, _ error) {
			for item, err := range ks.Scan(ctx, ks.Prefix([]byte(prefix))) {
				if err != nil {
					return nil, err
				}
				found = append(found, string(item.Key))
			}
			return found, nil
		}

		expect()
		c.Token(t, "ann", grant("write", "patients", "d/"), grant("read", "patients", "d/"))
		expect("d/1", "d/7")
		found, err := scan("d/")
		require.NoError(t, err)
		require.Equal(t, []string{"d/1", "d/7"}, found)
		_, err = scan("")
		require.ErrorIs(t, err, client.ErrPermission)

		c.Token(t, "ann", grant("write", "patients", "c/"), grant("write", "patients", "m/"))
		expect("c/1", "d/1", "d/7", "m/1", "m/7")
		c.Token(t, "ann", grant("admin", "patients", ""))
		expect(all...)
		found, err = scan("")
		require.NoError(t, err)
		require.Equal(t, all, found)

		_, err = c.DB.Auth().Revoke(ctx, "ann", grant("admin", "patients", ""))
		require.NoError(t, err)
		expect("c/1", "d/1", "d/7", "m/1", "m/7")

		// An administrator's routes are not marked as newer than those of the user that it was.
		db = c.User(t, "bob", grant("write", "patients", "d/"))
		ks = db.Keyspace("patients")
		expect("d/1", "d/7")
		c.Token(t, "bob", grant("admin", "*", ""))
		expect(all...)
	})
}
