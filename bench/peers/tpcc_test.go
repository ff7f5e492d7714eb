package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/locuskv/locus/bench/tpcc"
	"github.com/locuskv/locus/txn"
)

func testTarget(t *testing.T) *target {
	target, err := openTarget([]string{server(t)}, 1, 2*time.Minute)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, target.close()) })
	return target
}

func TestTPCC(t *testing.T) {
	o := tpcc.Defaults()
	o.Scale = 0.01
	o.Warmup = 0
	o.Duration = 300 * time.Millisecond
	o.Deadline = 2 * time.Minute
	require.NoError(t, o.Rows.Set("plain/8,split/8"))
	report, err := tpcc.Run(t.Context(), &tpccStore{target: testTarget(t)}, o)
	require.NoError(t, err)
	require.Empty(t, report.Violations)
	for _, r := range report.Results {
		require.Empty(t, r.Errors)
		require.Positive(t, r.All.Max)
	}
}

// TestTransactionConflicts checks that a transaction conflicts with exactly those writes that change what it has read.
func TestTransactionConflicts(t *testing.T) {
	c, ctx := testTarget(t).client(), t.Context()
	put := func(key string) clientv3.Op { return clientv3.OpPut("k/"+key, "v") }
	for name, test := range map[string]struct {
		write clientv3.Op
		valid bool
	}{
		"update of a get":          {write: put("x")},
		"insert at a get":          {write: put("y")},
		"update in a scan":         {write: put("b")},
		"insert in a scan":         {write: put("a")},
		"delete in a scan":         {write: clientv3.OpDelete("k/b")},
		"insert in a reverse scan": {write: put("n")},
		"beyond both limits":       {write: put("c"), valid: true},
	} {
		for _, op := range []clientv3.Op{clientv3.OpDelete("k/", clientv3.WithPrefix()), put("b"), put("m"), put("x")} {
			_, err := c.Do(ctx, op)
			require.NoError(t, err)
		}
		tx := newTransaction(ctx, c)
		_, err := tx.GetMany(txn.Key{Keyspace: "k", Key: []byte("x")}, txn.Key{Keyspace: "k", Key: []byte("y")})
		require.NoError(t, err)
		for want, span := range map[string]txn.Span{"k/b": {Limit: 1}, "k/m": {End: []byte("p"), Limit: 1, Reverse: true}} {
			records, err := tx.scan("k", span)
			require.NoError(t, err)
			require.Equal(t, want, string(records[0].Key))
		}
		_, err = c.Do(ctx, test.write)
		require.NoError(t, err)
		valid, err := tx.commit()
		require.NoError(t, err)
		require.Equal(t, test.valid, valid, name)
	}
}
