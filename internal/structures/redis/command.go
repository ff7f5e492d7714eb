package redis

import (
	"fmt"
	"math"
	"time"

	"github.com/locuskv/locus/internal/keys"
)

// Tx is the data that a command reads and writes.
type Tx interface {
	// Now is the time of the command, in milliseconds since the Unix epoch.
	Now() int64
	Get(key []byte) (value []byte, found bool, err error)
	// Record describes the record of a key. It is zero if there is none.
	Record(key []byte) (Record, error)
	// Put writes a value that expires after ttl milliseconds. 0: never; KeepTTL: when the existing record does.
	Put(key, value []byte, ttl int64) error
	Delete(key []byte) error
}

// KeepTTL is for Tx.Put.
const KeepTTL = -1

// Limits that each implementation of Tx applies.
const (
	// MaxTTL is the longest time to live that a time.Duration holds, 292 years, in milliseconds. Longer ones are cut to it.
	MaxTTL = math.MaxInt64 / int64(time.Millisecond)
	// MaxReadBytes bounds the values that one request reads. Its answers consist of them, and are in memory together.
	MaxReadBytes = 32 << 20
)

// Record says when a record was written, and when it expires.
type Record struct {
	Written uint64 // the timestamp; 0: there is no record
	Expires int64  // in milliseconds since the Unix epoch; 0: never
}

// Operation is a command whose arguments are valid. Its error is an Error, or one of tx. In both cases it has added
// nothing to the answer; if it is an Error, it has also written nothing.
type Operation func(tx Tx, a *Answer) error

// Command is a command on keys. Its arguments include its name.
type Command struct {
	Name string
	// Arity is the number of arguments; if it is negative, the smallest number.
	Arity int
	// Keys are at the positions First, First+Step and so on, up to Last. A negative Last counts from the end.
	First, Last, Step int
	// Writes says that the command needs a Tx that can write.
	Writes bool
	// Each says that the command deletes its keys and counts those that existed, so it can be split by key.
	Each    bool
	prepare func(args [][]byte) (Operation, error)
}

// Commands lists all commands on keys.
func Commands() []*Command { return commands }

// longestName is the longest name of a command that Lookup finds.
const longestName = 16

// Lookup finds a command by its name, in capitals or not; nil if there is none.
func Lookup(name []byte) *Command {
	if len(name) > longestName {
		return nil
	}
	var buf [longestName]byte
	return byName[string(appendLower(buf[:0], name))]
}

// Lower returns the name of a command or an option in small letters.
func Lower(name []byte) string { return string(appendLower(make([]byte, 0, len(name)), name)) }

// appendLower knows the letters of ASCII only, as Redis does.
func appendLower(dst, name []byte) []byte {
	for _, c := range name {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		dst = append(dst, c)
	}
	return dst
}

// WrongNumber is the error for a command with too many arguments, or too few.
func WrongNumber(name string) Error {
	return Error(fmt.Sprintf("ERR wrong number of arguments for '%s' command", name))
}

// CheckArity refuses a wrong number of arguments.
func CheckArity(name string, arity, args int) error {
	if arity >= 0 && args != arity || args < -arity {
		return WrongNumber(name)
	}
	return nil
}

// Keys returns the keys among the arguments, whose number is right.
func (c *Command) Keys(args [][]byte) [][]byte {
	if c.First == c.Last {
		return args[c.First : c.First+1]
	}
	last := c.Last
	if last < 0 {
		last += len(args)
	}
	keys := make([][]byte, 0, (last-c.First)/c.Step+1)
	for i := c.First; i <= last; i += c.Step {
		keys = append(keys, args[i])
	}
	return keys
}

// Prepare checks the arguments.
func (c *Command) Prepare(args [][]byte) (Operation, error) {
	if err := CheckArity(c.Name, c.Arity, len(args)); err != nil {
		return nil, err
	}
	op, err := c.prepare(args)
	if err != nil {
		return nil, err
	}
	for _, key := range c.Keys(args) {
		if err := checkKey(key); err != nil {
			return nil, err
		}
	}
	return op, nil
}

func checkKey(key []byte) error {
	switch {
	case len(key) == 0:
		return Error("ERR the key is empty: Locus stores no such key")
	case len(key) > keys.MaxKeyLen:
		return Error(fmt.Sprintf("ERR the key has %d bytes, and the limit is %d", len(key), keys.MaxKeyLen))
	}
	return nil
}

