//go:build integration

// Package goclient tests package client against nodes: transactions, views, fresh timestamps, the spans of ranges, and
// what a client does when its cluster is replaced.
package goclient

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/internal/testutil/testflag"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/udf"
)

func TestMain(m *testing.M) {
	testflag.Parallel(8)
	m.Run()
}

var ctx = context.Background()

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// txNode is a node of one test's own, with a client.
type txNode struct {
	*client.DB
	t    *testing.T
	addr string
}

func startTxNode(t *testing.T, functions ...udf.Function) *txNode {
	c := locustest.New(t, locustest.Functions(functions...))
	return &txNode{DB: c.DB, t: t, addr: c.Addrs()[0]}
}

// open returns another client of the node.
func (n *txNode) open(timeout time.Duration) *client.DB {
	db, err := client.Open(simnet.Context(n.t), client.Options{Addrs: []string{n.addr}, Timeout: timeout})
	require.NoError(n.t, err)
	n.t.Cleanup(func() { require.NoError(n.t, db.Close()) })
	return db
}

// create creates a keyspace whose ranges begin at the given keys.
func (n *txNode) create(name string, splits ...string) *client.Keyspace {
	require.NoError(n.t, n.CreateKeyspace(ctx, name, client.KeyspaceOptions{SplitAt: keysOf(splits...)}))
	return n.Keyspace(name)
}

func keysOf(names ...string) (keys [][]byte) {
	for _, name := range names {
		keys = append(keys, []byte(name))
	}
	return keys
}

func keyIn(ks *client.Keyspace, name string) client.Key { return ks.Key([]byte(name)) }

// putAll writes one value to some keys in a transaction.
func putAll(db *client.DB, ks *client.Keyspace, value string, names ...string) (client.Timestamp, error) {
	return db.Transact(ctx, func(tx *client.Tx) error {
		for _, name := range names {
			tx.Put(keyIn(ks, name), []byte(value))
		}
		return nil
	})
}

// recordsOf returns all records of a keyspace.
func recordsOf(t *testing.T, ks *client.Keyspace, opts ...client.ReadOption) map[string]string {
	t.Helper()
	records := map[string]string{}
	for item, err := range ks.Scan(ctx, ks.All(), opts...) {
		require.NoError(t, err)
		records[string(item.Key)] = string(item.Value)
	}
	return records
}

// errorAs requires an error of a type, and returns it.
func errorAs[E error](t *testing.T, err error) (typed E) {
	t.Helper()
	require.ErrorAs(t, err, &typed)
	return typed
}

func second[T any](_ T, err error) error { return err }
