//go:build integration

package goclient

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/testutil/testflag"
)

// requireLimit requires the error of a limit that was exceeded by one.
func requireLimit(t *testing.T, err error, limit int64) {
	t.Helper()
	e := errorAs[*client.LimitError](t, err)
	require.Equal(t, [2]int64{limit, limit + 1}, [2]int64{e.Limit, e.Got}, e.What)
}

// numbered returns the keys from 0 to n-1, with a given length.
func numbered(n, length int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("%05d", i)+strings.Repeat("\xff", length-5))
	}
	return names
}

// splitForMany returns where to split the keyspace of transactions with tens of thousands of keys. Locking so many is
// expensive, so only the last few are outside the anchor's range, except in a soak run.
// TestLargestTransactionsOverTwoRanges in raftstore locks all of them, with a fake clock.
func splitForMany(keys int) []string {
	return testflag.Size([]string{fmt.Sprintf("%05d", keys-200), fmt.Sprintf("%05d", keys-100)}, []string{"00001", "10000"})
}

// keyHeader is what a key of a keyspace that is partitioned by range counts besides its bytes.
const keyHeader = 4

func TestTransactLimitOfWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks, many := n.create("a", "00001", "00002"), n.create("many", splitForMany(28_000)...)
		write := func(ks *client.Keyspace, names []string, size int) error {
			return second(n.Transact(ctx, func(tx *client.Tx) error {
				tx.Put(keyIn(ks, names[0]), make([]byte, keys.MaxValueLen)) // only the last write to a key counts
				left := size - keys.WriteOverhead - len(names)*(keyHeader+len(names[0])+keys.WriteOverhead)
				for i, name := range names {
					value := make([]byte, left/(len(names)-i))
					left -= len(value)
					tx.Put(keyIn(ks, name), value)
				}
				return nil
			}))
		}
		fill := func(ks *client.Keyspace, names []string) {
			requireLimit(t, write(ks, names, client.MaxBatchBytes+1), client.MaxBatchBytes)
			require.NoError(t, write(ks, names, client.MaxBatchBytes), "%d keys", len(names))
			require.NoError(t, second(ks.Get(ctx, []byte(names[len(names)-1]))))
		}
		fill(ks, numbered(4, 5))
		fill(ks, numbered(500, keys.MaxKeyLen))
		fill(many, numbered(28_000, 5))
		requireLimit(t, second(putAll(n.DB, ks, strings.Repeat("v", keys.MaxValueLen+1), "k")), keys.MaxValueLen)
		requireLimit(t, second(putAll(n.DB, ks, "", strings.Repeat("k", keys.MaxKeyLen+1))), keys.MaxKeyLen)
	})
}

func TestTransactLimitOfReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", splitForMany(client.MaxTxReads)...)
		names := numbered(client.MaxTxReads+1, 5)
		must(putAll(n.DB, ks, "", names...))
		get := func(names []string) func(*client.Tx) {
			return func(tx *client.Tx) {
				wanted := []client.Key{keyIn(ks, names[0])} // a key counts once
				for _, name := range names {
					wanted = append(wanted, keyIn(ks, name))
				}
				_, _ = tx.GetMany(wanted...)
			}
		}
		scan := func(limit int) func(*client.Tx) {
			return func(tx *client.Tx) { _, _ = scanned(tx, ks.All(), client.Limit(limit)) }
		}
		// commit ignores the errors of reads: a limit ends the transaction all the same.
		commit := func(read func(*client.Tx)) error {
			return second(n.Transact(ctx, func(tx *client.Tx) error {
				read(tx)
				tx.Delete(keyIn(ks, "!"), client.IfAbsent()) // the first range is the anchor
				return nil
			}))
		}
		require.NoError(t, commit(get(names[1:])))
		requireLimit(t, commit(get(names)), client.MaxTxReads)
		require.NoError(t, commit(scan(client.MaxTxReads-1))) // the scan itself counts, too
		requireLimit(t, commit(scan(client.MaxTxReads)), client.MaxTxReads)

		ks = n.create("long", "00000", "00100")
		long := numbered(client.MaxTxReadBytes/keys.MaxKeyLen, keys.MaxKeyLen-keyHeader)
		require.NoError(t, commit(get(long)))
		long[0] += "x"
		requireLimit(t, commit(get(long)), client.MaxTxReadBytes)
	})
}

// The longest keys are read, written and bounds of scans, with as many bytes of each as the limits allow together.
func TestTransactLongestKeys(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", "00001")
		names := numbered(500, keys.MaxKeyLen)
		must(putAll(n.DB, ks, "1", names...))
		must(n.Transact(ctx, func(tx *client.Tx) error {
			last := []byte(names[len(names)-1])
			require.Len(t, must(scanned(tx, ks.Span(last, nil))), 1)
			require.Len(t, must(scanned(tx, ks.Prefix(last), client.Limit(1))), 1)
			require.Empty(t, must(scanned(tx, ks.All().After(last))))
			for _, item := range must(scanned(tx, ks.All())) {
				tx.Put(ks.Key(item.Key), []byte("2"), client.IfValue(item.Value))
			}
			return nil
		}))
		require.Equal(t, "2", recordsOf(t, ks)[names[499]])
	})
}

// The values of conditions count only for the size of the request.
func TestTransactLargeConditions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks, value := n.create("a", "00001"), strings.Repeat("v", keys.MaxValueLen)
		names := numbered(33, 5)
		deleteAll := func(names []string) error {
			return second(n.Transact(ctx, func(tx *client.Tx) error {
				for _, name := range names {
					tx.Delete(keyIn(ks, name), client.IfValue([]byte(value)))
				}
				return nil
			}))
		}
		errorAs[*client.LimitError](t, deleteAll(names))
		for _, name := range names[:8] {
			must(putAll(n.DB, ks, value, name))
		}
		require.NoError(t, deleteAll(names[:8]))
		require.Empty(t, recordsOf(t, ks))
	})
}

func TestTransactLimitOfRanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		names := numbered(client.MaxTxRanges+1, 5)
		ks := n.create("a", names[1:]...)
		requireLimit(t, second(putAll(n.DB, ks, "", names...)), client.MaxTxRanges)
		require.Empty(t, recordsOf(t, ks))
		must(putAll(n.DB, ks, "", names[1:]...))
		require.Len(t, recordsOf(t, ks), client.MaxTxRanges)

		scanAndPut := func(span client.Span) error {
			return second(n.Transact(ctx, func(tx *client.Tx) error {
				tx.Put(keyIn(ks, names[7]), nil)
				return second(scanned(tx, span))
			}))
		}
		require.NoError(t, scanAndPut(ks.Span([]byte(names[1]), nil)))
		require.NoError(t, scanAndPut(ks.Span(nil, []byte(names[client.MaxTxRanges]))))
		requireLimit(t, scanAndPut(ks.All()), client.MaxTxRanges)
		must(n.Transact(ctx, func(tx *client.Tx) error { // one that only reads has no such limit
			must(tx.Get(keyIn(ks, names[1])))
			return second(scanned(tx, ks.All()))
		}))
	})
}
