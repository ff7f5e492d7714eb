//go:build integration

package features

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
)

// Rule L50: the cut-off leaseholder of a replaced keyspace acknowledges no transaction, and once the links are
// back, the same client writes to the replacement.
func TestL50AReplacedKeyspaceCommitsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFenceTest(t, 3)
		f.cutOffLeaseholder()
		require.NoError(t, f.replace())
		_, err := f.writer.Transact(f.briefly(), func(tx *client.Tx) error {
			tx.Put(f.stale.Key(f.key), []byte("lost"))
			return nil
		})
		if err == nil { // the leaseholder knew of the drop beforehand, so the client has gone on to the replacement
			require.Equal(t, []string{string(f.key) + "=lost"}, f.records(f.DB.Keyspace("data")))
		} else {
			require.ErrorAs(t, err, new(*client.AmbiguousError))
		}

		f.Heal()
		time.Sleep(failover)
		require.NoError(t, f.write())
		require.Equal(t, []string{string(f.key) + "=v"}, f.records(f.DB.Keyspace("data")))
	})
}

// Rule L50: no follower can fence a node that is a majority by itself, so the commands fail.
func TestL50ASilentMajorityFailsTheCommand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFenceTest(t, 1)
		f.Partition(f.leaseholder)
		time.Sleep(failover)
		require.ErrorContains(t, f.replace(), "can still accept writes")
		require.NoError(t, f.write())
		info, err := f.DB.Keyspace("data").Info(f.ctx)
		require.NoError(t, err)
		require.Equal(t, f.id, info.ID, "the refused replacement has changed nothing")

		require.ErrorContains(t, f.DB.DropKeyspace(f.briefly(), "data"), "can still accept writes")
		f.Heal()
		time.Sleep(failover)
		require.Error(t, f.write())
	})
}

func TestL50ACrashedMinorityIsNotWaitedFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFenceTest(t, 3)
		f.driver.Crash()
		time.Sleep(failover)
		require.NoError(t, f.replace())
		require.NoError(t, f.DB.DropKeyspace(f.briefly(), "data"))
	})
}

// Rule L50: a follower that restarts without a placement driver still knows of the drop.
func TestL50ARestartedFollowerFencesItsLeaseholder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFenceTest(t, 3)
		f.cutOffLeaseholder()
		require.NoError(t, f.DB.DropKeyspace(f.briefly(), "data"))

		f.restartFollowerWithoutDriver()
		require.Error(t, f.write())
	})
}

// restartFollowerWithoutDriver crashes the follower, and starts it again with only its link to the leaseholder.
func (f *fenceTest) restartFollowerWithoutDriver() {
	f.follower.Crash()
	for _, n := range f.Nodes {
		if n != f.leaseholder && n != f.follower {
			f.Link(n, f.follower).Cut()
		}
	}
	require.NoError(f.t, f.follower.Restart(f.briefly()))
	time.Sleep(failover)
}

// Rule L50: a follower that cannot save a drop would forget it in a restart, so the drop does not succeed. The follower
// saves it as soon as it can.
func TestL50AFollowerMustSaveTheDrop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFenceTest(t, 3)
		f.cutOffLeaseholder()

		// A directory in the place of each temporary file makes the writes fail.
		var obstacles []string
		for _, name := range []string{"keyspaces.tmp", "keyspaces.changes.tmp"} {
			path := filepath.Join(f.follower.Options.Data, name)
			require.NoError(t, os.Mkdir(path, 0o700))
			obstacles = append(obstacles, path)
		}
		assert.ErrorContains(t, f.DB.DropKeyspace(f.briefly(), "data"), "can still accept writes")

		for _, path := range obstacles {
			require.NoError(t, os.Remove(path))
		}
		time.Sleep(failover)
		f.restartFollowerWithoutDriver()
		require.Error(t, f.write())
	})
}
