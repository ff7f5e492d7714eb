//go:build integration

package redisdoor_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/locuskv/locus/client"
	"github.com/locuskv/locus/internal/testutil/testflag"
	redisdoor "github.com/locuskv/locus/server/doors/redis"
)

// startRedis starts a real redis-server at a socket in the file system, and returns the socket's path.
func startRedis(t testing.TB) string {
	t.Helper()
	program := testflag.Program(t, "redis-server")
	dir, err := os.MkdirTemp("", "redis") // the path of a socket is short
	require.NoError(t, err)
	socket := filepath.Join(dir, "s")
	server := exec.Command(program, "--port", "0", "--unixsocket", socket, "--save", "", "--dir", dir)
	require.NoError(t, server.Start())
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
		_ = os.RemoveAll(dir)
	})
	require.Eventually(t, func() bool {
		c, err := net.Dial("unix", socket)
		if err == nil {
			_ = c.Close()
		}
		return err == nil
	}, time.Minute, time.Millisecond)
	return socket
}

// scripts are commands whose answers are those of Redis, byte for byte. Each script has keys of its own. GT and LT must
// not compare equal relative times, because the answer would depend on whether a millisecond has passed.
var scripts = map[string]string{
	"SET": `SET {t}a 1
		GET {t}a
		get {t}a
		GeT {t}none
		SET {t}a
		SET {t}a 2 NX
		SET {t}b 2 nx
		SET {t}a 3 XX
		SET {t}c 3 XX
		SET {t}a 4 NX XX
		SET {t}a 4 XX NX
		SET {t}a 4 GET
		SET {t}d 4 GET
		SET {t}d 5 NX GET
		SET {t}e 5 NX GET
		GET {t}d
		SET {t}f 5 XX GET
		GET {t}f
		SET {t}a 4 EX 100
		TTL {t}a
		SET {t}a 5 KEEPTTL
		TTL {t}a
		SET {t}a 5 KEEPTTL EX 5
		SET {t}a 5 EX 5 KEEPTTL
		SET {t}a 5 EX 5 PX 5
		SET {t}a 6
		TTL {t}a
		SET {t}a 6 EX
		SET {t}a 6 EX x
		SET {t}a 6 EX 0
		SET {t}a 6 EX -1
		SET {t}a 6 PX 0
		SET {t}a 6 EX 9223372036854775807
		SET {t}a 6 PX 9223372036854775807
		SET {t}a 6 EXAT 0
		SET {t}a 6 PXAT -5
		SET {t}a 6 EX 1.5
		SET {t}a 6 EX 010
		SET {t}a 7 EXAT 4102444800
		EXPIRETIME {t}a
		SET {t}a 7 PXAT 4102444800123
		PEXPIRETIME {t}a
		EXPIRETIME {t}a
		SET {t}a 8 PXAT 1
		GET {t}a
		SET {t}a 6 EX 5 EX 7
		SET {t}a 6 EX 5 FOO
		SET {t}a 6 FOO
		SET {t}a 6 NX EX 10 GET
		SET {t}a "with spaces" px 100400
		GET {t}a
		TTL {t}a
		SET {t}a ""
		GET {t}a
		STRLEN {t}a`,
	"other ways to set": `SETNX {t}a 1
		SETNX {t}a 2
		SETNX {t}a
		SETEX {t}a 100 v
		TTL {t}a
		SETEX {t}a x v
		SETEX {t}a 0 v
		SETEX {t}a -7 v
		SETEX {t}a 9223372036854775807 v
		PSETEX {t}a 100400 w
		TTL {t}a
		PSETEX {t}a 0 w
		PSETEX {t}a 100
		GETSET {t}a x
		TTL {t}a
		GETSET {t}b y
		GETSET {t}b
		GETDEL {t}b
		GETDEL {t}b
		GETDEL
		MSET {t}a 1 {t}b 2
		MSET {t}a 1 {t}b
		MSET {t}a
		MGET {t}a {t}none {t}b {t}a
		MGET
		MSETNX {t}a 7 {t}z 7
		MSETNX {t}y 7 {t}z 7
		MSETNX {t}y 7 {t}z
		MGET {t}a {t}y {t}z
		APPEND {t}a xyz
		APPEND {t}new abc
		APPEND {t}new
		GET {t}new
		EXPIRE {t}a 100
		APPEND {t}a !
		TTL {t}a
		SETRANGE {t}a 2 --
		GET {t}a
		TTL {t}a
		SETRANGE {t}pad 3 x
		GET {t}pad
		SETRANGE {t}pad -1 x
		SETRANGE {t}pad x x
		SETRANGE {t}pad 1 ""
		SETRANGE {t}nothing 5 ""
		EXISTS {t}nothing`,
	"numbers": `INCR {t}n
		INCR {t}n
		INCRBY {t}n 10
		DECR {t}n
		DECRBY {t}n 20
		INCRBY {t}n x
		INCRBY {t}n 1.5
		INCRBY {t}n " 1"
		INCRBY {t}n +1
		INCRBY {t}n -0
		INCRBY {t}n 9223372036854775808
		DECRBY {t}n -9223372036854775808
		INCRBY {t}n -9223372036854775808
		INCRBY {t}n
		SET {t}n 9223372036854775807
		INCR {t}n
		DECRBY {t}n -1
		SET {t}n -9223372036854775808
		DECR {t}n
		SET {t}n 010
		INCR {t}n
		SET {t}n ""
		INCR {t}n
		SET {t}n abc
		DECR {t}n
		SET {t}n 5 EX 100
		INCR {t}n
		TTL {t}n`,
	"floats": `INCRBYFLOAT {t}a 0.1
		INCRBYFLOAT {t}a 0.2
		GET {t}a
		INCRBYFLOAT {t}a -0.3
		SET {t}a 10.50 EX 100
		INCRBYFLOAT {t}a 0.1
		INCRBYFLOAT {t}a -5
		TTL {t}a
		SET {t}a 5.0e3
		INCRBYFLOAT {t}a 2.0E2
		INCR {t}a
		INCRBYFLOAT {t}a 1000.1
		INCRBYFLOAT {t}a .5
		INCRBYFLOAT {t}a +5.
		INCRBYFLOAT {t}a 010
		INCRBYFLOAT {t}a 0x10
		INCRBYFLOAT {t}a -0X1.8p1
		INCRBYFLOAT {t}a 1e30
		INCRBYFLOAT {t}b -1e-18
		INCRBYFLOAT {t}b 1e-17
		INCRBYFLOAT {t}b 1e-4000
		INCRBYFLOAT {t}c -0
		INCRBYFLOAT {t}c 1e4932
		INCRBYFLOAT {t}c 1e4932
		INCRBYFLOAT {t}d 1e4933
		INCRBYFLOAT {t}d 1e-5000
		INCRBYFLOAT {t}d 1e999999999999
		INCRBYFLOAT {t}d inf
		INCRBYFLOAT {t}d -Infinity
		INCRBYFLOAT {t}d nan
		INCRBYFLOAT {t}d ""
		INCRBYFLOAT {t}d " 1"
		INCRBYFLOAT {t}d "1 "
		INCRBYFLOAT {t}d 1e
		INCRBYFLOAT {t}d 1/2
		INCRBYFLOAT {t}d 1_0
		INCRBYFLOAT {t}d 0b1
		INCRBYFLOAT {t}d
		EXISTS {t}d
		SET {t}d x
		INCRBYFLOAT {t}d 1
		SET {t}d inf
		INCRBYFLOAT {t}d -inf`,
	"renames": `RENAME {t}a {t}z
		RENAMENX {t}a {t}z
		RENAME {t}a {t}a
		RENAME {t}a
		SET {t}a 1 PXAT 4102444800123
		RENAME {t}a {t}a
		RENAMENX {t}a {t}a
		RENAME {t}a {t}z
		MGET {t}a {t}z
		PEXPIRETIME {t}z
		SET {t}b ""
		RENAMENX {t}b {t}z
		RENAMENX {t}none {t}z
		RENAME {t}b {t}z
		MGET {t}b {t}z
		TTL {t}z
		RENAMENX {t}z {t}c
		MULTI
		SET {t}a 5 PXAT 4102444800456
		RENAME {t}a {t}z
		RENAME {t}a {t}z
		INCRBYFLOAT {t}z 0.5
		PEXPIRETIME {t}z
		EXEC
		PEXPIRETIME {t}z`,
	"whole keyspace": `DBSIZE
		KEYS *
		FLUSHDB
		MSET {t}a 1 {t}zz "not JSON" {t}* ""
		SET {t}gone 1 PXAT 1
		EXISTS {t}gone
		DBSIZE
		DBSIZE x
		KEYS {t}z*
		KEYS *zz
		KEYS {t}[a-c]
		KEYS {t}\*
		KEYS {t}a
		KEYS {t}z
		KEYS ""
		KEYS
		FLUSHDB x
		FLUSHALL SYNC ASYNC
		DBSIZE
		FLUSHDB async
		DBSIZE
		SET {t}a 1
		WATCH {t}a
		FLUSHALL
		MULTI
		SET {t}z 1
		EXEC
		KEYS *
		TIME x`,
	"watched keys that do not exist": `WATCH {t}a {t}z
		SET {t}z 1
		DEL {t}z
		MULTI
		SET {t}a 1
		EXEC
		WATCH {t}a {t}z
		DEL {t}a {t}z
		SET {t}b 1
		MULTI
		SET {t}a 2
		EXEC
		MGET {t}a {t}z`,
	"keys": `EXISTS {t}a
		SET {t}a 12345
		EXISTS {t}a {t}a {t}b
		TOUCH {t}a {t}b
		TYPE {t}a
		TYPE {t}none
		TYPE
		STRLEN {t}a
		STRLEN {t}none
		GETRANGE {t}a 0 -1
		GETRANGE {t}a 1 2
		GETRANGE {t}a -3 -2
		GETRANGE {t}a -2 -3
		GETRANGE {t}a 4 2
		GETRANGE {t}a 9 10
		GETRANGE {t}a -100 100
		GETRANGE {t}none 0 1
		GETRANGE {t}a x 1
		SUBSTR {t}a 1 1
		DEL {t}a {t}b {t}a
		DEL
		SET {t}a 1
		UNLINK {t}a {t}b
		GET {t}a`,
	"expiry": `TTL {t}a
		PTTL {t}a
		EXPIRETIME {t}a
		EXPIRE {t}a 10
		SET {t}a 1
		TTL {t}a
		PTTL {t}a
		PEXPIRETIME {t}a
		PERSIST {t}a
		EXPIRE {t}a 100
		TTL {t}a
		PERSIST {t}a
		PERSIST {t}none
		TTL {t}a
		EXPIRE {t}a x
		EXPIRE {t}a
		EXPIRE {t}a 9223372036854775807
		PEXPIRE {t}a 9223372036854775807
		EXPIRE {t}a 100 XX
		EXPIRE {t}a 100 GT
		EXPIRE {t}a 100 NX
		EXPIRE {t}a 100 NX
		EXPIRE {t}a 50 GT
		EXPIRE {t}a 500 gt
		EXPIRE {t}a 1000 LT
		EXPIRE {t}a 200 LT
		TTL {t}a
		EXPIRE {t}a 200 NX XX
		EXPIRE {t}a 200 GT LT
		EXPIRE {t}a 200 FOO
		EXPIRE {t}a 300 XX GT
		EXPIRE {t}a 200 XX LT
		EXPIREAT {t}a 4102444800
		EXPIREAT {t}a 4102444800 GT
		EXPIREAT {t}a 4102444800 LT
		EXPIRETIME {t}a
		PEXPIREAT {t}a 4102444800999
		EXPIRETIME {t}a
		PEXPIRETIME {t}a
		GETEX {t}a
		PEXPIRETIME {t}a
		GETEX {t}a PERSIST
		TTL {t}a
		GETEX {t}a EX 100
		TTL {t}a
		GETEX {t}a PXAT 4102444800999
		PEXPIRETIME {t}a
		GETEX {t}a EX
		GETEX {t}a EX 0
		GETEX {t}a EX x
		GETEX {t}a PERSIST EX 1
		GETEX {t}a EX 1 EX 100
		GETEX {t}a EX 1 PX 100
		GETEX {t}a PERSIST PERSIST
		GETEX {t}a KEEPTTL
		GETEX {t}none EX x
		GETEX {t}none FOO
		GETEX {t}a EXAT 1
		GET {t}a
		SET {t}a 1
		EXPIRE {t}a -1
		EXISTS {t}a
		SET {t}a 1
		EXPIREAT {t}a -100
		EXISTS {t}a
		SET {t}a 1
		PEXPIREAT {t}a 1
		EXISTS {t}a`,
	"transactions": `MULTI
		SET {t}a 1
		INCR {t}a
		TTL {t}a
		GET {t}none
		PING
		ECHO x
		EXEC
		EXEC
		DISCARD
		MULTI
		MULTI
		WATCH {t}a
		INCR {t}a
		DISCARD
		GET {t}a
		MULTI
		FOO
		INCR {t}a
		EXEC
		MULTI
		GET
		EXEC
		GET {t}a
		MULTI
		SET {t}b x
		INCR {t}b
		SET {t}a 5 FOO
		EXPIRE {t}b 100
		TTL {t}b
		GETDEL {t}b
		MGET {t}a {t}b
		EXEC
		MULTI
		EXEC
		WATCH {t}a
		SET {t}a 10
		MULTI
		SET {t}a 11
		EXEC
		GET {t}a
		WATCH {t}a {t}none
		MULTI
		SET {t}a 12
		EXEC
		WATCH {t}a
		SET {t}a 13
		UNWATCH
		MULTI
		SET {t}a 14
		EXEC
		WATCH {t}new
		SET {t}new 1
		MULTI
		EXEC
		WATCH {t}new
		DEL {t}new
		MULTI
		PING
		EXEC
		GET {t}a`,
	"connection": `PING
		PING x
		PING x y
		ECHO
		ECHO "a b"
		SELECT 0
		SELECT 16
		SELECT x
		SELECT -1
		AUTH x
		AUTH default x
		AUTH alice x
		AUTH a b c
		CLIENT GETNAME
		CLIENT SETNAME me
		CLIENT GETNAME
		CLIENT SETNAME "a b"
		CLIENT SETNAME
		CLIENT FOO
		CLIENT
		CLIENT NO-EVICT on
		CLIENT NO-EVICT foo
		CONFIG GET save
		CONFIG GET nosuch
		CONFIG GET
		CONFIG
		HELLO 4
		HELLO x
		HELLO 3 FOO
		HELLO 3 AUTH alice x
		HELLO 3 SETNAME "a b"
		GET {t}none
		RESET
		GET {t}none
		FOO
		FOO bar "baz\r\nx" ` + strings.Repeat("y", 200) + `
		` + strings.Repeat("Z", 200) + ` 1
		SUBSCRIBE`,
	"scans": `SCAN x
		SCAN
		SCAN 0 COUNT 0
		SCAN 0 COUNT x
		SCAN 0 FOO 1
		SCAN 0 MATCH
		SCAN 0 TYPE hash COUNT 1000
		SET {t}a 1
		SCAN 0 MATCH {t}a COUNT 1000
		SCAN 0 TYPE string MATCH {t}? COUNT 1000`,
}

