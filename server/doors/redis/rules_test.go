//go:build integration

package redisdoor_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/protocol/connlimit"
	"github.com/locuskv/locus/internal/testutil/simnet"
	"github.com/locuskv/locus/server/doors/doorstest"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// TestOrder: commands of a pipeline run in batches, and still they and their answers have their order.
func TestOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		c := dial(t, "tcp", address)
		const n = 2000
		text, want := "", ""
		for i := range n {
			text += bulk("INCR", "counter") + bulk("APPEND", "text"+strconv.Itoa(i%7), "x") + bulk("ECHO", "e")
			want += fmt.Sprintf(":%d\r\n:%d\r\n$1\r\ne\r\n", i+1, i/7+1)
		}
		c.send(text)
		got := ""
		for range 3 * n {
			got += c.answer()
		}
		require.Equal(t, want, got)
	})
}

// TestManyClients: INCR is atomic, whoever calls it.
func TestManyClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		var clients sync.WaitGroup
		for range 8 {
			c := dial(t, "tcp", address)
			clients.Go(func() {
				for range 100 {
					_, _ = c.Write([]byte("INCR n\r\n"))
					_, _ = readAnswer(c.in)
				}
			})
		}
		clients.Wait()
		require.Equal(t, "$3\r\n800\r\n", dial(t, "tcp", address).do("GET n"))
	})
}

// TestLongCommands: a command that is longer than the door takes is read over, whatever its arguments are, and the
// connection goes on. A value above the limit of Locus is an error of its command alone.
func TestLongCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		c := dial(t, "tcp", address)
		c.send(bulk("SET", "a", strings.Repeat("v", 20<<20)) + bulk("SET", "a", strings.Repeat("v", 600<<10)) + bulk("SET", "a", strings.Repeat("v", 512<<10)))
		require.Contains(t, c.answer(), "-ERR the command is longer than")
		require.Contains(t, c.answer(), "-ERR value length")
		require.Equal(t, "+OK\r\n", c.answer())
		go func() { _, _ = c.Write([]byte("*1000000\r\n" + strings.Repeat("$0\r\n\r\n", 1_000_000))) }()
		require.Contains(t, c.answer(), "-ERR the command is longer than")
		require.Equal(t, ":524288\r\n", c.do("STRLEN a"))
		require.Eventually(t, func() bool { return d.Free() == 256<<20 }, time.Minute, time.Millisecond)
	})
}

// TestMemory: the commands and answers of all connections together are bounded. What has no room is refused, and what is
// done makes room.
func TestMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 1 << 20
		d, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{MaxBytes: limit})
		holds, other := dial(t, "tcp", address), dial(t, "tcp", address)
		// The client begins a command of 700 KiB and sends no more of it.
		holds.send("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$700000\r\n")
		require.Eventually(t, func() bool { return d.Free() < limit-700_000 }, time.Minute, time.Millisecond)
		other.send(bulk("SET", "b", strings.Repeat("v", 400_000)))
		require.Contains(t, other.answer(), "-TRYAGAIN")
		require.Equal(t, "+OK\r\n", other.do("SET b 1"))
		require.NoError(t, holds.Close())
		require.Eventually(t, func() bool { return d.Free() == limit }, time.Minute, time.Millisecond)
		other.send(bulk("SET", "b", strings.Repeat("v", 400_000)))
		require.Equal(t, "+OK\r\n", other.answer())
	})
}

// TestSilentClients: a client that stops in the middle of a command is cut off after some time, and one that sends nothing
// between two commands is not.
func TestSilentClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{Stall: 100 * time.Millisecond})
		idle, stuck := dial(t, "tcp", address), dial(t, "tcp", address)
		require.Equal(t, "+PONG\r\n", idle.do("PING"))
		stuck.send("*2\r\n$4\r\nECHO\r\n$5\r\nab")
		_, err := stuck.in.ReadByte()
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, "+PONG\r\n", idle.do("PING"))
		// An empty line is no beginning of a command.
		idle.send("\r\n*0\r\n")
		stuck = dial(t, "tcp", address)
		stuck.send("*1\r\n")
		_, err = stuck.in.ReadByte()
		require.ErrorIs(t, err, io.EOF)
		require.Equal(t, "+PONG\r\n", idle.do("PING"))
	})
}

