//go:build integration

package server

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/examples/functions"
	"github.com/locuskv/locus/raftstore/engine"
	"github.com/locuskv/locus/server/internal/member/datadir"
	"github.com/locuskv/locus/udf"
)

// flipInTable flips a bit among the records of a checkedCluster in a node's only table, and returns the table's path.
func flipInTable(t *testing.T, n *node) string {
	tables, err := filepath.Glob(filepath.Join(n.o.Data, datadir.EngineDir, "*.sst"))
	require.NoError(t, err)
	require.Len(t, tables, 1)
	content, err := os.ReadFile(tables[0])
	require.NoError(t, err)
	at := bytes.Index(content, []byte("flip here"))
	require.Positive(t, at)
	f, err := os.OpenFile(tables[0], os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{content[at] ^ 1}, int64(at))
	require.NoError(t, err)
	require.NoError(t, f.Close())
	return tables[0]
}

// A leaseholder with a flipped bit stops, whether a scan finds it or no request at all. The scan is complete, because the
// others take over. The node does not start again, and is replaced as docs/operations/runbook.md says.
func TestADamagedTableStopsItsNode(t *testing.T) {
	t.Parallel()
	for _, finder := range []string{"scan", "background"} {
		t.Run(finder, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, ctx := startChecked(t, 3, -1), t.Context()
				_, err := c.ks.Put(ctx, []byte("k0500"), []byte("flip here"))
				require.NoError(t, err)
				c.await(client.CheckEqual)
				n, peer := c.nodes()[2], c.nodes()[0]
				stopNode(t, n) // flushes the memtable
				o := testOptions(t, n.o.Data, peer.Addr())
				listenAt(&o, n.Addr())
				c.change(&o)
				n, err = start(onHost(ctx, t, o), o)
				require.NoError(t, err)
				defer func() { require.ErrorIs(t, n.Stop(ctx), engine.ErrCorrupt) }()
				store := client.StoreID(n.StoreID())
				lead := func() bool { return c.db.TransferRange(ctx, c.theRange().ID, store) == nil }
				eventually(t, "the node has the lease", lead)

				table := flipInTable(t, n)
				scan := func() {
					records := 0
					for _, err := range c.ks.Scan(ctx, c.ks.All()) {
						require.NoError(t, err)
						records++
					}
					require.Equal(t, 1000, records)
				}
				if finder == "background" {
					require.Error(t, n.engine.Verify())
				}
				eventually(t, "the node has failed", func() bool {
					if finder == "scan" && n.failure() == nil && lead() { // balancing may have moved the lease
						scan()
					}
					return n.failure() != nil
				})
				require.ErrorContains(t, n.Wait(), table)
				_, err = c.ks.Put(ctx, []byte("k0500"), []byte("written without the node"))
				require.NoError(t, err)
				scan()

				require.ErrorIs(t, n.Stop(ctx), engine.ErrCorrupt)
				_, err = start(onHost(ctx, t, o), o)
				require.ErrorIs(t, err, engine.ErrCorrupt)
				require.ErrorContains(t, err, table)
				require.ErrorContains(t, err, "recorded in DAMAGED")

				require.NoError(t, os.Rename(o.Data, o.Data+".damaged"))
				c.set(o.Data, startNode(t, o))
				require.NoError(t, c.db.DecommissionNode(ctx, store))
				c.await(client.CheckEqual)
			})
		})
	}
}

// zeroFilterSector zeroes a sector of the Bloom filter in a node's newest table, and returns the table's path.
func zeroFilterSector(t *testing.T, n *node) string {
	tables, err := filepath.Glob(filepath.Join(n.o.Data, datadir.EngineDir, "*.sst"))
	require.NoError(t, err)
	table := tables[len(tables)-1]
	content, err := os.ReadFile(table)
	require.NoError(t, err)
	before := func(end int) int { return end - 4 - int(binary.BigEndian.Uint32(content[end-4:])) }
	f, err := os.OpenFile(table, os.O_WRONLY, 0)
	require.NoError(t, err)
	const root = 80 // the bytes of the index that precede the filter, at most
	_, err = f.WriteAt(make([]byte, 512), int64(before(before(len(content)))+root))
	require.NoError(t, err)
	require.NoError(t, f.Close())
	return table
}

// A damaged Bloom filter hides the newer of two tables. Unless gets notice that, a counter adds to its outdated value,
// and all replicas store the wrong sum.
func TestAFunctionStoresNothingFromADamagedTable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		registry, err := udf.NewRegistry(functions.All()...)
		require.NoError(t, err)
		nodes, ctx := startCluster(t, 3, func(o *Options) { o.Functions = registry }).nodes(), t.Context()
		db, n := openClient(t, nodes), nodes[2]
		ks := db.Keyspace("default")
		key := func(i int) []byte { return fmt.Appendf(nil, "k%04d", i) }
		lead := func() bool {
			ranges, err := ks.Ranges(ctx)
			return err == nil && db.TransferRange(ctx, ranges[0].ID, client.StoreID(n.StoreID())) == nil
		}
		o := testOptions(t, n.o.Data, nodes[0].Addr())
		o.Functions = registry
		listenAt(&o, n.Addr())
		for _, value := range []string{"100", "200"} {
			eventually(t, "the node has the lease", lead)
			w := ks.BulkWriter(ctx, client.BulkOptions{})
			for i := range 2000 {
				require.NoError(t, w.Put(key(i), []byte(value)))
			}
			require.NoError(t, w.Close())
			stopNode(t, n) // flushes the memtable
			n, err = start(onHost(ctx, t, o), o)
			require.NoError(t, err)
		}
		defer func() { require.ErrorIs(t, n.Stop(ctx), engine.ErrCorrupt) }()
		eventually(t, "the node has the lease", lead)

		table, calls := zeroFilterSector(t, n), 0
		eventually(t, "the node has failed", func() bool {
			if n.failure() == nil && lead() { // balancing may have moved the lease
				sum, err := client.NewFunc[int64, int64]("counter").Call(ctx, ks.Key(key(calls)), 1)
				require.NoError(t, err)
				require.EqualValues(t, 201, sum)
				calls++
			}
			return n.failure() != nil
		})
		require.ErrorContains(t, n.Wait(), table)
		for i := range calls {
			item, err := ks.Get(ctx, key(i))
			require.NoError(t, err)
			require.Equal(t, "201", string(item.Value))
		}
	})
}
