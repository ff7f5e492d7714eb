package redisdoor

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/locuskv/locus/internal/keys"
	"github.com/locuskv/locus/internal/structures/redis"
)

// speaks is the version of Redis whose commands the door has. Clients choose by it what they send.
const speaks = "7.0.15"

// sessionCommand is a command that is not about certain keys. Its arguments include its name.
type sessionCommand struct {
	arity int // as in redis.Command
	run   func(c *conn, args [][]byte, a *redis.Answer) error
	// data says that the command reads or writes data, so it waits for those before it.
	data bool
	// atOnce says that the command runs between MULTI and EXEC, and alone that it is refused there. Others are queued.
	atOnce, alone bool
	admission     admission
}

// needsNoMemory reports whether the command runs even if the door's memory is used up. Such a command takes no more than
// its refusal would, and changes the meaning of those behind it.
func (s sessionCommand) needsNoMemory() bool { return s.arity == 1 && s.admission != counted }

// sessionCommands is a table by name. init sets it, because exec uses it.
var sessionCommands map[string]sessionCommand

func init() {
	sessionCommands = map[string]sessionCommand{
		"acl":      {arity: -2, run: aclCommand},
		"auth":     {arity: -2, run: auth, admission: anonymous},
		"client":   {arity: -2, run: clientCommand},
		"command":  {arity: -1, run: commandCommand},
		"config":   {arity: -2, run: configCommand},
		"dbsize":   {arity: 1, run: countKeys, alone: true, data: true},
		"discard":  {arity: 1, run: discard, admission: uncounted, atOnce: true},
		"echo":     {arity: 2, run: func(_ *conn, args [][]byte, a *redis.Answer) error { a.Bulk(args[1]); return nil }},
		"exec":     {arity: 1, run: exec, atOnce: true, data: true},
		"fcall":    {arity: -3, run: fcall, alone: true, data: true},
		"fcall_ro": {arity: -3, run: fcallRO, alone: true, data: true},
		"flushall": {arity: -1, run: flush, alone: true, data: true},
		"flushdb":  {arity: -1, run: flush, alone: true, data: true},
		"hello":    {arity: -1, run: hello, admission: anonymous},
		"info":     {arity: -1, run: info},
		"keys":     {arity: 2, run: listKeys, alone: true, data: true},
		"multi":    {arity: 1, run: multi, admission: uncounted, atOnce: true},
		"ping":     {arity: -1, run: ping},
		"quit":     {arity: -1, run: ok, admission: anonymous, atOnce: true},
		"reset":    {arity: 1, run: reset, admission: anonymous, atOnce: true},
		"scan":     {arity: -2, run: scan, alone: true, data: true},
		"select":   {arity: 2, run: selectCommand},
		"time":     {arity: 1, run: timeCommand},
		"unwatch":  {arity: 1, run: unwatch, admission: uncounted},
		"watch":    {arity: -2, run: watch, atOnce: true, data: true},
	}
}

func ok(_ *conn, _ [][]byte, a *redis.Answer) error {
	a.Status("OK")
	return nil
}

func ping(_ *conn, args [][]byte, a *redis.Answer) error {
	switch len(args) {
	case 1:
		a.Status("PONG")
	case 2:
		a.Bulk(args[1])
	default:
		return redis.WrongNumber("ping")
	}
	return nil
}

// timeCommand returns the node's wall clock, in seconds and microseconds.
func timeCommand(_ *conn, _ [][]byte, a *redis.Answer) error {
	now := time.Now()
	a.Array(2)
	a.Text(strconv.FormatInt(now.Unix(), 10))
	a.Text(strconv.Itoa(now.Nanosecond() / 1000))
	return nil
}

func selectCommand(c *conn, args [][]byte, a *redis.Answer) error {
	n, isInt := redis.ParseInt(args[1])
	switch {
	case !isInt || n != int64(int32(n)):
		return redis.Error("ERR value is not an integer or out of range")
	case n != 0:
		return redis.Error("ERR DB index is out of range")
	}
	return ok(c, args, a)
}

