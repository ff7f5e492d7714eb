//go:build integration

package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// TestHotKeys checks that every node reports a key that is busy and contended on one of them.
func TestHotKeys(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		c := locustest.New(t, locustest.Nodes(3))
		ctx := t.Context()
		key := []byte("stock/7")
		ks := c.Keyspace(t)
		for range 2000 {
			_, err := ks.Get(ctx, key)
			require.ErrorIs(t, err, client.ErrNotFound)
		}
		runs := 0
		_, err := c.DB.Transact(ctx, func(tx *client.Tx) error {
			_, err := tx.GetMany(ks.Key(key))
			runs++
			if runs <= 2 && err == nil {
				_, err = ks.Put(ctx, key, []byte("1"))
			}
			tx.Put(ks.Key(key), []byte("2"))
			return err
		})
		require.NoError(t, err)
		for _, addr := range c.Addrs() {
			r := locus(t, nil, "range", "hot", "--by-key", "--addr", addr)
			require.Regexp(t, `^busiest key .*\nstock/7 .*\n\ncontended key .*\nstock/7 .*\n$`, r.out, r.err)
		}
		hot := []string{"range", "hot", "--by-key", "--addr", c.Addrs()[0], "-o", "json", "-k"}
		require.Contains(t, locus(t, nil, append(hot, ks.Name())...).out, `"key": "stock/7"`)
		require.JSONEq(t, `{"busiest":[],"contended":[]}`, locus(t, nil, append(hot, "default")...).out)
		locus(t, nil, append(hot, "missing")...).fails(t, "missing")
	})
}