// CheckLimits refuses a command, with the right number of arguments, that Redis might run but Locus can't. A transaction must
// not go on without such a command.
func (c *Command) CheckLimits(args [][]byte) error {
	for _, key := range c.Keys(args) {
		if err := checkKey(key); err != nil {
			return err
		}
	}
	for _, arg := range args {
		if err := checkLength(len(arg)); err != nil {
			return err
		}
	}
	if c.Name == "setrange" && len(args[3]) > 0 {
		if offset, ok := ParseInt(args[2]); ok && offset <= maxRedisValue-int64(len(args[3])) {
			return checkLength(int(offset) + len(args[3]))
		}
	}
	return nil
}

// maxRedisValue is the length of the longest value of Redis.
const maxRedisValue = 512 << 20

// limitError is the Error for a value that Redis would store, but Locus can't.
type limitError struct{ reason Error }

func (e limitError) Error() string { return string(e.reason) }
func (e limitError) Unwrap() error { return e.reason }

// checkLength refuses a value with the words that a put has for it.
func checkLength(n int) error {
	if n <= keys.MaxValueLen {
		return nil
	}
	reason := Error(fmt.Sprintf("ERR value length is %d, more than the limit of %d", n, keys.MaxValueLen))
	if n > maxRedisValue {
		return reason
	}
	return limitError{reason}
}

// commands is the table of all commands on keys.
var commands = []*Command{
	{"append", 3, 1, 1, 1, true, false, plain(appendValue)},
	{"decr", 2, 1, 1, 1, true, false, step(-1)},
	{"decrby", 3, 1, 1, 1, true, false, stepBy(true)},
	{"del", -2, 1, -1, 1, true, true, plain(del)},
	{"exists", -2, 1, -1, 1, false, false, plain(exists)},
	{"expire", -3, 1, 1, 1, true, false, expire("expire", seconds, true)},
	{"expireat", -3, 1, 1, 1, true, false, expire("expireat", seconds, false)},
	{"expiretime", 2, 1, 1, 1, false, false, expiryOf(seconds, false)},
	{"get", 2, 1, 1, 1, false, false, plain(get)},
	{"getdel", 2, 1, 1, 1, true, false, plain(getDel)},
	{"getex", -2, 1, 1, 1, true, false, getEx},
	{"getrange", 4, 1, 1, 1, false, false, getRange},
	{"getset", 3, 1, 1, 1, true, false, plain(getSet)},
	{"incr", 2, 1, 1, 1, true, false, step(1)},
	{"incrby", 3, 1, 1, 1, true, false, stepBy(false)},
	{"incrbyfloat", 3, 1, 1, 1, true, false, addFloat},
	{"mget", -2, 1, -1, 1, false, false, plain(mget)},
	{"mset", -3, 1, -1, 2, true, false, mset("mset", false)},
	{"msetnx", -3, 1, -1, 2, true, false, mset("msetnx", true)},
	{"persist", 2, 1, 1, 1, true, false, plain(persist)},
	{"pexpire", -3, 1, 1, 1, true, false, expire("pexpire", milliseconds, true)},
	{"pexpireat", -3, 1, 1, 1, true, false, expire("pexpireat", milliseconds, false)},
	{"pexpiretime", 2, 1, 1, 1, false, false, expiryOf(milliseconds, false)},
	{"psetex", 4, 1, 1, 1, true, false, setFor("psetex", milliseconds)},
	{"pttl", 2, 1, 1, 1, false, false, expiryOf(milliseconds, true)},
	{"rename", 3, 1, 2, 1, true, false, rename(always)},
	{"renamenx", 3, 1, 2, 1, true, false, rename(ifAbsent)},
	{"set", -3, 1, 1, 1, true, false, set},
	{"setex", 4, 1, 1, 1, true, false, setFor("setex", seconds)},
	{"setnx", 3, 1, 1, 1, true, false, plain(setNX)},
	{"setrange", 4, 1, 1, 1, true, false, setRange},
	{"strlen", 2, 1, 1, 1, false, false, plain(strlen)},
	{"substr", 4, 1, 1, 1, false, false, getRange},
	{"touch", -2, 1, -1, 1, false, false, plain(exists)},
	{"ttl", 2, 1, 1, 1, false, false, expiryOf(seconds, true)},
	{"type", 2, 1, 1, 1, false, false, plain(typeOf)},
	{"unlink", -2, 1, -1, 1, true, true, plain(del)},
}

var byName = func() map[string]*Command {
	m := make(map[string]*Command, len(commands))
	for _, c := range commands {
		m[c.Name] = c
	}
	return m
}()

// plain is for commands whose arguments need no check.
func plain(f func(tx Tx, args [][]byte, a *Answer) error) func([][]byte) (Operation, error) {
	return func(args [][]byte) (Operation, error) {
		return func(tx Tx, a *Answer) error { return f(tx, args, a) }, nil
	}
}
