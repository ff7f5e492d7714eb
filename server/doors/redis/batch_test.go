//go:build integration

package redisdoor_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server/doors"
	"github.com/locuskv/locus/server/doors/doorstest"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// distant is a door whose requests to the cluster take a while.
type distant struct {
	*redisdoor.Door
	cluster *locustest.Cluster
	pool    *doors.Client
	address string
}

func serveDistant(t *testing.T, g *gate, delay time.Duration) distant {
	d := distant{cluster: doorstest.Start(t)}
	d.pool = doors.NewClient(client.Options{Addrs: d.cluster.Addrs(), Dial: simnet.Dial(t)}, g)
	d.cluster.ClientLink(d.cluster.Nodes[0]).Delay(delay / 2)
	d.Door, d.address = serveFrom(t, d.cluster, client.KeyspaceOptions{}, redisdoor.Options{Client: d.pool})
	return d
}

// TestPipelineOnOneKey: with a round trip for each command, the pipeline outlasts the timeout of go-redis, which sends it again.
func TestPipelineOnOneKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, "tcp", serveDistant(t, &gate{}, 5*time.Millisecond).address)
		require.NoError(t, c.SetReadDeadline(time.Now().Add(3*time.Second)))
		c.send(strings.Repeat("INCR a\r\nEXPIRE a 100\r\n", 1500) + strings.Repeat("DECR b\r\n", 1500))
		for i := range 1500 {
			require.Equal(t, fmt.Sprintf(":%d\r\n:1\r\n", i+1), c.answers(2))
		}
		for i := range 1500 {
			require.Equal(t, fmt.Sprintf(":-%d\r\n", i+1), c.answer())
		}
	})
}

// TestBatchedCommandsStayApart: a pipeline has the replies that its commands have one by one.
func TestBatchedCommandsStayApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		address := serveDistant(t, &gate{}, 5*time.Millisecond).address
		for _, commands := range [][]string{
			{"SET a x", "SET a y", "INCR a", "INCRBY a z", "DEL a", "INCR a", "GET a", "INCR a", "SET a 7 GET", "INCR a", "DEL a"},
			{"SET a x", "SET a x", "SETRANGE a 524287 x", "APPEND a x", "SET a 1", "INCR a", "DEL a"}, // one exceeds a limit
			{"SET a x", "SET a x NX", "HELLO 3", "SET a x NX", "SET a x NX", "RESET", "DEL a"},
		} {
			c, want := dial(t, "tcp", address), ""
			for _, command := range commands {
				want += c.do(command)
			}
			c.send(strings.Join(commands, "\r\n") + "\r\nPING\r\n")
			require.Equal(t, want, c.answers(len(commands)))
		}
	})
}

// TestStopDuringLongPipeline: a node that stops must not begin commands for which it has no time left.
func TestStopDuringLongPipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := serveDistant(t, &gate{}, 5*time.Millisecond)
		c := dial(t, "tcp", d.address)
		const n = 2000
		c.send(strings.Repeat("INCRBYFLOAT a 1\r\n", n))
		require.Equal(t, "$1\r\n1\r\n", c.answer())
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		d.Close(ctx)
		d.pool.Close()
		done := 1
		for range n - 1 {
			if answer := c.answer(); answer[0] == '$' {
				done++
			} else {
				require.Regexp(t, "^-(ERR try again:|TRYAGAIN) the node is stopping", answer)
			}
		}
		require.Less(t, done, n)
		item, err := d.cluster.DB.Keyspace("redis").Get(t.Context(), []byte("a"))
		require.NoError(t, err)
		require.Equal(t, fmt.Sprint(done), string(item.Value))
	})
}

// TestReadsWhileKeyspaceIsReplaced: WATCH and MGET choose a timestamp and then read at it, which a keyspace that has taken
// the name in between refuses.
func TestReadsWhileKeyspaceIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := serveDistant(t, &gate{}, 5*time.Millisecond)
		ctx, db := t.Context(), d.cluster.DB
		require.NoError(t, db.CreateKeyspace(ctx, "restored-next", client.KeyspaceOptions{}))
		old, err := db.Keyspace("redis").Info(ctx)
		require.NoError(t, err)
		var readers sync.WaitGroup
		var replaced atomic.Bool
		defer readers.Wait()
		defer replaced.Store(true)
		for range 8 { // so that some are at each step
			for command, want := range map[string]string{"WATCH a": "+OK\r\n", "MGET a b": "*2\r\n$-1\r\n$-1\r\n"} {
				c := dial(t, "tcp", d.address)
				readers.Go(func() {
					for !replaced.Load() {
						answer, err := c.try("UNWATCH", command)
						if !assert.NoError(t, err) || !assert.Equal(t, want, answer, command) {
							return
						}
					}
				})
			}
			time.Sleep(2 * time.Millisecond)
		}
		time.Sleep(50 * time.Millisecond)
		err = db.RenameKeyspace(ctx, "restored-next", "redis", client.RenameOptions{Replace: old.ID})
		require.NoError(t, err)
	})
}

// A plain SET is a put, and every put is a change for watches, triggers, window jobs and sinks.
func TestEveryPipelinedSetIsAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := serveDistant(t, &gate{}, 5*time.Millisecond)
		c := dial(t, "tcp", d.address)
		ks := d.cluster.DB.Keyspace("redis")
		w, err := ks.Watch(t.Context(), ks.Prefix([]byte("sensor")))
		require.NoError(t, err)
		defer w.Close()
		var pipeline strings.Builder
		for i := range 100 {
			fmt.Fprintf(&pipeline, "SET sensor %d\r\n", i)
		}
		c.send(pipeline.String())
		require.Equal(t, strings.Repeat("+OK\r\n", 100), c.answers(100))
		changes := 0
		for change, err := range w.Changes() {
			require.NoError(t, err)
			changes++
			if string(change.Value) == "99" {
				break
			}
		}
		require.Equal(t, 100, changes)
	})
}
