//go:build integration

package regions

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/base/parallel"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/txn"
	"github.com/locuskv/locus/udf"
)

// clientIn moves all clients to a region, and opens one that knows it.
func clientIn(t *testing.T, c *locustest.Cluster, region string) *client.DB {
	c.MoveClients(region)
	db, err := client.Open(t.Context(), client.Options{Addrs: c.Addrs(), Dial: c.Dial, Region: region})
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	return db
}

// createHalves creates a keyspace with the record "a" in one range and "z" in another.
func createHalves(t *testing.T, c *locustest.Cluster, name string, o client.KeyspaceOptions) {
	o.SplitAt = [][]byte{[]byte("m")}
	must(t, c.DB.CreateKeyspace(t.Context(), name, o))
	for _, key := range []string{"a", "z"} {
		must(t, errorOf(c.DB.Keyspace(name).Put(t.Context(), []byte(key), []byte("1"))))
	}
}

// awaitLayout waits until each range of a keyspace has some replicas, by region, and its lease in a region. With different
// regions for the leases, which no rule can ask for, it transfers them.
func awaitLayout(t *testing.T, c *locustest.Cluster, name string, replicas map[string]int, leases ...string) {
	ks, regions := c.DB.Keyspace(name), map[client.StoreID]string{}
	for _, n := range c.Nodes {
		regions[client.StoreID(n.StoreID())] = n.Options.Region
	}
	within(t, 2*time.Minute, func() error {
		ranges, err := ks.Ranges(t.Context())
		must(t, err)
		for i, has := range replicaRegions(t, c, ks) {
			r := ranges[i]
			if !assert.ObjectsAreEqual(replicas, has) {
				return fmt.Errorf("%s has replicas in %v", name, has)
			}
			if regions[r.Leaseholder] == leases[i] {
				continue
			}
			if leases[0] != leases[1] {
				to := slices.IndexFunc(r.Replicas, func(rep client.ReplicaInfo) bool { return regions[rep.Store] == leases[i] })
				must(t, c.DB.TransferRange(t.Context(), r.ID, r.Replicas[to].Store))
			}
			return fmt.Errorf("%s has a lease in %s", name, regions[r.Leaseholder])
		}
		return nil
	})
}

var oneInEachRegion = map[string]int{"eu": 1, "us": 1, "ap": 1}

func errorOf[T any](_ T, err error) error { return err }

func timeOf(t *testing.T, f func() error) time.Duration {
	t.Helper()
	begun := time.Now()
	must(t, f())
	return time.Since(begun)
}

// A lease lasts less than a second, and a range without writes closes no timestamps unless it is read.
func TestRecurringReadsStayLocal(t *testing.T) {
	for _, far := range []time.Duration{roundTrip, 250 * time.Millisecond} {
		t.Run(far.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, locustest.RegionDelay(far/2))
				createHalves(t, c, "k", client.KeyspaceOptions{LeaseZone: "eu-a"})
				awaitLayout(t, c, "k", oneInEachRegion, "eu", "eu")
				for _, pause := range []time.Duration{410 * time.Millisecond, 2030 * time.Millisecond, 10 * time.Second} {
					if pause < 3*time.Second { // after a longer one, the client's clock may not vouch for the lease (rule D15)
						readSteadily(t, clientIn(t, c, "eu").Keyspace("k"), pause, client.Linearizable())
					}
					readSteadily(t, clientIn(t, c, "us").Keyspace("k"), pause, client.MaxStaleness(5*time.Second))
				}
			})
		})
	}
}

