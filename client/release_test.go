package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api/locuspb"
)

// releasedSessions returns the sessions that clients have released.
func (f *fake) releasedSessions() []*locuspb.ReleasedSession {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sessionReleases
}

// TestOnlyCloseReleasesSessions: a DB releases its sessions when it closes, and not when a BulkWriter closes. The DB
// is still in use then, and a late release would delete the result of a newer command, of which a copy may still
// arrive.
func TestOnlyCloseReleasesSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 3)
		db := f.open()
		w := db.Keyspace("default").BulkWriter(ctx, BulkOptions{MaxInFlight: 1}) // one command for each record
		for i := range 300 {
			require.NoError(t, w.Put([]byte{byte(i >> 8), byte(i)}, []byte("v")))
		}
		require.NoError(t, w.Close())
		_, err := db.Keyspace("default").Put(ctx, []byte("a"), []byte("1"))
		require.NoError(t, err)
		require.Empty(t, f.releasedSessions())
		require.NoError(t, db.Close())
		require.Len(t, f.releasedSessions(), 1)
		require.Equal(t, db.Stats().Retries == 0, f.releasedSessions()[0].Ended)
		require.Equal(t, uint64(302), f.releasedSessions()[0].Floor)

		reader := f.open()
		_, err = reader.Keyspace("default").Get(ctx, []byte("a"))
		require.NoError(t, err)
		require.NoError(t, reader.Close())
		require.Len(t, f.releasedSessions(), 1, "whoever only read has nothing to release")
	})
}

// TestCloseDoesNotWaitForLong: ranges that do not answer delay Close only briefly.
func TestCloseDoesNotWaitForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 3)
		f.ignoresReleases = true
		db := f.open()
		_, err := db.Keyspace("default").Put(ctx, []byte("a"), []byte("1"))
		require.NoError(t, err)
		began := time.Now()
		require.NoError(t, db.Close())
		require.Less(t, time.Since(began), 10*time.Second)
		require.Len(t, f.releasedSessions(), 1)
	})
}
