//go:build integration

package redisdoor_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/structures/redis"
	"github.com/locuskv/locus/server/doors/doorstest"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// spread is a keyspace whose keys are spread over four ranges.
var spread = client.KeyspaceOptions{Partition: client.PartitionHash, SplitInto: 4}

// eachLayout runs a test with the keys of {t} in one group, and in several ranges.
func eachLayout(t *testing.T, test func(t *testing.T, d *redisdoor.Door, address string)) {
	for name, o := range map[string]client.KeyspaceOptions{"group": tags, "ranges": spread} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, address := serve(t, o, redisdoor.Options{Stall: time.Minute})
				test(t, d, address)
			})
		})
	}
}

// try sends lines of text together, and returns the answer to the last one. Any goroutine may call it.
func (c *conn) try(lines ...string) (answer string, err error) {
	_, err = c.Write([]byte(strings.Join(lines, "\r\n") + "\r\n"))
	for i := 0; err == nil && i < len(lines); i++ {
		if answer, err = readAnswer(c.in); err == nil && answer[0] == '-' {
			err = fmt.Errorf("%s: %s", lines[i], answer)
		}
	}
	return answer, err
}

// exec runs lines of text as a transaction, and returns the answer to EXEC.
func (c *conn) exec(lines ...string) string {
	c.t.Helper()
	_, err := c.try(append([]string{"MULTI"}, lines...)...)
	require.NoError(c.t, err)
	return c.do("EXEC")
}

// valuesOf returns the elements of an array whose values have no spaces. A missing value is "nil".
func valuesOf(answer string) (values []string) {
	for _, line := range strings.Fields(answer)[1:] {
		if line == "$-1" {
			values = append(values, "nil")
		} else if line[0] != '$' {
			values = append(values, line)
		}
	}
	return values
}

// each repeats a format for the numbers below n.
func each(n int, format string) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprintf(format, i)
	}
	return all
}

// TestReadersSeeWholeWrites: MGET and EXISTS see all of an MSET, a DEL or a RENAME, or none of it. With a separate read for each
// key they see parts.
func TestReadersSeeWholeWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, spread, redisdoor.Options{})
		const n = 200 // more than are read at a time
		keys := strings.Join(each(n, "k%d"), " ")
		group, ctx := errgroup.WithContext(t.Context())
		writer, written := dial(t, "tcp", address), make(chan struct{})
		require.Equal(t, "+OK\r\n", writer.do("SET a 1"))
		group.Go(func() (err error) {
			defer close(written)
			for i := 0; i < 15 && err == nil && ctx.Err() == nil; i++ {
				mset := "MSET " + strings.Join(each(n, "k%d "+strconv.Itoa(i)), " ")
				_, err = writer.try(mset, "RENAME a b", "RENAME b c", "RENAME c a", "DEL "+keys)
			}
			return err
		})
		for command, whole := range map[string]func(answer string) bool{
			"MGET " + keys:   func(a string) bool { v := valuesOf(a); return strings.Join(v, "") == strings.Repeat(v[0], n) },
			"EXISTS " + keys: func(a string) bool { return a == ":0\r\n" || a == fmt.Sprintf(":%d\r\n", n) },
			"EXISTS a b c":   func(a string) bool { return a == ":1\r\n" },
		} {
			reader := dial(t, "tcp", address)
			group.Go(func() error {
				for {
					answer, err := reader.try(command)
					if err != nil || !whole(answer) {
						return fmt.Errorf("%.20s returned %.400q, error %v", command, answer, err)
					}
					select {
					case <-written:
						return nil
					default:
					}
				}
			})
		}
		require.NoError(t, group.Wait())
	})
}