// versions are the greetings by which the answers come in a version of the protocol.
var versions = map[string]string{"RESP2": "PING", "RESP3": "HELLO 3"}

// differs is what a real Redis says about itself, and commands that it has and the door has not.
var differs = regexp.MustCompile(`SUBSCRIBE$`)

// ofAnyVersion removes from an answer what only some versions of Redis say.
func ofAnyVersion(answer string) string {
	return strings.ReplaceAll(answer, ", with args beginning with: \r\n", "\r\n")
}

// layouts are keyspaces in which the keys that begin with {t} are one group, or are spread over several ranges.
var layouts = map[string]client.KeyspaceOptions{
	"group":  tags,
	"ranges": {SplitAt: [][]byte{[]byte("{t}1"), []byte("{t}3"), []byte("{t}b"), []byte("{t}n")}},
}

// TestSameAnswers runs the scripts against a real Redis and against the door, and compares the answers byte for byte.
func TestSameAnswers(t *testing.T) {
	socket := startRedis(t)
	for layout, o := range layouts {
		t.Run(layout, func(t *testing.T) {
			_, address := serve(t, o, redisdoor.Options{})
			for version, greeting := range versions {
				for name, script := range scripts {
					t.Run(version+"/"+name, func(t *testing.T) {
						if name == "floats" && runtime.GOARCH != "amd64" {
							t.Skip("the precision of Redis depends on the processor")
						}
						real, door := dial(t, "unix", socket), dial(t, "tcp", address)
						require.Equal(t, real.do("FLUSHALL"), door.do("FLUSHALL"))
						real.do(greeting)
						door.do(greeting)
						for i, line := range strings.Split(script, "\n") {
							if line = strings.TrimLeft(line, "\t"); !differs.MatchString(line) {
								require.Equal(t, ofAnyVersion(real.do(line)), ofAnyVersion(door.do(line)), "line %d: %s", i+1, line)
							}
						}
					})
				}
			}
		})
	}
}