// TestSlowReader: the answers that wait for a client are bounded, and a client that takes none is cut off. Both give back
// their memory.
func TestSlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, reads = 64 << 20, 64
		d, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{MaxBytes: limit, MaxReads: reads, Stall: time.Second})
		c := dial(t, "tcp", address)
		c.send(bulk("SET", "a", strings.Repeat("v", 500<<10)))
		require.Equal(t, "+OK\r\n", c.answer())
		lowest := d.Free()
		c.send(strings.Repeat(bulk("GET", "a"), 900)) // 450 MB of answers
		for cut := false; !cut; cut = d.Free() == limit {
			lowest = min(lowest, d.Free())
			time.Sleep(time.Millisecond)
		}
		// Values that are read at the moment come on top of the bound.
		require.Greater(t, lowest, int64(limit-redisdoor.MaxUnsent-reads<<10*513))
		n, err := io.Copy(io.Discard, c.in)
		require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "the door has closed the connection")
		require.Less(t, n, int64(900*500<<10), "not all answers came")
	})
}

// Unread replies filled the share of their owner, whose other connections were then refused.
func TestU36UnreadPipelinesStarveNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 64 << 20
		d, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{MaxBytes: limit})
		c, value := dial(t, "tcp", address), strings.Repeat("v", 500<<10)
		c.send(bulk("SET", "a", value))
		require.Equal(t, "+OK\r\n", c.answer())
		for range 20 {
			dial(t, "tcp", address).send(strings.Repeat(bulk("GET", "a"), 100))
			time.Sleep(100 * time.Millisecond)
			require.Greater(t, d.Free(), int64(-limit/2))
		}

		c.send(strings.Repeat(bulk("GET", "a"), 20))
		for range 20 {
			require.Greater(t, len(c.answer()), len(value))
		}
	})
}

// TestMaxConns: a client too many is told so, in the words by which clients know it.
func TestMaxConns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{Connections: connlimit.New(1)})
		first := dial(t, "tcp", address)
		require.Equal(t, "+PONG\r\n", first.do("PING"))
		second := dial(t, "tcp", address)
		require.Equal(t, "-ERR max number of clients reached\r\n", second.answer())
		require.NoError(t, first.Close())
		require.Eventually(t, func() bool {
			c, err := simnet.Dial(t)(t.Context(), address)
			require.NoError(t, err)
			defer c.Close()
			_, _ = c.Write([]byte("PING\r\n"))
			b := make([]byte, 1)
			_, _ = c.Read(b)
			return b[0] == '+'
		}, time.Minute, time.Millisecond)
	})
}

// TestAbandonedWrites: a node is frozen, and a client gives up on a write to it and makes a newer one elsewhere. When the
// node goes on, it must not put the old value over the new one. The door asks the kernel for its backlog, so the test needs
// real sockets.
func TestAbandonedWrites(t *testing.T) {
	node := doorstest.Start(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	_, err = node.DB.Keyspace("default").Put(t.Context(), []byte("abandoned"), []byte("new"))
	require.NoError(t, err)
	for range 50 {
		c, err := net.Dial("tcp", l.Addr().String())
		require.NoError(t, err)
		_, err = c.Write([]byte("SET abandoned old\r\nINCR abandoned\r\nMULTI\r\nSET abandoned old\r\nEXEC\r\n"))
		require.NoError(t, err)
		require.NoError(t, c.Close())
	}
	reaches := doorstest.Connect(t, client.Options{Addrs: node.Addrs()})
	defer reaches.Close()
	d := redisdoor.New(redisdoor.Options{Client: reaches})
	go func() { _ = d.Serve(l) }() // the node goes on
	last := dial(t, "tcp", l.Addr().String())
	require.Equal(t, "+PONG\r\n", last.do("PING"))
	d.Close(t.Context())
	item, err := node.DB.Keyspace("default").Get(t.Context(), []byte("abandoned"))
	require.NoError(t, err)
	require.Equal(t, "new", string(item.Value))
}

// TestLongValues: whatever would make a value too long names the limit of Locus. A user can't raise proto-max-bulk-len.
func TestLongValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		c, long := dial(t, "tcp", address), strings.Repeat("v", 600_001)
		require.Equal(t, "+OK\r\n", c.do("SET a v"))
		for _, command := range [][]string{{"SET", "a", long}, {"SET", "a", long, "EX", "9"}, {"MSET", "a", long}, {"APPEND", "a", long[1:]}, {"SETRANGE", "a", "600000", "x"}} {
			c.send(bulk(command...))
			require.Equal(t, "-ERR value length is 600001, more than the limit of 524288\r\n", c.answer(), command[0])
		}
		require.Equal(t, "-ERR value length is 9223372036854775807, more than the limit of 524288\r\n", c.do("SETRANGE a 9223372036854775807 xx"))
	})
}

