//go:build integration

package seams

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
	"github.com/locuskv/locus/tuple"
)

var byFirstElement = client.KeyspaceOptions{Group: client.GroupRule{Elements: 1}}

func TestOneGrantCoversAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := locustest.New(t, locustest.Permissions()), t.Context()
		definition, acme := tuple.MustPack(nil, 0, "seats"), tuple.MustPack("acme")
		for name, o := range map[string]client.KeyspaceOptions{"box": byFirstElement, "plain": {}, "other": byFirstElement} {
			require.NoError(t, c.DB.CreateKeyspace(ctx, name, o))
			for _, key := range [][]byte{definition, tuple.MustPack("acme", "seats", 1), tuple.MustPack("acme2", "seats", 1)} {
				require.NoError(t, failure(c.DB.Keyspace(name).Put(ctx, key, []byte("{}"))))
			}
		}
		db := c.User(t, "acme",
			client.Grant{Permission: client.PermissionRead, Keyspace: "box", Prefix: acme},
			client.Grant{Permission: client.PermissionWrite, Keyspace: "box", Prefix: acme},
			client.Grant{Permission: client.PermissionRead, Keyspace: "plain", Prefix: acme})
		box := db.Keyspace("box")
		start, end, err := tuple.Span("acme")
		require.NoError(t, err)

		// scan counts the records of a span in a transaction that also reads the definition, and writes a key.
		scan := func(span client.Span, write []byte, opts ...client.ReadOption) (n int, err error) {
			_, err = db.Transact(ctx, func(tx *client.Tx) error {
				n = 0
				for _, err := range tx.Scan(span, opts...) {
					n++
					if err != nil {
						return err
					}
				}
				tx.Put(box.Key(write), nil)
				return failure(tx.Get(box.Key(definition)))
			})
			return n, err
		}
		own := tuple.MustPack("acme", "seats", 1)
		for i, span := range []client.Span{box.Prefix(acme), box.Span(start, end), box.Prefix(tuple.MustPack(nil, 0))} {
			for _, opts := range [][]client.ReadOption{nil, {client.Reverse()}, {client.Limit(1)}, {client.Reverse(), client.Limit(1)}} {
				n, err := scan(span, own, opts...)
				require.NoError(t, err, "span %d", i)
				require.Equal(t, 1, n)
			}
		}
		require.NoError(t, failure(db.View(ctx, func(tx *client.ReadTx) error { return failure(tx.GetMany(box.Key(definition), box.Key(own))) })))

		writer := c.User(t, "writer", client.Grant{Permission: client.PermissionWrite, Keyspace: "box", Prefix: acme})
		require.NoError(t, failure(writer.Keyspace("box").Get(ctx, definition)))
		for what, err := range map[string]error{
			"scan of acme2":                 failure(scan(box.Prefix(tuple.MustPack("acme2")), own)),
			"scan into acme2":               failure(scan(box.Span(start, tuple.MustPack("acme3")), own)),
			"scan from the definitions":     failure(scan(box.Span(definition, end), own)),
			"write to acme2":                failure(scan(box.Prefix(acme), tuple.MustPack("acme2", "seats", 1))),
			"write of a definition":         failure(box.Put(ctx, definition, nil)),
			"keyspace without the rule":     failure(db.Keyspace("plain").Get(ctx, definition)),
			"keyspace without a grant":      failure(db.Keyspace("other").Get(ctx, definition)),
			"record with a grant for write": failure(writer.Keyspace("box").Get(ctx, own)),
		} {
			require.ErrorAs(t, err, new(*client.DeniedError), what)
		}
	})
}

func TestALargePartitionIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Configure(func(_ int, o *server.Options) { o.MaxRangeBytes = 3 << 20 }))
		ctx, box := t.Context(), c.DB.Keyspace("box")
		require.NoError(t, c.DB.CreateKeyspace(ctx, "box", byFirstElement))
		for tenant, records := range map[string]int{"abel": 2, "acme": 34, "acme2": 2} {
			for i := range records {
				require.NoError(t, failure(box.Put(ctx, tuple.MustPack(tenant, "seats", i), make([]byte, 100<<10))))
			}
		}
		time.Sleep(20 * time.Second)
		ranges, err := box.Ranges(ctx)
		require.NoError(t, err)
		require.Len(t, ranges, 3)
		require.Equal(t, tuple.MustPack("acme")[:3], ranges[1].Start, "the shortest key above abel")
		nodes, err := c.DB.Nodes(ctx)
		require.NoError(t, err)
		require.NotNil(t, nodes[0].Alerts)
		use := nodes[0].Alerts.Limits[0]
		require.Equal(t, fmt.Sprintf(`bytes of a group: range %d of box`, ranges[1].ID), use.Name+": "+use.Object)
		require.EqualValues(t, 4<<20, use.Max)
		require.Less(t, use.Used, use.Max, "the warning precedes the limit")

		hashed := client.KeyspaceOptions{Partition: client.PartitionHash, Group: byFirstElement.Group}
		require.ErrorContains(t, c.DB.CreateKeyspace(ctx, "hashed", hashed), "need a range-partitioned keyspace")
	})
}
