//go:build integration

package backup

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// TestPartsOfSeveralFiles: a file is written while the records of the next one are read. Neither its records nor its error
// are lost.
func TestPartsOfSeveralFiles(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		ks := db.Keyspace("default")
		w := ks.BulkWriter(t.Context(), client.BulkOptions{})
		value := bytes.Repeat([]byte("0123456789abcdef"), 30_000)
		for i := range 2*fullFile/len(value) + 2 { // three files
			require.NoError(t, w.Put(fmt.Appendf(nil, "k%05d", i), append(value, byte(i))))
		}
		require.NoError(t, w.Close())
		for writes := 0; ; writes++ {
			left := writes
			info, err := Create(t.Context(), db, r.with(func(string) error {
				left--
				if left < 0 {
					return errKilled
				}
				return nil
			}), CreateOptions{})
			if err != nil {
				require.ErrorIs(t, err, errKilled)
				continue
			}
			require.Equal(t, 6, writes) // a plan, three files, a part, a manifest
			require.True(t, scanned(t, ks, info.Timestamp) == saved(t, r, info.ID, "default"))
			break
		}
	})
}

// TestBytesPerSecond: a backup is no faster than it may be.
func TestBytesPerSecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, r := startCluster(t, 1), openDir(t)
		w := db.Keyspace("default").BulkWriter(t.Context(), client.BulkOptions{})
		for i := range 40 {
			require.NoError(t, w.Put(fmt.Appendf(nil, "k%05d", i), make([]byte, 100_000)))
		}
		require.NoError(t, w.Close())
		began := time.Now()
		_, err := Create(t.Context(), db, r, CreateOptions{BytesPerSecond: 4_000_000})
		require.NoError(t, err)
		require.Greater(t, time.Since(began), 700*time.Millisecond, "4 MB; the first 800 kB are free")
		_, err = Create(t.Context(), db, r, CreateOptions{BytesPerSecond: -1})
		require.ErrorContains(t, err, "is negative")
	})
}
