//go:build integration

package goclient

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/txn"
)

func TestViewRunsOnceOnASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks, runs := n.create("a", "m"), 0
		must(putAll(n.DB, ks, "old", "a", "x"))
		at := must(n.View(ctx, func(tx *client.ReadTx) error {
			runs++
			must(putAll(n.DB, ks, "new", "a", "b", "x"))
			require.Equal(t, "old", string(must(tx.Get(keyIn(ks, "x"))).Value))
			require.ErrorIs(t, second(tx.Get(keyIn(ks, "b"))), client.ErrNotFound)
			require.Equal(t, "a=old x=old ", listed(t, tx.Portable(), txn.Span{}))
			return nil
		}))
		require.Equal(t, 1, runs)
		require.Equal(t, map[string]string{"a": "old", "x": "old"}, recordsOf(t, ks, client.AtTimestamp(at)))

		errorAs[*client.InvalidArgumentError](t, second(n.View(ctx, nil)))
		errorAs[*client.KeyspaceNotFoundError](t, second(n.View(ctx, func(tx *client.ReadTx) error {
			_, _ = tx.Get(keyIn(n.Keyspace("missing"), "k"))
			return nil
		})))
	})
}

func listed(t *testing.T, r txn.Reader, span txn.Span) (text string) {
	for record, err := range r.Scan("a", span) {
		require.NoError(t, err)
		text += string(record.Key) + "=" + string(record.Value) + " "
	}
	return text
}

func TestPortableTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		must(putAll(n.DB, n.create("a", "m"), "1", "gone", "k1", "x"))
		must(putAll(n.DB, n.create("b"), "", "empty"))
		check := func(r txn.Reader) error {
			require.Equal(t, "k1=3 k2=v ", listed(t, r, txn.Prefix([]byte("k"))))
			require.Equal(t, "x=1 k2=v ", listed(t, r, txn.Span{Limit: 2, Reverse: true}))
			require.Equal(t, [][]byte{[]byte("1"), {}, nil}, must(r.GetMany(txn.Key{Keyspace: "a", Key: []byte("x")},
				txn.Key{Keyspace: "b", Key: []byte("empty")}, txn.Key{Keyspace: "a", Key: []byte("gone")})))
			_, found, err := r.Get("b", []byte("empty"))
			require.True(t, found)
			return err
		}
		must(n.Transact(ctx, func(c *client.Tx) error {
			tx, key := c.Portable(), []byte("k1")
			require.NoError(t, tx.Add("a", key, 2))
			key[1] = '2' // the transaction has a copy
			_, found, err := tx.GetForUpdate("a", key)
			require.NoError(t, err)
			require.False(t, found)
			require.NoError(t, tx.Put("a", key, []byte("v")))
			require.NoError(t, tx.Delete("a", []byte("gone")))
			return check(tx)
		}))
		must(n.View(ctx, func(tx *client.ReadTx) error { return check(tx.Portable()) }))

		errorAs[*client.InvalidArgumentError](t, second(n.Transact(ctx, func(tx *client.Tx) error {
			require.Error(t, tx.Portable().Put("a", nil, nil))
			return nil
		})))
	})
}

// A view must not combine the records of a keyspace with those of the one that replaces it.
func TestViewOfAReplacedKeyspace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		for name, read := range map[string]func(*client.ReadTx, *client.Keyspace){
			"get": func(tx *client.ReadTx, ks *client.Keyspace) { _, _ = tx.Get(keyIn(ks, "k")) },
			"scan": func(tx *client.ReadTx, ks *client.Keyspace) {
				for range tx.Scan(ks.All()) {
				}
			},
		} {
			ks := n.create(name)
			must(putAll(n.DB, ks, "old", "k"))
			must(putAll(n.DB, n.create("restored-"+name), "new", "k"))
			_, err := n.View(ctx, func(tx *client.ReadTx) error {
				read(tx, ks)
				require.NoError(t, n.RenameKeyspace(ctx, "restored-"+name, name, client.RenameOptions{Replace: must(ks.Info(ctx)).ID}))
				read(tx, ks)
				return nil
			})
			require.Contains(t, errorAs[*client.TimestampUnavailableError](t, err).Reason, `"`+name+`" has been replaced`)
			must(n.View(ctx, func(tx *client.ReadTx) error { return second(tx.Get(keyIn(ks, "k"))) }))
		}
	})
}

// Procedures may compute names of any length from their arguments, and a node's DB lives as long as the node.
func TestInvalidKeyspaceNamesAreNotRetained(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, long := startTxNode(t), strings.Repeat("a", 1000)
		require.True(t, n.Keyspace(long) != n.Keyspace(strings.Clone(long)), "the handle is cached")
	})
}