// TestBank: transfers that read with WATCH and write with MULTI keep the total of accounts in several ranges.
func TestBank(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, spread, redisdoor.Options{})
		const (
			accounts  = 6
			clients   = 4
			transfers = 20
		)
		names := each(accounts, "account%d")
		c := dial(t, "tcp", address)
		require.Equal(t, "+OK\r\n", c.do("MSET "+strings.Join(each(accounts, "account%d 1000"), " ")))
		var group errgroup.Group
		for range clients {
			c := dial(t, "tcp", address)
			group.Go(func() error {
				for done := 0; done < transfers; {
					pair, amount := rand.Perm(accounts), 1+rand.IntN(9)
					from, to := names[pair[0]], names[pair[1]]
					answer, err := c.try("WATCH "+from+" "+to, "MGET "+from+" "+to)
					if err != nil {
						return err
					}
					var a, b int
					if _, err := fmt.Sscan(strings.Join(valuesOf(answer), " "), &a, &b); err != nil {
						return err
					}
					answer, err = c.try("MULTI", fmt.Sprint("SET ", from, " ", a-amount), fmt.Sprint("SET ", to, " ", b+amount), "INCR transfers", "EXEC")
					if err != nil {
						return err
					}
					if answer != "*-1\r\n" {
						done++
					}
				}
				return nil
			})
		}
		require.NoError(t, group.Wait())
		total := 0
		for _, value := range valuesOf(c.do("MGET " + strings.Join(names, " "))) {
			balance, err := strconv.Atoi(value)
			require.NoError(t, err)
			total += balance
		}
		require.Equal(t, accounts*1000, total)
		require.Equal(t, []string{strconv.Itoa(clients * transfers)}, valuesOf(c.do("MGET transfers")))
	})
}

// TestOneMSETNXWins: of the clients that want overlapping keys, exactly one gets all of its keys.
func TestOneMSETNXWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, spread, redisdoor.Options{})
		var clients []*conn
		for range 6 {
			clients = append(clients, dial(t, "tcp", address))
		}
		for round := range 5 {
			for i, c := range clients {
				c.send(fmt.Sprintf("MSETNX own%d:%d 1 shared%d 1\r\n", round, i, round))
			}
			answers := ""
			for _, c := range clients {
				answers += c.answer()
			}
			require.Equal(t, 1, strings.Count(answers, ":1"), answers)
			require.Equal(t, len(clients)-1, strings.Count(answers, ":0"), answers)
			require.Len(t, valuesOf(clients[0].do(fmt.Sprintf("KEYS own%d:*", round))), 1)
		}
	})
}

// TestWatchSeesEveryChange: EXEC does nothing after any change of a watched key, even one that leaves no record behind.
func TestWatchSeesEveryChange(t *testing.T) {
	eachLayout(t, func(t *testing.T, _ *redisdoor.Door, address string) {
		c, other := dial(t, "tcp", address), dial(t, "tcp", address)
		for _, test := range []struct{ before, change string }{
			{"SET {t}w 1", "SET {t}w 1"}, {"SET {t}w 1", "DEL {t}w"}, {"SET {t}w 1", "EXPIRE {t}w 100"}, {"SET {t}w 1", "RENAME {t}w {t}x"},
			{"DEL {t}w", "SET {t}w 1"}, {"DEL {t}w", "SET {t}w 1;DEL {t}w"}, {"DEL {t}w", "MULTI;SET {t}w 1;DEL {t}w;EXEC"},
			{"DEL {t}w", "MSET {t}x 1 {t}y 1 {t}w 1;DEL {t}y {t}x {t}w"}, {"DEL {t}w", "SET {t}w 1 PX 1"},
		} {
			for _, changes := range []bool{false, true} {
				_, err := c.try(test.before, "WATCH {t}w {t}untouched")
				require.NoError(t, err)
				want := "*1\r\n+OK\r\n"
				if changes {
					_, err = other.try(strings.Split(test.change, ";")...)
					require.NoError(t, err)
					want = "*-1\r\n"
				}
				require.Equal(t, want, c.exec("SET {t}result "+strconv.FormatBool(changes)), test)
			}
			require.Equal(t, "$5\r\nfalse\r\n", c.do("GET {t}result"), test)
		}

		// The key has to outlive WATCH, however slow the machine is.
		for ttl, alive := 50, ""; alive != ":1\r\n"; ttl *= 2 {
			var err error
			alive, err = c.try("UNWATCH", fmt.Sprint("SET {t}w 1 PX ", ttl), "WATCH {t}w", "EXISTS {t}w")
			require.NoError(t, err)
		}
		require.Eventually(t, func() bool { return other.do("EXISTS {t}w") == ":0\r\n" }, time.Minute, 5*time.Millisecond)
		require.Equal(t, "*-1\r\n", c.exec("SET {t}result expired"))
	})
}

