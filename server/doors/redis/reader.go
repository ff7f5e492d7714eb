package redisdoor

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/locuskv/locus/internal/structures/redis"
)

// Limits of the protocol, which are Redis's own, and of one command.
const (
	maxLine = 64 << 10
	maxBulk = 512 << 20
	// maxCommand bounds the bytes of a command, with argumentOverhead for each argument. A longer one is read over.
	maxCommand = 16 << 20
	// maxSmallArguments and maxSmallBulk bound a command before authentication.
	maxSmallArguments, maxSmallBulk = 10, 16 << 10
	// argumentOverhead is the memory for an argument besides its bytes.
	argumentOverhead = 32
	// commandOverhead is the memory for a command besides its arguments.
	commandOverhead = 512
	// maxCommandName is above the length of the name of every command.
	maxCommandName = 16
	// pieceBytes is how much memory small arguments take at a time.
	pieceBytes = 2 << 10
)

// protocolError says that what a client sends is not Redis's protocol. Nothing after it can be understood.
type protocolError string

func (e protocolError) Error() string { return "ERR Protocol error: " + string(e) }

// errBrowser says that the client speaks HTTP. A page of another website may have sent it here, whose method could be SET or
// DEL (U4).
var errBrowser = errors.New("redis: the client speaks HTTP")

var (
	errTooLong = redis.Error(fmt.Sprintf("ERR the command is longer than the limit of %d bytes", maxCommand))
	errBusy    = redis.Error("TRYAGAIN the node has no memory for further commands; nothing was done")
)

// command is a command as it was sent.
type command struct {
	args [][]byte
	// cost is the memory that was reserved for the command.
	cost int64
	// refused, if not nil, says why the command was read over.
	refused error
	// name is that of a refused command, in lower case; empty if it is longer than maxCommandName.
	name string
}

// reader reads commands. It takes them as Redis does, except for the limits, and never reserves memory because a client
// only says that much will follow.
//
// tidwall/redcon is not used, because it panics on some lengths, and limits the size of neither commands nor responses.
type reader struct {
	in     *bufio.Reader
	memory *memory
	piece  []byte // for small arguments
	small  bool   // the client has not authenticated
	name   [maxCommandName]byte
}

// next returns the next command. It has no arguments if it was refused, or if the client has sent an empty one, which gets no
// answer. The error is a protocolError, or one of the connection.
func (r *reader) next() (command, error) {
	first, err := r.in.ReadByte()
	if err != nil {
		return command{}, err
	}
	if first != '*' {
		_ = r.in.UnreadByte() // it follows a read
		return r.inline()
	}
	line, err := r.line("too big mbulk count string")
	if err != nil {
		return command{}, err
	}
	n, ok := redis.ParseInt(line)
	switch {
	case !ok || n > math.MaxInt32:
		return command{}, protocolError("invalid multibulk length")
	case r.small && n > maxSmallArguments:
		return command{}, protocolError("unauthenticated multibulk length")
	case n <= 0:
		return command{}, nil
	}
	return r.bulks(int(n))
}

// bulks reads the arguments of a command.
func (r *reader) bulks(n int) (c command, err error) {
	c.args = make([][]byte, 0, min(n, 8))
	if n > maxCommand/argumentOverhead {
		c.refused = errTooLong
	}
	name := r.name[:0]
	for i := range n {
		line, err := r.line("too big bulk count string")
		if err != nil {
			return c, err
		}
		if len(line) == 0 || line[0] != '$' {
			got := byte('\r')
			if len(line) > 0 {
				got = line[0]
			}
			return c, protocolError(fmt.Sprintf("expected '$', got '%s'", []byte{got}))
		}
		size, ok := redis.ParseInt(line[1:])
		if !ok || size < 0 || size > maxBulk {
			return c, protocolError("invalid bulk length")
		}
		if r.small && size > maxSmallBulk {
			return c, protocolError("unauthenticated bulk length")
		}
		if i == 0 && size <= maxCommandName {
			first, err := r.in.Peek(int(size))
			if err != nil {
				return c, err
			}
			name = append(name, first...)
		}
		if err := r.argument(&c, int(size)); err != nil {
			return c, err
		}
	}
	err = r.reserve(&c, commandOverhead)
	if c.refused != nil {
		c.name = redis.Lower(name)
	}
	return c, err
}

// argument reads an argument, or reads over it if the command is refused.
func (r *reader) argument(c *command, size int) error {
	if err := r.reserve(c, int64(size)+argumentOverhead); err != nil {
		return err
	}
	if c.refused != nil {
		_, err := r.in.Discard(size + 2)
		return err
	}
	if size > pieceBytes/4 {
		r.piece, c.args = nil, append(c.args, make([]byte, size))
	} else {
		if cap(r.piece)-len(r.piece) < size {
			r.piece = make([]byte, 0, pieceBytes)
		}
		at := len(r.piece)
		r.piece = r.piece[:at+size]
		c.args = append(c.args, r.piece[at:at+size:at+size])
	}
	if _, err := io.ReadFull(r.in, c.args[len(c.args)-1]); err != nil {
		return err
	}
	_, err := r.in.Discard(2) // the end of the line
	return err
}

// reserve takes memory for a command, or refuses the command and gives back what it has. It returns no error; the result
// makes its calls short.
func (r *reader) reserve(c *command, n int64) error {
	switch {
	case c.refused != nil:
		return nil
	case c.cost+n > maxCommand:
		c.refused = errTooLong
	case !r.memory.reserve(n):
		c.refused = errBusy
	default:
		c.cost += n
		return nil
	}
	r.memory.release(c.cost)
	c.cost, c.args = 0, nil
	return nil
}

// line reads a line, without its end.
func (r *reader) line(tooLong string) ([]byte, error) {
	line, err := r.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		// A number is never that long, and a command of text rarely is.
		long := bytes.Clone(line)
		for errors.Is(err, bufio.ErrBufferFull) && len(long) <= maxLine {
			line, err = r.in.ReadSlice('\n')
			long = append(long, line...)
		}
		line = long
	}
	if len(line) > maxLine {
		return nil, protocolError(tooLong)
	}
	if err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(line[:len(line)-1], []byte("\r")), nil
}

// inline reads a command that is a line of text, as people type it.
func (r *reader) inline() (c command, err error) {
	line, err := r.line("too big inline request")
	if err != nil {
		return c, err
	}
	args, ok := splitLine(line)
	if !ok {
		return c, protocolError("unbalanced quotes in request")
	}
	if len(args) == 0 {
		return c, nil
	}
	if len(args) == 3 && bytes.HasPrefix(args[2], []byte("HTTP/1.")) {
		return c, errBrowser
	}
	c.args = args
	err = r.reserve(&c, int64(len(line)+len(args)*argumentOverhead)+commandOverhead)
	if c.refused != nil && len(args[0]) <= maxCommandName {
		c.name = redis.Lower(args[0])
	}
	return c, err
}
