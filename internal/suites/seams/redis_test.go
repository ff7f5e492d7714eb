//go:build integration

package seams

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/locustest"
	"github.com/locuskv/locus/server"
)

// redisRow promises that a command takes effect exactly if its reply says so, that EXEC returns null if a watched key has
// changed, and that a SCAN skips no key. Redis's protocol can't name a cluster, so a client that has lost its connection
// goes on with whichever one it reaches.
var redisRow = &row{
	name:      "redis",
	configure: func(o *server.Options) { o.RedisListen, o.RedisKeyspace = "127.0.0.1:0", "redis" },
	run:       runRedis,
	expect: expectations{
		restore:       goesOn,
		rename:        goesOn,
		recreate:      goesOn,
		flush:         goesOn,
		recovery:      goesOn,
		rebuild:       goesOn,
		fullDisk:      goesOn,
		quota:         goesOn,
		rateLimit:     goesOn,
		revokedGrant:  endsWith("^NOPERM"),
		expiredToken:  endsWith("^NOAUTH.*(expired at|has expired)"),
		endedActivity: endsWith("broken pipe|EOF|reset"), // the row's client does not reconnect
		merge:         goesOn,
		erasure:       goesOn,
		dayApart:      goesOn,
	},
}

func runRedis(c *cell) error {
	conn, late := dialRedis(c, c.cluster.Nodes[0]), dialRedis(c, c.cluster.Nodes[0])
	require.Equal(c, "OK", conn.must("MSET count 0 watched before scan/1 1 scan/2 2"))
	cursor, first, _ := strings.Cut(conn.must("SCAN 0 MATCH scan/* COUNT 1"), " ")
	require.Equal(c, "scan/1", first)
	require.Equal(c, "OK", conn.must("WATCH scan/1"))

	count := 0
	c.event(func() {
		if c.column == dayApart {
			return
		}
		// Only the last node can write while the survivor of a recovery is cut off.
		writer := late
		if c.column == recovery {
			writer = dialRedis(c, c.cluster.Nodes[2])
		}
		count = writer.increment(10)
		if !c.column.refuses && c.column != recovery {
			require.Equal(c, "OK OK", late.must("SET watched meanwhile")+" "+late.must("WATCH watched"))
		}
	})
	if c.column.rewinds || c.column.empties {
		count = 0
	}
	replaced := c.column == restore || c.column == rename || c.column == recreate

	restarted := c.column == rebuild || c.column == dayApart
	if restarted {
		_, err := conn.do("PING")
		require.Error(c, err, "the client must notice that its WATCH is gone")
		conn = dialRedis(c, c.cluster.Nodes[0])
	}
	rest, err := conn.do("SCAN " + cursor + " MATCH scan/*")
	switch {
	case replaced:
		require.ErrorContains(c, err, "the keyspace has been replaced")
	case restarted:
		require.ErrorContains(c, err, "invalid cursor")
	case err != nil:
		return err
	case c.column == flush:
		require.Equal(c, "0 ", rest)
	default:
		require.Equal(c, "0 scan/2", rest)
	}

	// The key that conn watches was never written again, but a restore writes all keys.
	require.Equal(c, !replaced && !c.column.empties, conn.exec(), "whether the EXEC ran")
	if replaced || c.column.empties {
		require.False(c, late.exec(), "the value that was watched is gone")
	}
	require.Equal(c, strconv.Itoa(count+1), conn.must("INCR count"))
	require.Equal(c, strconv.Itoa(count+1), c.get("count"))
	return nil
}

// redisConn is a connection of the row's user.
type redisConn struct {
	c *cell
	net.Conn
	in *bufio.Reader
}

func dialRedis(c *cell, n *locustest.Node) redisConn {
	conn, err := c.programs.Dial(c.ctx, nil, n.RedisAddr())
	require.NoError(c, err)
	socket := conn
	c.spawn(func() error { <-c.ctx.Done(); return socket.Close() })
	if c.column.permissions {
		ca, err := os.ReadFile(c.cluster.CA())
		require.NoError(c, err)
		config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
		require.True(c, config.RootCAs.AppendCertsFromPEM(ca))
		conn = tls.Client(conn, config)
	}
	r := redisConn{c, conn, bufio.NewReader(conn)}
	require.Equal(c, "OK", r.must("AUTH default "+strconv.Quote(c.token)))
	return r
}

// increment sends a pipeline of n INCRs, and returns how many of them say that they took effect.
func (r redisConn) increment(n int) (done int) {
	_, err := io.WriteString(r, strings.Repeat("INCR count\r\n", n))
	require.NoError(r.c, err)
	refusal := map[*column]string{
		fullDisk: "^OOM .*disk", quota: "^OOM .*quota", rateLimit: "^(ERR try again:|TRYAGAIN) .*limit of 1 requests",
	}[r.c.column]
	for i := range n {
		_, err := r.reply()
		if err == nil {
			done++
			continue
		}
		require.NotEmpty(r.c, refusal, "%v", err)
		require.Regexp(r.c, refusal, err.Error())
		require.False(r.c, i == 0 && strings.HasPrefix(err.Error(), "TRYAGAIN"), "go-redis would repeat the pipeline")
	}
	return done
}

// exec reports whether a transaction runs.
func (r redisConn) exec() bool {
	require.Equal(r.c, "OK QUEUED", r.must("MULTI")+" "+r.must("SET result 1"))
	return r.must("EXEC") == "OK"
}

func (r redisConn) must(command string) string {
	reply, err := r.do(command)
	require.NoError(r.c, err, command)
	return reply
}

func (r redisConn) do(command string) (string, error) {
	if _, err := io.WriteString(r, command+"\r\n"); err != nil {
		return "", err
	}
	return r.reply()
}

// reply reads a reply whose strings have no line ends. It joins the elements of an array with spaces, and null is empty.
func (r redisConn) reply() (string, error) {
	line, err := r.in.ReadString('\n')
	if err != nil {
		return "", err
	}
	kind, text := line[0], strings.TrimSpace(line[1:])
	n, _ := strconv.Atoi(text) // only strings and arrays have a length
	switch {
	case kind == '-':
		return "", errors.New(text)
	case kind == '+' || kind == ':':
		return text, nil
	case n < 0:
		return "", nil
	case kind == '$':
		line, err = r.in.ReadString('\n')
		return strings.TrimSpace(line), err
	case kind != '*':
		return "", fmt.Errorf("unknown reply %q", line)
	}
	elements := make([]string, n)
	for i := range elements {
		if elements[i], err = r.reply(); err != nil {
			return "", err
		}
	}
	return strings.Join(elements, " "), nil
}
