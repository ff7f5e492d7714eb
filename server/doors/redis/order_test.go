//go:build integration

package redisdoor_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/version"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/doors"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// serveTwoRanges opens a door to a keyspace whose keys below m are in a distant range, and the others in a near one.
func serveTwoRanges(t *testing.T) (address string) {
	c := locustest.New(t, locustest.Nodes(3))
	pool := doors.NewClient(client.Options{Addrs: c.Addrs(), Dial: simnet.Dial(t)}, &gate{})
	_, address = serveFrom(t, c, client.KeyspaceOptions{SplitAt: [][]byte{[]byte("m")}}, redisdoor.Options{Client: pool})
	require.NoError(t, c.WaitHealthy(t.Context()))
	ranges, err := c.DB.Keyspace("redis").Ranges(t.Context())
	require.NoError(t, err)
	for i, delay := range []time.Duration{5 * time.Millisecond, time.Millisecond} {
		require.NoError(t, c.DB.TransferRange(t.Context(), ranges[i].ID, client.StoreID(c.Nodes[i].StoreID())))
		c.ClientLink(c.Nodes[i]).Delay(delay)
	}
	return address
}

// A writer sets one key and then the other, and a reader gets them in the opposite order. Each does so in a pipeline or one
// by one, and either range may be the slower one.
func TestU40PipelinesKeepTheirOrder(t *testing.T) {
	for _, c := range []struct {
		name, first, second string
		readsInPipeline     bool
	}{
		{"writes", "a", "z", false},
		{"reads", "z", "a", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				address := serveTwoRanges(t)
				writer, reader := dial(t, "tcp", address), dial(t, "tcp", address)
				require.Equal(t, "+OK\r\n", writer.do("MSET a 0 z 0"))
				const rounds = 40
				var writing sync.WaitGroup
				defer writing.Wait()
				writing.Go(func() {
					var pipeline string
					for n := 1; n <= rounds; n++ {
						pipeline += fmt.Sprintf("SET %s %d\r\nSET %s %[2]d\r\n", c.first, n, c.second)
					}
					writer.send(pipeline)
					assert.Equal(t, strings.Repeat("+OK\r\n", 2*rounds), writer.answers(2*rounds))
				})

				number := func(answer string) int {
					n, err := strconv.Atoi(strings.Fields(answer)[1])
					require.NoError(t, err)
					return n
				}
				for later := 0; later < rounds; {
					var earlier int
					if c.readsInPipeline {
						reader.send(fmt.Sprintf("GET %s\r\nGET %s\r\n", c.second, c.first))
						later, earlier = number(reader.answer()), number(reader.answer())
					} else {
						later, earlier = number(reader.do("GET "+c.second)), number(reader.do("GET "+c.first))
					}
					require.GreaterOrEqual(t, earlier, later)
				}
			})
		})
	}
}

// Order must not cost a round trip for each command.
func TestU40PipelinesShareRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, "tcp", serveTwoRanges(t))
		const n, roundTrip = 500, 10 * time.Millisecond
		for _, commands := range []string{
			"SET a%d 1\r\n", "GET a%d\r\n", "INCR a%d\r\n",
			"SET a%d 1\r\nSET z%[1]d 1\r\n", "GET a%d\r\nMGET a0 z%[1]d\r\n", "INCR a%d\r\nGET z%[1]d\r\n",
			"SET a%d 1\r\nEXPIRE a%[1]d 100\r\n", "INCR a%d\r\nPEXPIRE a%[1]d 100000\r\n",
		} {
			var pipeline string
			for i := range n {
				pipeline += fmt.Sprintf(commands, i)
			}
			began := time.Now()
			c.send(pipeline)
			require.NotContains(t, c.answers(strings.Count(pipeline, "\n")), "-")
			require.Less(t, time.Since(began), n/10*roundTrip, commands)
		}
		require.Equal(t, "$1\r\n2\r\n", c.do("GET a7"))
		require.Regexp(t, `^:(99|100)\r`, c.do("TTL a7"))
	})
}

// As transactions, the pipelines of all connections would take turns.
func TestU40PipelinesOnHotKeys(t *testing.T) {
	for _, keys := range [][]string{{"a", "z"}, {"a", "b", "c", "x", "y", "z"}} {
		synctest.Test(t, func(t *testing.T) {
			address := serveTwoRanges(t)
			const connections, rounds = 64, 20
			const roundTrip = 10 * time.Millisecond
			pipeline := "INCR " + strings.Join(keys, "\r\nINCR ") + "\r\n"
			began := time.Now()
			var clients sync.WaitGroup
			for range connections {
				c := dial(t, "tcp", address)
				clients.Go(func() {
					for range rounds {
						c.send(pipeline)
						assert.NotContains(t, c.answers(len(keys)), "-")
					}
				})
			}
			clients.Wait()
			require.Less(t, time.Since(began), time.Duration(3*rounds*len(keys))*roundTrip)
			require.Equal(t, fmt.Sprintf(":%d\r\n", connections*rounds+1), dial(t, "tcp", address).do("INCR z"))
		})
	}
}

// The first write may take effect after its timeout, so the later ones must not take effect at all.
func TestU40NoWriteFollowsAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := serveDistant(t, &gate{}, 2*time.Millisecond)
		c, link := dial(t, "tcp", d.address), d.cluster.ClientLink(d.cluster.Nodes[0])
		require.Equal(t, "+OK\r\n", c.do("SET a 0"))
		require.NoError(t, c.SetDeadline(time.Time{}))
		link.Cut()
		c.send("SET a 1\r\nSET a 2\r\nSET b 2\r\nMULTI\r\nSET a 3\r\nEXEC\r\n")
		require.Contains(t, c.answer(), "-ERR it is not known whether")
		link.Heal()
		require.Equal(t, 3, strings.Count(c.answers(5), "an earlier write of the pipeline"))
		require.Equal(t, "$-1\r\n", c.do("GET b"))
		require.Equal(t, "+OK\r\n", c.do("SET b 4"), "the next pipeline")
	})
}

// Without the flag that older leaseholders refuse, the commands of a call have one timestamp.
func TestPipelinesBeforeTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := locustest.New(t)
		old := func() version.Number { return version.SafeDefaults - 1 }
		_, address := serveFrom(t, cluster, client.KeyspaceOptions{}, redisdoor.Options{ClusterVersion: old})
		cluster.ClientLink(cluster.Nodes[0]).Delay(time.Millisecond)
		ks := cluster.DB.Keyspace("redis")
		w, err := ks.Watch(t.Context(), ks.All())
		require.NoError(t, err)
		defer w.Close()

		c := dial(t, "tcp", address)
		c.send(strings.Repeat("INCR a\r\n", 100))
		require.NotContains(t, c.answers(100), "-")
		changes := 0
		for change, err := range w.Changes() {
			require.NoError(t, err)
			changes++
			if string(change.Value) == "100" {
				break
			}
		}
		require.Less(t, changes, 100)
	})
}