// readSteadily lets two ranges quiesce, and then reads both with one client, whose token passes from each to the other.
func readSteadily(t *testing.T, ks *client.Keyspace, pause time.Duration, level client.ReadOption) {
	t.Helper()
	time.Sleep(17 * time.Second)
	for round := range 5 + int(15*time.Second/pause) {
		took := timeOf(t, func() error {
			for _, key := range []string{"a", "z"} {
				must(t, errorOf(ks.Get(t.Context(), []byte(key), level)))
				for _, err := range ks.Scan(t.Context(), ks.Span([]byte(key), []byte(key+"z")), level) {
					must(t, err)
				}
			}
			return nil
		})
		if round == 0 {
			require.Greater(t, took, roundTrip, "the ranges have stayed awake without reads")
		} else if round >= 2 {
			assert.Less(t, took, roundTrip/2, "round %d, with pauses of %s", round, pause)
		}
		time.Sleep(pause)
	}
}

func TestTheManualsRoundTrips(t *testing.T) {
	page, err := os.ReadFile("../../../docs/operations/regions.md")
	must(t, err)
	rewrite := udf.Inline(udf.Procedure("rewrite", func(_ context.Context, tx txn.Tx, keyspace string) (bool, error) {
		values, err := tx.GetMany(txn.Key{Keyspace: keyspace, Key: []byte("a")})
		if err != nil {
			return false, err
		}
		return true, tx.Put(keyspace, []byte("a"), values[0])
	}, udf.Keyspaces("spread", "orders", "people")))
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 9, locustest.Functions(rewrite))
		createHalves(t, c, "spread", client.KeyspaceOptions{})
		createHalves(t, c, "orders", client.KeyspaceOptions{LeaseRegion: "eu"})
		createHalves(t, c, "people", client.KeyspaceOptions{Regions: []string{"eu"}, Strict: true})
		awaitLayout(t, c, "orders", oneInEachRegion, "eu", "eu")
		awaitLayout(t, c, "people", map[string]int{"eu": 3}, "eu", "eu")
		settle(t, c.DB) // the move of a replica would undo the transfers of leases
		awaitLayout(t, c, "spread", oneInEachRegion, "eu", "ap")
		for _, row := range []struct{ keyspace, client, text string }{
			{"spread", "us", "| None | A region | Far from the leases |"},
			{"orders", "eu", "| `--lease-region eu` | A region | In `eu` |"},
			{"orders", "us", "| `--lease-region eu` | A region | Elsewhere |"},
			{"people", "eu", "| `--regions eu --strict` | A zone | In `eu` |"},
			{"people", "us", "| `--regions eu --strict` | A zone | Elsewhere |"},
		} {
			db := clientIn(t, c, row.client)
			must(t, parallel.All(64, func(int) error { // opens the connections to all replicas that a stale get may use
				return errorOf(db.Keyspace(row.keyspace).Get(t.Context(), []byte("a"), client.Eventual()))
			}))
			for _, do := range columnsOfTheManual(t.Context(), db, row.keyspace) {
				var took time.Duration
				for range 3 { // the third counts
					time.Sleep(1500 * time.Millisecond)
					took = timeOf(t, do)
				}
				row.text += fmt.Sprintf(" %d |", took.Round(roundTrip)/roundTrip)
			}
			assert.True(t, slices.Contains(strings.Split(string(page), "\n"), row.text), "the manual lacks the row %s", row.text)
		}
	})
}

func columnsOfTheManual(ctx context.Context, db *client.DB, keyspace string) []func() error {
	ks, a := db.Keyspace(keyspace), []byte("a")
	transact := func(other string) error {
		return errorOf(db.Transact(ctx, func(tx *client.Tx) error {
			_, err := tx.GetMany(ks.Key(a), ks.Key([]byte(other)))
			tx.Put(ks.Key(a), a)
			tx.Put(ks.Key([]byte(other)), a)
			return err
		}))
	}
	return []func() error{
		func() error { return errorOf(ks.Get(ctx, a)) },
		func() error { return errorOf(ks.Get(ctx, a, client.MaxStaleness(5*time.Second))) },
		func() error { return errorOf(ks.Put(ctx, a, a)) },
		func() error { return errorOf(client.NewFunc[string, bool]("rewrite").Call(ctx, ks.Home(a), keyspace)) },
		func() error { return transact("b") },
		func() error { return transact("z") },
	}
}
