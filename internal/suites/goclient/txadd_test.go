//go:build integration

package goclient

import (
	"math"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

func TestTxAddWithOtherOperations(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", "m")
		k := keyIn(ks, "x")
		for want, f := range map[string]func(*client.Tx){
			"11": func(tx *client.Tx) { tx.Add(k, 3); tx.Add(k, 0); tx.Add(k, -2) },
			"12": func(tx *client.Tx) { tx.Add(k, 2); require.Equal(t, "12", string(must(tx.Get(k)).Value)) },
			"13": func(tx *client.Tx) {
				tx.Add(k, 3)
				require.Equal(t, "13", string(must(scanned(tx, ks.All()))[0].Value))
			},
			"14": func(tx *client.Tx) { must(tx.Get(k)); tx.Add(k, 4) },
			"15": func(tx *client.Tx) { must(scanned(tx, ks.All())); tx.Add(k, 5) },
			"3":  func(tx *client.Tx) { tx.Put(k, []byte("1")); tx.Add(k, 2) },
			"-2": func(tx *client.Tx) { tx.Delete(k); tx.Add(k, -2) },
			"v":  func(tx *client.Tx) { tx.Add(k, 1); tx.Put(k, []byte("v")) },
			"":   func(tx *client.Tx) { tx.Add(k, 1); tx.Delete(k) },

			"-9223372036854775799": func(tx *client.Tx) { tx.Add(k, math.MinInt64); tx.Add(k, -1) },
		} {
			must(putAll(n.DB, ks, "10", "x"))
			must(n.Transact(ctx, func(tx *client.Tx) error { f(tx); return nil }))
			require.Equal(t, want, recordsOf(t, ks)["x"])
		}
	})
}

func TestTxAddDoesNotConflict(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks, runs := n.create("a", "m"), 0
		must(n.Transact(ctx, func(tx *client.Tx) error {
			runs++
			require.Equal(t, 1, runs)
			for _, name := range []string{"a", "x", "z"} {
				tx.Add(keyIn(ks, name), 2)
			}
			return second(putAll(n.DB, ks, "40", "a", "x"))
		}))
		require.Equal(t, map[string]string{"a": "42", "x": "42", "z": "2"}, recordsOf(t, ks))
	})
}

func TestInvalidTxAddFailsTheTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := startTxNode(t)
		ks := n.create("a", "m")
		for value, want := range map[string]string{"ten": "its value is not", "": "its value is not", "9223372036854775807": "the sum of"} {
			must(putAll(n.DB, ks, value, "x"))
			_, err := n.Transact(ctx, func(tx *client.Tx) error {
				tx.Add(keyIn(ks, "a"), 1)
				tx.Add(keyIn(ks, "x"), 1)
				return nil
			})
			require.Contains(t, errorAs[*client.InvalidArgumentError](t, err).Reason, `key "x": `+want)
			require.Equal(t, map[string]string{"x": value}, recordsOf(t, ks))
		}
	})
}
