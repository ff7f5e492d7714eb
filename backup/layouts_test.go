//go:build integration

package backup

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestEachLayout: keyspaces of both partitions and each kind of group come back as they were, with keys of odd bytes and of the
// greatest length, and with ranges split between them.
func TestEachLayout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		rng, alphabet := rand.New(rand.NewPCG(1, 2)), []byte{0, 1, '/', 'a', 254, 255}
		longest := [][]byte{bytes.Repeat([]byte{255}, 4096), bytes.Repeat([]byte{'/'}, 4096), append(bytes.Repeat([]byte{255}, 4095), 0)}
		as := map[string]string{}
		for _, partition := range []client.Partition{client.PartitionRange, client.PartitionHash} {
			for i, group := range []client.GroupRule{{Delimiter: '/', Depth: 2}, {Length: 3}, {Delimiter: 255, Depth: 1}} {
				name := fmt.Sprintf("%d-%d", partition, i)
				as[name] = "again-" + name
				require.NoError(t, db.CreateKeyspace(t.Context(), name, client.KeyspaceOptions{Partition: partition, Group: group}))
				ks := db.Keyspace(name)
				w := ks.BulkWriter(t.Context(), client.BulkOptions{})
				for _, key := range longest {
					require.NoError(t, w.Put(key, key[:9]))
				}
				for n := range 200 {
					key := make([]byte, 1+rng.IntN(8))
					for j := range key {
						key[j] = alphabet[rng.IntN(len(alphabet))]
					}
					require.NoError(t, w.Put(key, key[:len(key)/2]))
					if n%50 == 0 {
						_, _ = ks.Split(t.Context(), key) // some keys can't begin a range
					}
				}
				require.NoError(t, w.Close())
			}
		}
		info, err := Create(t.Context(), db, r, CreateOptions{})
		require.NoError(t, err)
		_, err = r.Verify(t.Context(), info.ID, VerifyOptions{})
		require.NoError(t, err)
		_, err = Restore(t.Context(), db, r, info.ID, RestoreOptions{As: as})
		require.NoError(t, err)
		for old, again := range as {
			require.Equal(t, records(t, db.Keyspace(old)), records(t, db.Keyspace(again)), old)
		}
	})
}
