package features

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
)

func TestTransactionsAcrossRangesLoseNoUpdate(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.put("")
		appendToBoth := func(tx *client.Tx) error {
			for _, key := range []client.Key{w.ks.Key([]byte("a")), w.ks.Key([]byte("z"))} {
				item, err := tx.Get(key)
				if err != nil {
					return err
				}
				tx.Put(key, fmt.Appendf(nil, "%s+", item.Value))
			}
			return nil
		}
		require.NoError(t, parallel.All(4, func(int) error {
			_, err := w.DB.Transact(w.ctx, appendToBoth)
			return err
		}))
		w.crashLeaseholder()
		at, err := w.DB.Transact(w.ctx, appendToBoth)
		require.NoError(t, err)
		require.Equal(t, []string{"a=++++", "z=++++"}, w.records(w.ks, client.AtTimestamp(at-1)))
		require.Equal(t, []string{"a=+++++", "z=+++++"}, w.records(w.ks, client.AtTimestamp(at)))
	})
}
