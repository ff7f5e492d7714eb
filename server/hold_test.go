//go:build integration

package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/ids"
)

// Rule C9, end to end, with a retention window of seconds. A snapshot that is held stays readable for as long as it
// is held, by gets and by functions, also under the next driver. A snapshot that is not held is refused after the
// window, with the oldest timestamp that can be read, which is that of the held one.
func TestHeldSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, func(o *Options) { o.Retention, o.checkpointTicks = 4*time.Second, 10 })
		probe := newTestClient(t, c.nodes)
		eventually(t, "three replicas of everything", func() bool {
			s := c.status(probe)
			return s.LiveNodes == 3 && s.Underreplicated == 0 && s.Unavailable == 0 && s.WantedReplicas == 3
		})
		ctx, cancel := context.WithTimeout(context.Background(), 2*testTimeout)
		defer cancel()
		db := openClient(t, c.nodes())
		require.NoError(t, db.CreateKeyspace(ctx, "h", client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}}))
		ks := db.Keyspace("h")
		writes := 0
		write := func() {
			for _, k := range []string{"a", "z"} {
				_, err := ks.Put(ctx, fmt.Appendf(nil, "%s%d", k, writes), nil)
				require.NoError(t, err)
				_, err = ks.Put(ctx, []byte(k), fmt.Append(nil, writes))
				require.NoError(t, err)
			}
			writes++
		}
		get := func(s *client.Snapshot, key string) (string, error) {
			item, err := s.Keyspace("h").Get(ctx, []byte(key))
			return string(item.Value), err
		}
		refused := func(s *client.Snapshot) (oldest client.Timestamp) {
			eventually(t, "a snapshot is let go", func() bool {
				write()
				var gone *client.TimestampUnavailableError
				for _, k := range []string{"a", "z"} {
					_, err := get(s, k)
					if !errors.As(err, &gone) {
						require.NoError(t, err)
						return false
					}
				}
				oldest = gone.Oldest
				return true
			})
			return oldest
		}

		write()
		free, err := db.Snapshot(ctx)
		require.NoError(t, err)
		_, err = get(free, "a")
		require.NoError(t, err, "within the window")
		// A hold also keeps some history before its timestamp: the maximum clock offset, and the time between two samples
		// of the store, which are further apart on a busy machine.
		pass := func(d time.Duration) {
			pace := time.Tick(20 * time.Millisecond)
			for end := time.Now().Add(d); time.Now().Before(end); <-pace {
				write()
			}
		}
		pass(6 * time.Second)
		then := writes - 1
		held, err := db.Snapshot(ctx, client.Hold(10*time.Minute))
		require.NoError(t, err)
		eventually(t, "the hold is in the status", func() bool { return c.status(probe).Holds == 1 })
		stores, drivers, age := c.holdMetrics()
		require.Equal(t, 3, stores)
		require.Equal(t, 1, drivers)
		require.Greater(t, age, 0.0)
		require.Less(t, age, 60.0)

		refused(free)
		var home *node
		eventually(t, "the driver has moved", func() bool {
			now := c.leader(ids.SystemRange)
			if home == nil {
				home = now
			}
			if now == nil || now != home {
				return now != nil
			}
			for _, n := range c.nodes() {
				if n != now {
					soon, cancel := context.WithTimeout(ctx, 5*time.Second)
					defer cancel()
					_ = db.TransferRange(soon, client.RangeID(ids.SystemRange), client.StoreID(n.ident.StoreID))
					break
				}
			}
			return false
		})
		pass(6 * time.Second)
		eventually(t, "the oldest that works is the held one", func() bool {
			oldest := refused(free)
			require.LessOrEqual(t, oldest, held.Timestamp())
			return oldest == held.Timestamp()
		})
		rows := client.NewRangeFunc[int64, int64]("rows")
		for _, k := range []string{"a", "z"} {
			v, err := get(held, k)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(then), v)
		}
		n, err := rows.Run(ctx, ks.All(), 0, client.AtTimestamp(held.Timestamp()))
		require.NoError(t, err)
		require.EqualValues(t, 2*then+4, n)

		// Another program continues at the same timestamp, and the first one ends.
		require.NoError(t, held.Renew(ctx, time.Hour), "the driver has changed since the hold was made")
		first := held
		held, err = db.Snapshot(ctx, client.AtTimestamp(first.Timestamp()), client.Hold(time.Minute))
		require.NoError(t, err)
		require.NoError(t, first.Close())
		pass(6 * time.Second)
		v, err := get(held, "a")
		require.NoError(t, err)
		require.Equal(t, fmt.Sprint(then), v)

		var gone *client.TimestampUnavailableError
		_, err = rows.Run(ctx, ks.All(), 0, client.AtTimestamp(free.Timestamp()), client.Hold(time.Minute))
		require.ErrorAs(t, err, &gone, "it is too late to hold it")
		require.Equal(t, free.Timestamp(), gone.Timestamp)
		require.Greater(t, gone.Oldest, free.Timestamp())

		require.NoError(t, held.Close())
		require.Greater(t, refused(held), held.Timestamp())
		require.Zero(t, c.status(probe).Holds)
		stores, drivers, age = c.holdMetrics()
		require.Zero(t, stores+drivers)
		require.Zero(t, age)
	})
}

// holdMetrics adds up the nodes' metrics about holds; age is the highest.
func (c *testCluster) holdMetrics() (stores, drivers int, age float64) {
	for _, n := range c.nodes() {
		_, body := fetch(c.t, n, "/metrics")
		value := func(name string) float64 { return metricIn(c.t, body, name) }
		held, known := value("locus_holds"), value("locus_driver_holds")
		stores, drivers = stores+int(held), drivers+int(known)
		ofStore, ofDriver := value("locus_oldest_hold_age_seconds"), value("locus_driver_oldest_hold_age_seconds")
		require.Equal(c.t, held > 0, ofStore > 0)
		require.Equal(c.t, known > 0, ofDriver > 0)
		age = max(age, ofStore, ofDriver)
	}
	return stores, drivers, age
}

// A hold is confirmed by heartbeats that the driver asks for. Without that, each one took until the next regular heartbeat
// of the last node, which was half of the time of a small backup.
func TestHoldsDoNotWaitForRegularHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, func(o *Options) { o.regularHeartbeats = time.Hour })
		probe := newTestClient(t, c.nodes)
		eventually(t, "three replicas of everything", func() bool {
			for _, n := range c.nodes() {
				n.reporter.Refresh()
			}
			s := c.status(probe)
			return s.LiveNodes == 3 && s.Underreplicated == 0 && s.WantedReplicas == 3
		})
		db, holds := openClient(t, c.nodes()), 0
		for range 30 {
			// A busy node may miss one request for a heartbeat. The driver then grants the hold without it.
			eventually(t, "a hold that every store has when it is granted", func() bool {
				s, err := db.Snapshot(t.Context(), client.Hold(time.Hour))
				require.NoError(t, err)
				t.Cleanup(func() { require.NoError(t, s.Close()) })
				holds++
				return !slices.ContainsFunc(c.nodes(), func(n *node) bool {
					_, body := fetch(t, n, "/metrics")
					return int(metricIn(t, body, "locus_holds")) != holds
				})
			})
		}
	})
}