// TestLargeMulti: MULTI holds what a transaction can write. Beyond that, EXEC fails and writes nothing.
func TestLargeMulti(t *testing.T) {
	eachLayout(t, func(t *testing.T, d *redisdoor.Door, address string) {
		c, free := dial(t, "tcp", address), d.Free()
		const n = 10_000
		value := strings.Repeat("v", 100)
		require.Regexp(t, "^-ERR .*more than the limit of 2097152", c.exec(each(2*n, "SET {t}%d "+value)...))
		require.Regexp(t, "^-ERR .*more than the limit of 2097152", c.exec(each(n, "SETRANGE {t}%d 500000 x")...))
		require.Regexp(t, "^-ERR .*more than the limit of 20000", c.exec(append(each(2*n, "GET {t}%d"), "GET other")...))
		require.Equal(t, ":0\r\n", c.do("DBSIZE"))
		answer := c.exec(each(n, "SET {t}%d "+value+" PX 3600000")...)
		require.Equal(t, n, strings.Count(answer, "+OK"), "%.200s", answer)
		require.Equal(t, ":10000\r\n", c.do("DBSIZE"))
		require.Eventually(t, func() bool { return d.Free() == free }, time.Minute, time.Millisecond)
	})
}

// TestLimitsAbortMulti: Redis runs the other commands of a transaction if one fails. A command that fails only because of a limit
// of Locus must not leave such a partial result.
func TestLimitsAbortMulti(t *testing.T) {
	eachLayout(t, func(t *testing.T, _ *redisdoor.Door, address string) {
		c, long := dial(t, "tcp", address), strings.Repeat("v", 512<<10+1)
		for _, command := range [][]string{
			{"SET", "{t}b", long}, {"MSET", "{t}b", "1", "{t}c", long}, {"SETRANGE", "{t}b", "524288", "x"},
			{"SET", long[:4097], "1"}, {"RENAME", "{t}a", long[:4097]}, {"GET", ""},
		} {
			require.Equal(t, "+OK\r\n+QUEUED\r\n", c.do("MULTI")+c.do("SET {t}a 1"))
			c.send(bulk(command...))
			require.Regexp(t, "^-ERR (value length|the key) ", c.answer())
			require.Contains(t, c.do("EXEC"), "-EXECABORT ")
		}
		require.Equal(t, ":524288\r\n", c.do("SETRANGE {t}full 524287 x"))
		require.Equal(t, "-ERR value length is 524289, more than the limit of 524288\r\n", c.exec("SET {t}a 1", "APPEND {t}full x"))
		require.Equal(t, "$-1\r\n", c.do("GET {t}a"))
	})
}

// TestLargeDelete: DEL works beyond the limits of a transaction.
func TestLargeDelete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, spread, redisdoor.Options{})
		c := dial(t, "tcp", address)
		const n = 600 // the keys have more than 2 MiB
		keys := each(n, strings.Repeat("k", 4000)+"%d")
		for _, key := range keys {
			c.send(bulk("SET", key, "1"))
		}
		for range n {
			require.Equal(t, "+OK\r\n", c.answer())
		}
		c.send(bulk(append([]string{"DEL", "none"}, keys...)...))
		require.Equal(t, ":600\r\n", c.answer())
		require.Equal(t, ":0\r\n", c.do("DBSIZE"))
	})
}

// TestUnknownCommandOfALeaseholder: a leaseholder that does not know a command, as one of an older release, must write nothing,
// and the door must then run the commands itself.
func TestUnknownCommandOfALeaseholder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := doorstest.Start(t)
		key := []byte(t.Name())
		r := redis.Request{Commands: [][][]byte{{[]byte("set"), key, key}, {[]byte("future"), key}}}
		_, err := client.NewFunc[[]byte, []byte](redis.Function, client.Raw).Call(t.Context(), node.DB.Keyspace("default").Group(key), r.Encode())
		require.True(t, redisdoor.NeedsTransaction(err), err)
		require.False(t, redisdoor.NeedsTransaction(&client.AmbiguousError{Cause: err}))
		_, err = node.DB.Keyspace("default").Get(t.Context(), key)
		require.ErrorIs(t, err, client.ErrNotFound)
	})
}

// TestFewSlots: transactions that read more keys than the door reads at a time do not wait for each other for ever.
func TestFewSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, address := serve(t, spread, redisdoor.Options{MaxReads: 2})
		var group errgroup.Group
		for range 4 {
			c := dial(t, "tcp", address)
			group.Go(func() error {
				_, err := c.try("MULTI", "INCR a", "INCR b", "INCR c", "INCR d", "INCR e", "EXEC")
				return err
			})
		}
		require.NoError(t, group.Wait())
		require.Equal(t, []string{"4", "4"}, valuesOf(dial(t, "tcp", address).do("MGET a e")))
	})
}
