//go:build integration

package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/hlc"
)

// TestOddTimesOfExpiry: times that people use for "never" must not be taken for past ones, which delete the key.
func TestOddTimesOfExpiry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ks, key := startNode(t).Keyspace("default"), []byte("k")
		never, last := client.Timestamp(0).Time(), hlc.Max.Time()
		for _, c := range []struct{ given, want time.Time }{ // a zero want: the key is deleted
			{time.Time{}, never}, {never, never}, {time.Unix(1<<62, 0), last}, {time.Unix(1<<63-62135596801, 999999999), last},
			{time.Unix(1<<63-1, 0), last},
			{time.Unix(4e9, 1999999), time.Unix(4e9, 1e6)}, {time.Unix(-1<<62, 0), time.Time{}}, {time.Unix(0, 1), time.Time{}},
		} {
			_, err := ks.Put(t.Context(), key, []byte("before"))
			require.NoError(t, err)
			_, err = ks.Put(t.Context(), key, []byte("after"), client.ExpiresAt(c.given))
			require.NoError(t, err)
			item, err := ks.Get(t.Context(), key)
			if c.want.IsZero() {
				require.ErrorIs(t, err, client.ErrNotFound, c.given)
				continue
			}
			require.NoError(t, err, c.given)
			require.Equal(t, c.want.UnixMilli(), item.Expires.Time().UnixMilli(), c.given)
		}
	})
}
