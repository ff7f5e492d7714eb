//go:build integration

package roundtrips

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/locustest"
)

const (
	// roundTrip is the time of a round trip between any two nodes, and between a node and the client.
	roundTrip = 80 * time.Millisecond
	// perRange is the number of records in a range.
	perRange = 100
	// ordered is the name of world.ks.
	ordered = "ordered"
)

// world is the cluster in which all rows are measured, one after another.
type world struct {
	ctx      context.Context
	cluster  *locustest.Cluster
	db       *client.DB
	ks       *client.Keyspace // 12 ranges
	hashed   *client.Keyspace // 12 ranges
	wide     *client.Keyspace // 48 ranges
	dir      string
	used     int // see next
	inserted int // see insert
}

func newWorld(t *testing.T) *world {
	c := locustest.New(t, locustest.Nodes(3), locustest.Functions(registered...))
	w := &world{ctx: t.Context(), cluster: c, db: c.DB, dir: t.TempDir()}
	w.ks = w.create(t, ordered, 12, client.KeyspaceOptions{SplitAt: boundaries(12)})
	w.hashed = w.create(t, "hashed", 12, client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 12})
	w.wide = w.create(t, "wide", 48, client.KeyspaceOptions{SplitAt: boundaries(48)})
	createBox(t, w.db, seats, plainSeats) // two ranges for each node; with a remainder, the least work would move a lease
	w.spread(t, roundTrip)
	return w
}

// spread puts the leases where they belong, and then delays all links.
func (w *world) spread(t *testing.T, roundTrip time.Duration) {
	c := w.cluster
	require.NoError(t, c.WaitHealthy(w.ctx))
	for tries := 0; len(w.misplaced(t)) > 0; tries++ {
		require.Less(t, tries, 10, "the leases do not stay where they are put")
		for id, store := range w.misplaced(t) {
			require.NoError(t, w.db.TransferRange(w.ctx, id, store))
		}
		time.Sleep(2 * time.Second) // for the heartbeats that report the leases
	}
	w.delay(roundTrip)
}

// delay sets the round trip of all links.
func (w *world) delay(roundTrip time.Duration) {
	c := w.cluster
	for i, a := range c.Nodes {
		c.ClientLink(a).Delay(roundTrip / 2)
		for _, b := range c.Nodes[:i] {
			c.Link(a, b).Delay(roundTrip / 2)
		}
	}
}

// create makes a keyspace with the records of some ranges.
func (w *world) create(t *testing.T, name string, ranges int, o client.KeyspaceOptions) *client.Keyspace {
	require.NoError(t, w.db.CreateKeyspace(w.ctx, name, o))
	ks := w.db.Keyspace(name)
	bulk := ks.BulkWriter(w.ctx, client.BulkOptions{})
	for i := range ranges * perRange {
		require.NoError(t, bulk.Put(key(i/perRange, i%perRange), one))
	}
	require.NoError(t, bulk.Close())
	return ks
}

// misplaced returns the ranges whose leases are not where they belong, with the stores where they do. Range i of a
// keyspace belongs on node i mod 3. That is an even spread, which the placement driver leaves alone.
func (w *world) misplaced(t *testing.T) map[client.RangeID]client.StoreID {
	ranges, err := w.db.Ranges(w.ctx)
	require.NoError(t, err)
	wrong, seen := map[client.RangeID]client.StoreID{}, map[string]int{}
	// The keyspaces that every cluster has are spread as if they were one. The first of them is the system's.
	for _, r := range ranges {
		name := r.Keyspace
		if name != ordered && name != "hashed" && name != "wide" {
			name = ""
		}
		if store := client.StoreID(w.cluster.Nodes[seen[name]%3].StoreID()); r.Leaseholder != store {
			wrong[r.ID] = store
		}
		seen[name]++
	}
	return wrong
}

// asNewClient calls f with a client that has no connections and knows no routes. Opening and closing it count, too.
// A client uses the nodes in turn as gateways and for administrative calls, so only a new one always begins with the
// same.
func (w *world) asNewClient(f func(*client.DB) error) error {
	db, err := client.Open(w.ctx, client.Options{Addrs: w.cluster.Addrs()[:1], Dial: w.cluster.Dial})
	if err != nil {
		return err
	}
	return errors.Join(f(db), db.Close())
}

// key returns key i of range r.
func key(r, i int) []byte { return fmt.Appendf(nil, "%02d/%02d", r, i) }

func (w *world) key(r, i int) client.Key { return w.ks.Key(key(r, i)) }

// next returns the number of a key that was not used lately, so that a transaction meets no lock of the one before.
func (w *world) next() int {
	w.used++
	return w.used % perRange
}

func boundaries(ranges int) (keys [][]byte) {
	for r := 1; r < ranges; r++ {
		keys = append(keys, key(r, 0))
	}
	return keys
}

// one is the first value of all records.
var one = []byte("1")

// plus adds to a decimal number.
func plus(value []byte, n int) []byte {
	old, _ := strconv.Atoi(string(value))
	return strconv.AppendInt(nil, int64(old+n), 10)
}

func errorOf[T any](_ T, err error) error { return err }

func equal[T comparable](want, got T) error {
	if got != want {
		return fmt.Errorf("got %v instead of %v", got, want)
	}
	return nil
}

// yields checks the number of items in a sequence.
func yields[T any](want int, items iter.Seq2[T, error]) error {
	got := 0
	for _, err := range items {
		if err != nil {
			return err
		}
		got++
	}
	return equal(want, got)
}