// TestSameFloats adds random numbers of all magnitudes.
func TestSameFloats(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("the precision of Redis depends on the processor")
	}
	real := dial(t, "unix", startRedis(t))
	_, address := serve(t, tags, redisdoor.Options{})
	door, r := dial(t, "tcp", address), rand.New(rand.NewPCG(3, 4))
	const n = 2000
	text := "MULTI\r\n"
	for i := range n {
		text += fmt.Sprintf("INCRBYFLOAT {t}%d %.*fe%d\r\n", i/4, r.IntN(22), r.NormFloat64(), r.IntN(44)-22)
	}
	for _, c := range []*conn{real, door} {
		c.send(text)
		for range n + 1 {
			require.Equal(t, byte('+'), c.answer()[0])
		}
	}
	require.Equal(t, strings.Fields(real.do("EXEC")), strings.Fields(door.do("EXEC")))
}

// TestSameProtocol: what is not quite a command gets the answer that Redis gives, and the connection ends or goes on as
// there.
func TestSameProtocol(t *testing.T) {
	socket := startRedis(t)
	_, address := serve(t, tags, redisdoor.Options{})
	for _, text := range []string{
		"\r\n\r\nPING\r\n", "*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\n", "PING\n", "  PING  \t x  \r\n", "*1\r\n$4\r\nPINGxx",
		"*x\r\n", "*1\r\nPING\r\n", "*1\r\n:4\r\n", "*1\r\n$-1\r\n", "*1\r\n$x\r\n", "*1\r\n$536870913\r\n", "*2147483648\r\n", "*1\r\n$ 4\r\n",
		"*99999999999999999999\r\n", "*1\r\n$9223372036854775807\r\n", "*1\r\n$-9223372036854775808\r\n",
		"ECHO \"a\r\n", "ECHO 'a'b\r\n", "ECHO \"a\"b\r\n", `ECHO "\x41\n\"\\\q\x4"` + "\r\n", `ECHO 'it\'s \n'` + "\r\n", "ECHO a\"b c\"\r\n", "ECHO \"\"\r\n",
		"Host: localhost\r\n\r\nPING\r\n", "POST / HTTP/1.1\r\nPING\r\n", "*1\r\n$4\r\npost\r\n",
		"QUIT\r\nPING\r\n",
		"PING\r\n" + bulk("SET", "{t}a", "1") + bulk("GET", "{t}a") + "*x\r\n", bulk(""), bulk("", ""), "\"\"\r\n",
	} {
		t.Run(fmt.Sprintf("%.40q", text), func(t *testing.T) {
			var got []string
			for _, c := range []*conn{dial(t, "unix", socket), dial(t, "tcp", address)} {
				_, _ = c.Write([]byte(text)) // the server may close before the end
				_, _ = c.Write([]byte(bulk("ECHO", "end")))
				answers := ""
				for {
					a, err := readAnswer(c.in)
					answers += a
					if err != nil {
						answers += "closed"
						break
					}
					if strings.HasSuffix(a, "end\r\n") {
						break
					}
				}
				got = append(got, answers)
			}
			require.Equal(t, ofAnyVersion(got[0]), ofAnyVersion(got[1]))
		})
	}
}

