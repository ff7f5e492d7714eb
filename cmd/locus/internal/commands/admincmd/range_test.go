package admincmd

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/cmd/locus/internal/cli"
)

func TestCheckText(t *testing.T) {
	check := client.RangeCheck{
		Result: client.CheckDamaged, Store: 1, File: "damage/1-r7.json", Differing: 1000, More: true,
		Replicas: []client.CheckedReplica{{Store: 1, Digest: 10, Records: 5000}, {Store: 2, Digest: 11, Records: 3000, Damaged: true}, {Store: 3, Failure: "no answer"}},
	}
	require.Equal(t, `damaged on s2
  s1 has 5,000 records, digest 000000000000000a
  s2 has 3,000 records, digest 000000000000000b
  s3: no answer
  records that differ: at least 1,000, listed in damage/1-r7.json on the node of s1`, checkText(check))
}

func TestRangeHot(t *testing.T) {
	ranges := []client.RangeInfo{
		{ID: 3, Keyspace: "idle", Leaseholder: 1},
		{ID: 4, Keyspace: "old", Leaseholder: 3, Requests: 9000},
		{ID: 5, Keyspace: "orders", End: []byte("eu/"), Leaseholder: 1, Requests: 2100, Work: 48 * time.Millisecond},
		{ID: 17, Keyspace: "orders", Start: []byte("eu/"), Leaseholder: 2, Requests: 310, Work: 620 * time.Millisecond, HotGroup: []byte("eu/acme/")},
	}
	var out strings.Builder
	s := &cli.Env{Streams: cli.Streams{Out: &out}}
	require.NoError(t, writeHot(s, hottest(ranges, 0)))
	require.Equal(t, `range  keyspace  from  to   store    cpu  requests/s  hot group
   17  orders    eu/   -        2  62.0%         310  eu/acme/
    5  orders    -     eu/      1   4.8%       2,100  -
    4  old       -     -        3   0.0%       9,000  -
A hot group has more than half of its range's work. Groups are never split: spread that work over more of them.
`, out.String())

	top := toRangesJSON(s, hottest(ranges, 1))
	require.Len(t, top, 1)
	require.Equal(t, []any{0.62, "eu/acme/"}, []any{top[0].Work, *top[0].HotGroup})

	out.Reset()
	require.NoError(t, writeHot(s, hottest(ranges[:1], 10)))
	require.Equal(t, "no range has had work lately\n", out.String())
}

// TestLocksInExplanations checks the words. TestStuckTransactionIsShown of package server has real locks.
func TestLocksInExplanations(t *testing.T) {
	anchor := client.TransactionKey{Keyspace: "stock", Key: []byte("tea")}
	part := client.TransactionPart{Transaction: "ab", Age: 42 * time.Second, Anchor: anchor, AnchorRange: 7, Range: 9}
	lock := part
	lock.KeyCount, lock.Keys = 6, []client.TransactionKey{
		{Keyspace: "orders", Key: []byte("a\n")}, {Keyspace: "orders", Key: []byte("m"), Shared: true, Span: true},
	}
	s, e := &cli.Env{}, client.RangeExplanation{Locks: &client.RangeLocks{
		Store: 2, Locks: []client.TransactionPart{lock}, LockCount: 31, Undelivered: []client.TransactionPart{part}, UndeliveredCount: 1,
	}}
	require.Equal(t, `locks    a\x0a of orders, from m to the end of orders (shared) and 4 more: held for 42.0 s; anchor tea of stock in range 7
         and 30 younger ones
writes   the end of a shared lock: committed 42.0 s ago, not delivered to range 9; anchor tea of stock
         according to s2, which does not lead the range and may lag
`, locksText(s, e))
	text, err := json.Marshal(toLocksJSON(s, e.Locks))
	require.NoError(t, err)
	require.Contains(t, string(text), `{"keyspace":"orders","key":"m","end":"","shared":true}],"key_count":6}],"lock_count":31`)
	require.Contains(t, locksText(s, client.RangeExplanation{}), "not known")
}