func reset(c *conn, _ [][]byte, a *redis.Answer) error {
	c.dropTransaction()
	if err := c.logOut(); err != nil {
		c.end() // it must not go on as its former user
		return err
	}
	c.v3, c.name = false, ""
	a.V3 = false
	a.Status("RESET")
	return nil
}

const errName = redis.Error("ERR Client names cannot contain spaces, newlines or special characters.")

func hello(c *conn, args [][]byte, a *redis.Answer) error {
	v3, name := c.v3, c.name
	if len(args) > 1 {
		version, isInt := redis.ParseInt(args[1])
		switch {
		case !isInt:
			return redis.Error("ERR Protocol version is not an integer or out of range")
		case version < 2 || version > 3:
			return redis.Error("NOPROTO unsupported protocol version")
		}
		v3 = version == 3
	}
	for options := args[min(2, len(args)):]; len(options) > 0; {
		switch option := redis.Lower(options[0]); {
		case option == "auth" && len(options) > 2:
			if err := c.logIn(string(options[1]), string(options[2])); err != nil {
				return err
			}
			options = options[3:]
		case option == "setname" && len(options) > 1:
			if err := checkName(options[1]); err != nil {
				return err
			}
			name, options = string(options[1]), options[2:]
		default:
			return redis.Error(fmt.Sprintf("ERR Syntax error in HELLO option '%.128s'", options[0]))
		}
	}
	if err := c.caller.Check(); err != nil {
		return err
	}
	c.v3, c.name = v3, name
	a.V3 = v3
	a.Map(7)
	texts := func(pairs ...string) {
		for _, s := range pairs {
			a.Text(s)
		}
	}
	texts("server", "redis", "version", speaks, "proto")
	a.Int(map[bool]int64{false: 2, true: 3}[v3])
	a.Text("id")
	a.Int(c.id)
	texts("mode", "standalone", "role", "master", "modules")
	a.Array(0)
	return nil
}

// maxName bounds the name of a client, which is kept as long as it is connected.
const maxName = 1 << 10

func checkName(name []byte) error {
	switch {
	case len(name) > maxName:
		return redis.Error(fmt.Sprintf("ERR Client names cannot have more than %d bytes.", maxName))
	case slices.ContainsFunc(name, func(c byte) bool { return c < '!' || c > '~' }):
		return errName
	}
	return nil
}

// clientSubcommands have their arity, which counts both names.
var clientSubcommands = map[string]int{
	"getname": 2, "id": 2, "info": 2, "no-evict": 3, "no-touch": 3, "setinfo": 4, "setname": 3,
}

func clientCommand(c *conn, args [][]byte, a *redis.Answer) error {
	sub := redis.Lower(args[1])
	arity, known := clientSubcommands[sub]
	if !known {
		return unknownSubcommand("CLIENT", args[1])
	}
	if err := redis.CheckArity("client|"+sub, arity, len(args)); err != nil {
		return err
	}
	switch sub {
	case "id":
		a.Int(c.id)
		return nil
	case "info":
		a.Text(fmt.Sprintf("id=%d addr=%s laddr=%s name=%s db=0 resp=%d\n", c.id, c.raw.RemoteAddr(), c.raw.LocalAddr(), c.name, map[bool]int{false: 2, true: 3}[c.v3]))
		return nil
	case "getname":
		if c.name == "" {
			a.Null()
			return nil
		}
		a.Text(c.name)
		return nil
	case "setname":
		if err := checkName(args[2]); err != nil {
			return err
		}
		c.name = string(args[2])
	case "no-evict", "no-touch": // nothing is evicted
		if on := redis.Lower(args[2]); on != "on" && on != "off" {
			return redis.Error("ERR syntax error")
		}
	}
	return ok(c, args, a)
}

func unknownSubcommand(command string, sub []byte) error {
	return redis.Error(fmt.Sprintf("ERR unknown subcommand '%s'. Try %s HELP.", sub[:min(len(sub), 128)], command))
}

