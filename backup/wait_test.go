//go:build integration

package backup

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

// TestBackupWaitsForTheCluster: an outage interrupts the scan of a part, which goes on without losing or repeating a record.
// A longer outage ends the backup, which can be resumed.
func TestBackupWaitsForTheCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := locustest.New(t)
		r := openDir(t)
		ctx := t.Context()
		db, err := client.Open(ctx, client.Options{Addrs: c.Addrs(), Dial: c.Dial})
		require.NoError(t, err)
		defer db.Close()
		require.NoError(t, db.CreateKeyspace(ctx, "hashed", client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 1}))
		ks := db.Keyspace("hashed")
		for i := range 32 {
			_, err := ks.Put(ctx, fmt.Append(nil, i), []byte(strings.Repeat(".", pageBytes/4)))
			require.NoError(t, err)
		}
		short := usual
		short.wait = time.Minute
		var notes []string
		interrupted := func(outage time.Duration) (Info, error) {
			time.AfterFunc(time.Second, c.ClientLink(c.Nodes[0]).Cut)
			defer time.AfterFunc(outage, c.Heal).Stop()
			defer c.Heal()
			o := CreateOptions{Keyspaces: []string{"hashed"}, BytesPerSecond: pageBytes / 2, Note: func(text string) { notes = append(notes, text) }}
			return create(ctx, db, r, o, short)
		}

		info, err := interrupted(45 * time.Second)
		require.NoError(t, err)
		require.Len(t, notes, 1)
		require.Contains(t, notes[0], "is waiting for the cluster")
		require.EqualValues(t, 32, info.Records)
		require.True(t, scanned(t, ks, info.Timestamp) == saved(t, r, info.ID, "hashed"))

		_, err = interrupted(time.Hour)
		var failed *IncompleteError
		require.ErrorAs(t, err, &failed)
		require.ErrorAs(t, err, new(*client.DeadlineError))
		require.True(t, failed.Resumable)
	})
}
