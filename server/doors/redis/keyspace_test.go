//go:build integration

package redisdoor_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/server/doors/doorstest"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// TestWholeKeyspace: KEYS refuses a long reply, DBSIZE and FLUSHALL need none, and FLUSHALL leaves other keyspaces alone.
func TestWholeKeyspace(t *testing.T) {
	for name, o := range map[string]client.KeyspaceOptions{"range": {SplitAt: [][]byte{[]byte("long2")}}, "hash": spread} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := doorstest.Start(t)
				d, address := serveFrom(t, node, o, redisdoor.Options{Stall: time.Minute})
				c, free := dial(t, "tcp", address), d.Free()
				elsewhere := []byte(t.Name())
				_, err := node.DB.Keyspace("default").Put(t.Context(), elsewhere, nil)
				require.NoError(t, err)
				_, err = c.try(append(each(4200, "SET long%d"+strings.Repeat("k", 4000)+" 1"), "MSET user:1 1 user:2 2 users 3")...)
				require.NoError(t, err)

				require.Equal(t, ":4203\r\n", c.do("DBSIZE"))
				require.Equal(t, "-ERR the matching keys have more than the limit of 16777216 bytes: use SCAN\r\n", c.do("KEYS *"))
				require.ElementsMatch(t, []string{"user:1", "user:2"}, valuesOf(c.do("KEYS user:*")))
				require.Contains(t, c.do("KEYS "+strings.Repeat("k", 4097)), "-ERR the pattern ")

				require.Equal(t, "+OK\r\n", c.do("FLUSHALL"))
				require.Equal(t, ":0\r\n*0\r\n", c.do("DBSIZE")+c.do("KEYS *"))
				_, err = node.DB.Keyspace("default").Get(t.Context(), elsewhere)
				require.NoError(t, err)
				require.Eventually(t, func() bool { return d.Free() == free }, time.Minute, time.Millisecond)
			})
		})
	}
}

func TestTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, client.KeyspaceOptions{}, redisdoor.Options{})
		c, before := dial(t, "tcp", address), time.Now().Truncate(time.Microsecond)
		var seconds, micros int64
		_, err := fmt.Sscan(strings.Join(valuesOf(c.do("TIME")), " "), &seconds, &micros)
		require.NoError(t, err)
		require.WithinRange(t, time.Unix(seconds, micros*1000), before, time.Now())
	})
}