// commandCommand lists the commands. It knows no DOCS: redis-cli then takes its own.
func commandCommand(_ *conn, args [][]byte, a *redis.Answer) error {
	names := slices.Collect(maps.Keys(sessionCommands))
	for _, k := range redis.Commands() {
		names = append(names, k.Name)
	}
	slices.Sort(names)
	if len(args) > 1 {
		switch redis.Lower(args[1]) {
		case "count":
			a.Int(int64(len(names)))
			return nil
		case "info":
			if len(args) > 2 {
				names = names[:0]
				for _, name := range args[2:] {
					names = append(names, redis.Lower(name))
				}
			}
		default:
			return unknownSubcommand("COMMAND", args[1])
		}
	}
	a.Array(len(names))
	for _, name := range names {
		describe(name, a)
	}
	return nil
}

// describe adds what clients need of a command: its arity, whether it writes, and where its keys are.
func describe(name string, a *redis.Answer) {
	k, flag := redis.Lookup([]byte(name)), "readonly"
	if k == nil {
		s, known := sessionCommands[name]
		if !known {
			a.NullArray()
			return
		}
		k, flag = &redis.Command{Arity: s.arity}, "fast"
		switch name {
		case "fcall", "fcall_ro":
			flag = "movablekeys"
		case "flushall", "flushdb":
			flag = "write"
		case "dbsize", "keys", "scan":
			flag = "readonly"
		}
	}
	if k.Writes {
		flag = "write"
	}
	a.Array(6)
	a.Text(name)
	a.Int(int64(k.Arity))
	a.Array(1)
	a.Status(flag)
	for _, n := range []int{k.First, k.Last, k.Step} {
		a.Int(int64(n))
	}
}

// settings are what clients ask for with CONFIG GET. They say how Locus behaves, in Redis's words.
var settings = [][2]string{
	{"appendfsync", "always"}, {"appendonly", "yes"}, {"databases", "1"}, {"maxmemory", "0"}, {"maxmemory-policy", "noeviction"},
	{"proto-max-bulk-len", strconv.Itoa(keys.MaxValueLen)}, {"save", ""}, {"timeout", "0"},
}

func configCommand(_ *conn, args [][]byte, a *redis.Answer) error {
	if redis.Lower(args[1]) != "get" {
		return unknownSubcommand("CONFIG", args[1])
	}
	if len(args) < 3 {
		return redis.WrongNumber("config|get")
	}
	var found [][2]string
	for _, s := range settings {
		if slices.ContainsFunc(args[2:], func(p []byte) bool { return redis.Match([]byte(redis.Lower(p)), []byte(s[0])) }) {
			found = append(found, s)
		}
	}
	a.Map(len(found))
	for _, s := range found {
		a.Text(s[0])
		a.Text(s[1])
	}
	return nil
}

// info has what clients look at. Operators have metrics (docs/operations/runbook.md).
func info(c *conn, args [][]byte, a *redis.Answer) error {
	up := int64(math.Round(time.Since(c.d.began).Seconds()))
	sections := []struct{ name, text string }{
		{"Server", fmt.Sprintf("redis_version:%s\r\nredis_mode:standalone\r\nlocus_version:%s\r\nuptime_in_seconds:%d\r\n", speaks, cmp.Or(c.d.o.Version, "dev"), up)},
		{"Clients", fmt.Sprintf("connected_clients:%d\r\nmaxclients:%d\r\n", c.d.clients(), c.d.o.Connections.Each())},
		{"Persistence", "loading:0\r\n"},
		{"Replication", "role:master\r\nconnected_slaves:0\r\n"},
		{"Cluster", "cluster_enabled:0\r\n"},
	}
	wanted := func(name string) bool {
		return len(args) == 1 || slices.ContainsFunc(args[1:], func(arg []byte) bool {
			s := redis.Lower(arg)
			return s == "all" || s == "default" || s == "everything" || s == strings.ToLower(name)
		})
	}
	var out bytes.Buffer
	for _, s := range sections {
		if wanted(s.name) {
			if out.Len() > 0 {
				out.WriteString("\r\n")
			}
			fmt.Fprintf(&out, "# %s\r\n%s", s.name, s.text)
		}
	}
	a.Bulk(out.Bytes())
	return nil
}