// TestSameRandom sends random commands in pipelines of random length to a real Redis and to the door.
func TestSameRandom(t *testing.T) {
	for layout, o := range layouts {
		t.Run(layout, func(t *testing.T) { testSameRandom(t, o) })
	}
}

func testSameRandom(t *testing.T, o client.KeyspaceOptions) {
	socket := startRedis(t)
	_, address := serve(t, o, redisdoor.Options{})
	real, door := dial(t, "unix", socket), dial(t, "tcp", address)
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	key := func() string { return "{t}" + strconv.Itoa(r.IntN(4)) }
	value := func() string {
		return pick("1", "-7", "x", "", "9223372036854775807", "hello world", "\x00\xff\r\n", strings.Repeat("v", 600))
	}
	number := func() string {
		return pick("0", "1", "-1", "3", "100", "1000", "x", "9223372036854775807", "-9223372036854775808")
	}
	option := func() []string {
		return [][]string{nil, nil, {"NX"}, {"XX"}, {"GET"}, {"KEEPTTL"}, {"EX", "100"}, {"PXAT", "4102444800999"}, {"EX", number()}}[r.IntN(9)]
	}
	commands := []func() []string{
		func() []string { return append(append([]string{"SET", key(), value()}, option()...), option()...) },
		func() []string { return []string{"SET", key(), value()} },
		func() []string {
			return []string{pick("GET", "GETDEL", "INCR", "DECR", "STRLEN", "PERSIST", "TYPE", "TTL", "EXISTS", "GETEX"), key()}
		},
		func() []string {
			return []string{pick("INCRBY", "DECRBY", "SETRANGE"), key(), number(), value()}[:3+r.IntN(2)]
		},
		func() []string { return []string{pick("APPEND", "GETSET", "SETNX"), key(), value()} },
		func() []string { return []string{pick("DEL", "EXISTS", "MGET", "UNLINK"), key(), key(), key()} },
		func() []string { return []string{pick("MSET", "MSETNX"), key(), value(), key(), value()} },
		func() []string {
			return []string{pick("EXPIRE", "EXPIREAT"), key(), number(), pick("NX", "XX", "GT", "LT")}
		},
		func() []string { return []string{pick("MULTI", "EXEC", "DISCARD", "EXEC", "PING")} },
		func() []string { return []string{pick("RENAME", "RENAMENX"), key(), key()} },
		func() []string { return []string{"WATCH", key()} },
		func() []string { return []string{"GETRANGE", key(), number(), number()} },
	}
	rounds := 250
	if testing.Short() {
		rounds = 50
	}
	var sent [][]string
	for range rounds {
		text := ""
		first := len(sent)
		for range 1 + r.IntN(20) {
			c := commands[r.IntN(len(commands))]()
			sent = append(sent, c)
			text += bulk(c...)
		}
		real.send(text)
		door.send(text)
		for i, c := range sent[first:] {
			want, got := real.answer(), door.answer()
			// The seconds that are left differ if one of the two is slower.
			require.Equal(t, coarse(want), coarse(got), "%q after %q", c, sent[max(0, first+i-50):first+i])
		}
	}
}

var left = regexp.MustCompile(`:(9\d|100|99\d|1000)\r\n`)

// tooLong is what Redis and Locus answer if a value would be longer than their limits.
var tooLong = regexp.MustCompile(`-ERR (string exceeds maximum allowed size|value length is \d+, more than the limit).*`)

func coarse(answer string) string {
	return tooLong.ReplaceAllString(left.ReplaceAllString(answer, ":some seconds\r\n"), "-ERR too long")
}