// TestClientOfNodes: a client of Locus that was given this port says so.
func TestClientOfNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		_, err := client.Open(simnet.Context(t), client.Options{Addrs: []string{address}})
		require.ErrorContains(t, err, "no connection to "+address+": it is the address of a Redis port, not that of a node's --listen")
	})
}

// TestScan: a scan returns every key once, in pages that begin where the last one ended. A cursor belongs to its node.
func TestScan(t *testing.T) {
	for name, o := range map[string]client.KeyspaceOptions{"range": {}, "hash": {Partition: client.PartitionHash}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, address := serve(t, o, redisdoor.Options{})
				c := dial(t, "tcp", address)
				for i := range 60 {
					require.Equal(t, "+OK\r\n", c.do(fmt.Sprintf("SET %s:%d 1", []string{"user", "order"}[i%2], i)))
				}
				for _, options := range []string{"", " COUNT 7", " MATCH user:* COUNT 3", " MATCH *:1?", " MATCH user:1"} {
					seen := map[string]bool{}
					cursor := "0"
					for page := 0; page == 0 || cursor != "0"; page++ {
						lines := strings.Split(c.do("SCAN "+cursor+options), "\r\n")
						cursor = lines[2]
						for i := 5; i < len(lines); i += 2 {
							require.False(t, seen[lines[i]], "%s came twice", lines[i])
							seen[lines[i]] = true
						}
					}
					require.Len(t, seen, map[string]int{"": 60, " COUNT 7": 60, " MATCH user:* COUNT 3": 30, " MATCH *:1?": 10, " MATCH user:1": 0}[options], options)
				}
				require.Contains(t, c.do("SCAN 17"), "-ERR invalid cursor")
			})
		})
	}
}

// TestFunctions: FCALL calls the functions of the cluster.
func TestFunctions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		c := dial(t, "tcp", address)
		require.Equal(t, ":5\r\n", c.do("FCALL counter 1 n 5"))
		require.Equal(t, ":9\r\n", c.do("FCALL counter 1 n 4"))
		require.Equal(t, ":144\r\n", c.do("FCALL square 0 12"))
		require.Contains(t, c.do("FCALL_RO counter 1 n 4"), "-ERR Can not execute a script with write flag")
		require.Equal(t, "$1\r\n9\r\n", c.do("GET n"))
		require.Contains(t, c.do("FCALL none 1 n 4"), `-ERR function "none"`)
		require.Contains(t, c.do("FCALL counter 1 n x"), "-ERR ")
		require.Contains(t, c.do("FCALL counter 2 n m 1"), "-ERR ")
	})
}

// A client may close without waiting for its replies. Only after a pause of the node does that mean that it gave up.
func TestWriteThenClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Delayed(false))
		other := dial(t, "tcp", address)
		require.Equal(t, "+OK\r\n", other.do("SET n 0"))
		for range 20 {
			c := dial(t, "tcp", address)
			c.send("INCR n\r\nMULTI\r\nINCR n\r\nEXEC\r\nINCR n\r\n")
			require.NoError(t, c.Close())
		}
		require.Eventually(t, func() bool { return other.do("GET n") == "$2\r\n60\r\n" }, time.Minute, 10*time.Millisecond)
	})
}

// A client that sends a whole pipeline before it reads deadlocks with a door that stops reading.
func TestPipelineLargerThanTheSockets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{Stall: time.Minute})
		c, free := dial(t, "tcp", address), d.Free()
		const n = 50_000
		padding := strings.Repeat("v", 1000)
		for i := range n {
			c.send(bulk("ECHO", padding+strconv.Itoa(n+i)))
		}
		for i := range n {
			require.Equal(t, "$1005\r\n"+padding+strconv.Itoa(n+i)+"\r\n", c.answer())
		}
		require.Equal(t, "+PONG\r\n", c.do("PING"))
		require.Eventually(t, func() bool { return d.Free() == free }, time.Minute, time.Millisecond)
	})
}

// TestBrowsers: a page of another website can make a browser send a request here, with any method if the page has pointed its
// own name at this machine. None of it is a command.
func TestBrowsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		for _, request := range []string{"SET /a HTTP/1.1\r\nHost: a\r\n\r\n", "POST / HTTP/1.1\r\n\r\nSET /a 1\r\n", "PUT x y\r\nHost: a\r\nSET /a 1\r\n"} {
			c := dial(t, "tcp", address)
			c.send(request)
			for err := error(nil); err == nil; {
				_, err = readAnswer(c.in)
			}
		}
		require.Equal(t, "$-1\r\n", dial(t, "tcp", address).do("GET /a"))
	})
}
