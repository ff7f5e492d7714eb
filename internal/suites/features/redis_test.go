package features

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/bench/salesapp"
	"github.com/locuskv/locus/server/doors/doorstest"
)

// TestRedis uses strings, expiry, functions and transactions through Redis's protocol, on keys in two ranges. The
// integration tests of server/doors/redis test the details.
func TestRedis(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := doorstest.Start(t), t.Context()
		ks := c.DB.Keyspace("default")
		_, err := ks.Split(ctx, []byte("m"))
		require.NoError(t, err)
		conn, err := c.Dial(ctx, c.Nodes[0].RedisAddr())
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, conn.SetDeadline(time.Now().Add(time.Minute)))
		expect := func(commands, want string) {
			t.Helper()
			_, err := io.WriteString(conn, commands+"\r\n")
			require.NoError(t, err)
			got := make([]byte, len(want)+2)
			n, err := io.ReadFull(conn, got)
			require.Equal(t, want+"\r\n", string(got[:n]), commands)
			require.NoError(t, err)
		}

		expect("SET session active EX 1", "+OK")
		expect("GET session", "$6\r\nactive")
		time.Sleep(2 * time.Second)
		expect("GET session", "$-1")

		expect("INCR visits", ":1")
		expect("FCALL counter 1 visits 5", ":6")
		expect("DEL visits missing", ":1")

		// An app's procedure has no key, and still writes.
		require.NoError(t, salesapp.Tickets.Deploy(ctx, c.DB, 0))
		const sale = ` 0 '{"tenant":0,"seat":1,"buyer":"ann"}'`
		expect("FCALL_RO tickets:sell-seats"+sale, "-ERR Can not execute a script with write flag using *_ro command.")
		expect("FCALL_RO tickets:count-seats"+sale, ":0")
		expect("FCALL_RO square 0 12", ":144")

		const transfer = "MULTI\r\nDECR ann\r\nINCR zoe\r\nEXEC"
		const queued = "+OK\r\n+QUEUED\r\n+QUEUED\r\n"
		expect("MSET ann 5 zoe 0", "+OK")
		expect(transfer, queued+"*2\r\n:4\r\n:1")

		// A write by another client aborts a transaction that watches the key.
		expect("WATCH ann", "+OK")
		_, err = ks.Put(ctx, []byte("ann"), []byte("9"))
		require.NoError(t, err)
		expect(transfer, queued+"*-1")
		expect("MGET ann zoe", "*2\r\n$1\r\n9\r\n$1\r\n1")
	})
}
