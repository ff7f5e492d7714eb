package server

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/calltrace"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/doors"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// localDoor is a single node with permissions, and the client with which its doors act for the user ann.
type localDoor struct {
	*node
	root, ann *client.DB
	ks        *client.Keyspace // of ann
	views     atomic.Int64     // the calls of endless that are running
}

func annsGrant(p client.Permission, function string) client.Grant {
	return client.Grant{Permission: p, Keyspace: "default", Function: function}
}

func withLocalDoor(t *testing.T, test func(*testing.T, *localDoor)) {
	synctest.Test(t, func(t *testing.T) {
		d, ctx := new(localDoor), t.Context()
		files := t.TempDir()
		ca := newAuthority(t, files, "ca")
		o := secureOptions(t, t.TempDir(), ca.issue(t, files, "node", alsoNamed("node.test")))
		o.TLSNodeName = "node.test"
		var err error
		o.Functions, err = udf.NewRegistry(
			udf.ReadWrite("count", appendByte), udf.View("endless", d.endless, udf.Keyspaces("default")))
		require.NoError(t, err)
		d.node = startNode(t, o)
		eventually(t, "it is ready", func() bool { return d.unready() == "" })

		root := client.TLSFiles(ca.issue(t, files, "root", clientOnly, nameless))
		d.root, err = client.Open(simnet.Context(t), client.Options{Addrs: []string{d.Addr()}, TLSFiles: root})
		require.NoError(t, err)
		defer d.root.Close()
		_, err = d.root.Auth().CreateUser(ctx, "ann",
			annsGrant(client.PermissionRead, ""), annsGrant(client.PermissionWrite, ""),
			annsGrant(client.PermissionExecute, "count"), annsGrant(client.PermissionExecute, "endless"))
		require.NoError(t, err)

		token, err := d.root.Auth().CreateToken(ctx, "ann", 0)
		require.NoError(t, err)
		d.ann = doorClientOf(t, d.node, token.Secret)
		d.ks = d.ann.Keyspace("default")
		test(t, d)
	})
}

// doorClientOf returns the client that a node's doors use for a token.
func doorClientOf(t testing.TB, n *node, token string) *client.DB {
	caller, err := n.doorClient.Authenticate(doors.Credentials{Token: token})
	require.NoError(t, err)
	db, release, err := n.doorClient.Acquire(t.Context(), caller)
	require.NoError(t, err)
	t.Cleanup(release)
	return db
}

// appendByte appends a byte to its record, and returns the new length.
func appendByte(_ context.Context, tx udf.Tx, _ int) (int, error) {
	value, _, err := tx.Get(tx.Call().Key)
	if err != nil {
		return 0, err
	}
	return len(value) + 1, tx.Put(tx.Call().Key, append([]byte{0}, value...))
}

// endless is a view that runs until it is interrupted.
func (d *localDoor) endless(ctx context.Context, _ txn.Reader, _ int) (int, error) {
	d.views.Add(1)
	defer d.views.Add(-1)
	<-ctx.Done()
	return 0, ctx.Err()
}

// countWaits returns a context, and the number of times that its operations have blocked.
func countWaits(t testing.TB) (context.Context, *atomic.Int64) {
	waits := new(atomic.Int64)
	return calltrace.With(t.Context(), &calltrace.Trace{OnWait: func() { waits.Add(1) }}), waits
}

func TestADoorReachesItsStoreWithoutGRPC(t *testing.T) {
	t.Parallel()
	withLocalDoor(t, func(t *testing.T, d *localDoor) {
		ctx := t.Context()
		key, value := []byte("k"), make([]byte, 100<<10)
		traffic := func() uint64 {
			s := d.ann.Stats()
			return s.BytesSent + s.BytesReceived
		}
		before := traffic()

		w, err := d.ks.Watch(ctx, d.ks.All())
		require.NoError(t, err)
		defer w.Close()
		_, err = d.ks.Put(ctx, key, value)
		require.NoError(t, err)
		for change, err := range w.Changes() {
			require.NoError(t, err)
			require.Equal(t, value, change.Value)
			break
		}
		require.Equal(t, map[string]string{"k": string(value)}, valuesOf(t, d.ks))
		item, err := d.ks.Get(ctx, key)
		require.NoError(t, err)
		require.Equal(t, value, item.Value)
		require.Less(t, traffic()-before, uint64(len(value)), "only routes and holds use the connection")

		// The last read has started a lease, so the next one does not leave its goroutine.
		synctest.Wait()
		ctx, waits := countWaits(t)
		_, err = d.ks.Get(ctx, key)
		require.NoError(t, err)
		require.Zero(t, waits.Load())
	})
}
