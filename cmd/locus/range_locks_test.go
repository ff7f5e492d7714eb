package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestLocksInExplanations checks the words. TestStuckTransactionIsShown of package server has real locks.
func TestLocksInExplanations(t *testing.T) {
	anchor := client.TransactionKey{Keyspace: "stock", Key: []byte("tea")}
	part := client.TransactionPart{Transaction: "ab", Age: 42 * time.Second, Anchor: anchor, AnchorRange: 7, Range: 9}
	lock := part
	lock.KeyCount, lock.Keys = 6, []client.TransactionKey{
		{Keyspace: "orders", Key: []byte("a\n")}, {Keyspace: "orders", Key: []byte("m"), Shared: true, Span: true},
	}
	s, e := &app{}, client.RangeExplanation{Locks: &client.RangeLocks{
		Store: 2, Locks: []client.TransactionPart{lock}, LockCount: 31, Undelivered: []client.TransactionPart{part}, UndeliveredCount: 1,
	}}
	require.Equal(t, `locks    a\x0a of orders, from m to the end of orders (shared) and 4 more: held for 42.0 s; anchor tea of stock in range 7
         and 30 younger ones
writes   the end of a shared lock: committed 42.0 s ago, not delivered to range 9; anchor tea of stock
         according to s2, which does not lead the range and may lag
`, s.locksText(e))
	text, err := json.Marshal(s.toLocksJSON(e.Locks))
	require.NoError(t, err)
	require.Contains(t, string(text), `{"keyspace":"orders","key":"m","end":"","shared":true}],"key_count":6}],"lock_count":31`)
	require.Contains(t, s.locksText(client.RangeExplanation{}), "not known")
}

func TestNoLocks(t *testing.T) {
	t.Parallel()
	env := node(t)
	do := func(line string) answer { return cli(t, env, strings.Fields(line)...) }
	require.Zero(t, do("status --wait").code)
	require.NotContains(t, do("range explain 1").out, "locks")
	require.Contains(t, do("range explain 1 -o json").out, `"lock_count": 0`)
	require.Contains(t, do("status -o json").out, `"old_transactions": 0`)
}
