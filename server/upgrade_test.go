package server

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/api"
	"github.com/locuskv/locus/api/locuspb"
	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/server/internal/member/datadir"
)

// TestNewClusterBeginsWithItsProgramsVersion: what a new release can do works at once in a new cluster, and older programs
// are refused.
func TestNewClusterBeginsWithItsProgramsVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, filepath.Join(t.TempDir(), "data"))
		n := startNode(t, o)
		require.NoError(t, n.gate.Refuse(version.Events))
		db := openClient(t, []*node{n})
		s, err := db.Status(context.Background())
		require.NoError(t, err)
		require.Equal(t, client.Upgrade{Version: uint32(version.Supported)}, s.Upgrade)
		stopNode(t, n)
		o.supports = version.Records
		var format *FormatError
		require.ErrorAs(t, tryStart(t, o), &format)
	})
}

// TestNothingToFinish: a cluster whose nodes support no later version has nothing that older programs don't know.
func TestNothingToFinish(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, filepath.Join(t.TempDir(), "data"))
		o.supports = version.First
		n := startNode(t, o)
		db := openClient(t, []*node{n})
		require.NoError(t, db.FinishUpgrade(context.Background()))
		s, err := db.Status(context.Background())
		require.NoError(t, err)
		require.Equal(t, client.Upgrade{Version: 1}, s.Upgrade)
		text, err := os.ReadFile(filepath.Join(o.Data, datadir.FormatFile))
		require.NoError(t, err)
		require.Equal(t, "locus data format 1", strings.TrimSpace(string(text)))
		var unavailable *api.UnavailableError
		require.ErrorAs(t, n.gate.Need(version.Records), &unavailable)
	})
}

// TestUpgradeStopsAtWhatMembersSupport: with programs that support version 2, a cluster goes there and has tasks and jobs,
// but nothing of version 3. That takes a newer program and another "locus upgrade finish".
func TestUpgradeStopsAtWhatMembersSupport(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, o := t.Context(), testOptions(t, t.TempDir())
		o.supports = version.First
		stopNode(t, startNode(t, o))
		for _, v := range []version.Number{version.Records, version.Events} {
			o.supports = v
			n := startNode(t, o)
			db := openClient(t, []*node{n})
			require.NoError(t, n.gate.Refuse(v-1))
			require.ErrorAs(t, n.gate.Refuse(v), new(*api.InvalidArgumentError))
			require.ErrorContains(t, n.gate.Refuse(v), fmt.Sprintf("this needs cluster version %d, and the cluster is at version %d", v, v-1))

			eventually(t, "the upgrade begins", func() bool { return db.FinishUpgrade(ctx) == nil })
			eventually(t, "the gate opens", func() bool { return n.gate.Refuse(v) == nil })
			require.Error(t, n.gate.Refuse(v+1))
			require.Equal(t, v, n.dir.Format())
			require.NoError(t, n.gate.Refuse(version.Records))
			_, err := db.DeleteSpan(ctx, db.Keyspace("default").Prefix(fmt.Append(nil, v)))
			require.NoError(t, err)
			stopNode(t, n)
		}
	})
}

// TestUnsupportedVersionIsBeingPrepared: a member with a program for version 2 hears that the cluster is at 2 and prepares 3.
// It must use version 2, or it would refuse tasks and jobs that the other nodes accept. It must not mark its directory for
// version 3, or it would report to be ready for records that it can't read.
func TestUnsupportedVersionIsBeingPrepared(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.supports = version.First
		stopNode(t, startNode(t, o))
		o.supports = version.Records
		n := startNode(t, o)
		n.hearVersion(&locuspb.ClusterVersion{Number: uint32(version.Records), Preparing: uint32(version.Events)})
		eventually(t, "the gate opens", func() bool { return n.gate.Refuse(version.Records) == nil })
		require.Equal(t, version.Records, n.dir.Format())
	})
}

// TestTransactionsBeforeTheirVersion: at version 5 a transaction in one range works, because it leaves nothing that earlier
// programs can't read. One over two ranges is refused with advice, and not repeated until its deadline.
func TestTransactionsBeforeTheirVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, o := t.Context(), testOptions(t, t.TempDir())
		o.supports = version.Pipelines
		stopNode(t, startNode(t, o))
		o.supports = version.Transactions
		n := startNode(t, o)
		db := openClient(t, []*node{n})
		require.NoError(t, db.CreateKeyspace(ctx, "two", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}}))
		ks := db.Keyspace("two")
		putBoth := func(first, second string) error {
			_, err := db.Transact(ctx, func(tx *client.Tx) error {
				tx.Put(ks.Key([]byte(first)), []byte("x"))
				tx.Put(ks.Key([]byte(second)), []byte("x"))
				return nil
			})
			return err
		}
		require.NoError(t, putBoth("a", "b"))
		err := putBoth("c", "z")
		require.IsType(t, &client.InvalidArgumentError{}, err)
		require.ErrorContains(t, err, "this needs cluster version 6, and the cluster is at version 5")
		require.ErrorContains(t, err, "run locus upgrade finish")
		require.Len(t, valuesOf(t, ks), 2)

		eventually(t, "the upgrade begins", func() bool { return db.FinishUpgrade(ctx) == nil })
		eventually(t, "the gate opens", func() bool { return n.gate.Refuse(version.Transactions) == nil })
		require.NoError(t, putBoth("c", "z"))
		require.Len(t, valuesOf(t, ks), 4)
	})
}

// An earlier release takes a compressed table for a damaged one, so a node writes none while a rollback is possible.
func TestCompressionWaitsForItsVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.Compression, o.supports = "zstd", version.Regions
		n := startNode(t, o)
		o.supports = version.Erasure
		savedAfterRestart := func() int64 {
			_, err := openClient(t, []*node{n}).Keyspace("default").Put(t.Context(), []byte("k"), make([]byte, 100_000))
			require.NoError(t, err)
			stopNode(t, n)
			n = startNode(t, o)
			return n.engine.CompactionStats().SavedBytes
		}
		require.Zero(t, savedAfterRestart())
		require.Zero(t, savedAfterRestart())
		db := openClient(t, []*node{n})
		eventually(t, "the upgrade begins", func() bool { return db.FinishUpgrade(t.Context()) == nil })
		eventually(t, "the gate opens", func() bool { return n.gate.Refuse(version.Erasure) == nil })
		require.Greater(t, savedAfterRestart(), int64(90_000))

		joining := testOptions(t, t.TempDir())
		joining.Compression, joining.Join = "zstd", []string{n.address}
		for _, n := range []*node{n, startNode(t, joining)} {
			eventually(t, "the node compresses", func() bool { return n.engine.CompactionStats().Codec == 2 })
		}
	})
}
